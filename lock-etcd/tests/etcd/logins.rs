//! Users and roles change while locks are held.

use std::process::{Command, Stdio};
use std::time::Duration;

use etcd_client::{Client, ConnectOptions};
use futures_util::future::join_all;
use lock_conformance::{Rotation, survive_rotation};
use lock_core::{Clock, ErrorKind, Locks, Registry, Severity, Space};
use lock_etcd::EtcdDriver;
use lock_testkit::fixture::openssl;
use lock_testkit::{Etcd, Process, Proxy, Release, Server as _, bounded, eventually};

use crate::fixture::{ctl, secs, start_waiting};

fn enable(etcd: &Etcd) {
    etcd.require_login("app", "s3cret", "app/");
}

/// Any change of a user or a role.
fn change(etcd: &Etcd, round: u32) {
    ctl(etcd, &format!("--user root:r00t role add other{round}"));
    ctl(etcd, &format!("--user root:r00t user add other{round}:x"));
    ctl(etcd, &format!("--user root:r00t user grant-role other{round} other{round}"));
}

async fn open(etcd: &Etcd, ttl: Duration) -> Locks {
    let url = format!("etcd://app:s3cret@{}/app", etcd.endpoints()[0]);
    let store = Registry::new().with(EtcdDriver).open(&url.parse().unwrap(), &Clock::system()).await.unwrap();
    Locks::builder_of(store).ttl(ttl).build()
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_user_sees_the_waiters_and_gets_no_lock() {
    let etcd = Etcd::start(1);
    enable(&etcd);
    let ours = open(&etcd, secs(60)).await;
    let _guard = ours.lock("job").acquire().await.unwrap();
    let _waiter = start_waiting(&ours, "job").await;
    for line in
        ["role add eye", "role grant-permission eye read --prefix app/", "user add eye:x", "user grant-role eye eye"]
    {
        ctl(&etcd, &format!("--user root:r00t {line}"));
    }
    let url = format!("etcd://eye:x@{}/app?response_timeout=10s", etcd.endpoints()[0]);
    let store = Registry::new().with(EtcdDriver).open(&url.parse().unwrap(), &Clock::system()).await.unwrap();
    let reader = Locks::builder_of(store).build();
    let waiters = reader.waiters_in(Space::Locks, "job").await.unwrap();
    assert!(matches!(&waiters[..], [by] if by.waiting), "{waiters:?}");
    // The first requests are sent alone, and the others in a batch.
    let requests = (0..20).map(|number| reader.lock(format!("free {number}")).try_acquire());
    for outcome in join_all(requests).await {
        assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Denied);
    }
    assert_eq!(ours.list_all().await.unwrap().locks.len(), 1);
}

async fn survive_enabling(etcd: Etcd) {
    let (ours, theirs) = (open(&etcd, secs(60)).await, open(&etcd, secs(60)).await);
    let access = async || {
        let findings = ours.diagnose().await.unwrap();
        findings.into_iter().find(|finding| finding.code == "access").map(|finding| finding.severity)
    };
    eventually("the warning", async || access().await == Some(Severity::Warning)).await;
    let held = ours.lock("held").acquire().await.unwrap();
    let fixed = ours.lock("fixed").fixed().acquire().await.unwrap();
    held.renew().await.unwrap();
    let waiter = start_waiting(&theirs, "held").await;

    enable(&etcd);
    held.renew().await.unwrap();
    fixed.renew().await.unwrap();
    ours.lock("job").acquire().await.unwrap().release().await.unwrap();
    assert_eq!(access().await, Some(Severity::Info));
    held.release().await.unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_authentication_loses_no_lock() {
    survive_enabling(Etcd::start_with(1, &["--bcrypt-cost", "4"])).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn enabling_authentication_loses_no_lock_on_a_current_server() {
    survive_enabling(Release::Etcd37.select(|| Etcd::start_with(1, &["--bcrypt-cost", "4"]))).await;
}

async fn survive(mut etcd: Etcd, restart: bool) {
    enable(&etcd);
    let (ours, theirs) = (open(&etcd, secs(30)).await, open(&etcd, secs(30)).await);
    let held = ours.lock("held").acquire().await.unwrap();
    let fixed = ours.lock("fixed").ttl(secs(60)).fixed().acquire().await.unwrap();
    let waiter = tokio::spawn(theirs.lock("held").acquire());
    for round in 0..5 {
        change(&etcd, round);
        if restart && round == 2 {
            etcd.kill_all();
            etcd.start_all();
        }
        let locks = [&ours, &theirs][round as usize % 2].clone();
        // Each kind of call encounters an expired login once.
        change(&etcd, 10 + round);
        let guard = bounded("an acquire", locks.lock("job").acquire()).await.unwrap();
        change(&etcd, 20 + round);
        bounded("a release", guard.release()).await.unwrap();
        change(&etcd, 30 + round);
        bounded("a renewal", held.renew()).await.unwrap();
        bounded("a renewal", fixed.renew()).await.unwrap();
    }
    assert!(held.is_valid(), "{:?}", held.check());
    change(&etcd, 99);
    held.release().await.unwrap();
    bounded("the waiter's grant", waiter).await.unwrap().unwrap().release().await.unwrap();
    fixed.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn auth_changes_lose_no_lock_with_jwt() {
    let dir = tempfile::tempdir().unwrap();
    openssl(dir.path(), "genrsa -out key.pem 2048");
    openssl(dir.path(), "rsa -in key.pem -pubout -out pub.pem");
    let at = |file: &str| dir.path().join(file).display().to_string();
    let jwt = format!("jwt,pub-key={},priv-key={},sign-method=RS256,ttl=10m", at("pub.pem"), at("key.pem"));
    survive(Etcd::start_with(1, &["--auth-token", &jwt, "--bcrypt-cost", "4"]), false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_jwt_loses_no_lock() {
    let dir = tempfile::tempdir().unwrap();
    openssl(dir.path(), "genrsa -out key.pem 2048");
    openssl(dir.path(), "rsa -in key.pem -pubout -out pub.pem");
    let at = |file: &str| dir.path().join(file).display().to_string();
    let jwt = format!("jwt,pub-key={},priv-key={},sign-method=RS256,ttl=1s", at("pub.pem"), at("key.pem"));
    let etcd = Etcd::start_with(1, &["--auth-token", &jwt, "--bcrypt-cost", "4"]);
    enable(&etcd);
    let locks = open(&etcd, secs(3)).await;
    let held = locks.lock("held").acquire().await.unwrap();
    let end = tokio::time::Instant::now() + secs(5);
    eventually("many logins", async || {
        locks.lock("job").acquire().await.unwrap().release().await.unwrap();
        tokio::time::Instant::now() > end
    })
    .await;
    assert!(held.is_valid(), "{:?}", held.check());
    held.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn auth_changes_and_restart_lose_no_lock_with_simple_tokens() {
    survive(Etcd::start_with(1, &["--auth-token", "simple", "--bcrypt-cost", "4"]), true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn password_rotation_loses_no_lock() {
    let etcd = Etcd::start(1);
    enable(&etcd);
    let url = format!("etcd://{}/app", etcd.endpoints()[0]);
    let rotation = Rotation { url: &url, user: Some("app"), first: "s3cret", second: "an0ther", ttl: secs(60) };
    survive_rotation(&Registry::new().with(EtcdDriver), rotation, || {
        use std::io::Write as _;
        let mut command = etcd.etcdctl();
        command.args("--user root:r00t user passwd app --interactive=false".split_whitespace());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        process.stdin.take().unwrap().write_all(b"an0ther\n").unwrap();
        assert!(process.wait().unwrap().success());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn login_outlives_a_caller_that_gives_up() {
    const ROUND_TRIP: Duration = Duration::from_millis(500);
    let etcd = Etcd::start_with(1, &["--bcrypt-cost", "4"]);
    enable(&etcd);
    let url = format!("etcd://app:s3cret@{}/app", etcd.proxy_endpoints()[0]);
    let store = Registry::new().with(EtcdDriver).open(&url.parse().unwrap(), &Clock::system()).await.unwrap();
    // Each call ends after it has found its login expired, but before the next login is answered.
    let locks = Locks::builder_of(store).call_timeout(ROUND_TRIP * 3 / 2).build();
    for line in ["user delete app", "user add app:s3cret", "user grant-role app app"] {
        ctl(&etcd, &format!("--user root:r00t {line}"));
    }
    etcd.member(0).proxy().delay(ROUND_TRIP / 2);
    assert_eq!(locks.inspect("job").await.unwrap_err().kind(), ErrorKind::TimedOut);
    eventually("a call with the new login", async || locks.inspect("job").await).await;
}

/// Behind a load balancer, a member with a stalled disk answers a new connection, but not its login.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn unanswered_login_does_not_prevent_the_next_connection() {
    let etcd = Etcd::start_with(3, &["--bcrypt-cost", "4"]);
    enable(&etcd);
    let leader = etcd.leader();
    let follower = (leader + 1) % 3;
    let balancer = Proxy::to(etcd.ports()[follower]);
    let url = format!("etcd://app:s3cret@127.0.0.1:{}/app", balancer.port());
    let store = Registry::new().with(EtcdDriver).open(&url.parse().unwrap(), &Clock::system()).await.unwrap();
    let guard = Locks::builder_of(store).ttl(secs(12)).build().lock("job").acquire().await.unwrap();
    guard.renewed().await.unwrap();

    balancer.hold_at("s3cret");
    let pid = etcd.member(follower).process().id().to_string();
    let stall = "-f -qq -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_enter=60000000 -p";
    let _strace = Process::start(Command::new("strace").args(stall.split(' ')).arg(pid));
    let root = ConnectOptions::new().with_user("root", "r00t");
    let mut writer = Client::connect([&etcd.endpoints()[leader]], Some(root)).await.unwrap();
    eventually("a login on the stalled member", async || {
        writer.put("other", "", None).await.unwrap();
        balancer.is_holding()
    })
    .await;
    balancer.retarget_new(etcd.ports()[leader]);
    balancer.forward();
    guard.renewed().await.unwrap();
}
