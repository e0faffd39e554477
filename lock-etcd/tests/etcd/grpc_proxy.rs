//! Locks behind `etcd grpc-proxy`.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use etcd_client::{Client, GetOptions, LeaseKeepAliveStream, LeaseKeeper};
use lock_core::{BreakMode, Clock, ErrorKind, Locks, LossReason, Severity};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{Etcd, EtcdGrpcProxy, Proxy, Release, bounded, eventually};
use tokio::time::timeout;

use crate::fixture::{
    ctl, lease_of, locks, locks_on, non_retrying_locks, non_retrying_store, secs, shared_server, start_waiting,
    unique_name,
};
use crate::relay::{Relay, number_marker};
use crate::scene::{LONG_TTL, RENEWAL};

async fn connect(endpoint: String) -> Client {
    Client::connect([endpoint], None).await.unwrap()
}

async fn lease_id(client: &Client, key_prefix: impl Into<Vec<u8>>) -> i64 {
    let keys = client.kv_client().get(key_prefix, Some(GetOptions::new().with_prefix())).await.unwrap();
    keys.kvs()[0].lease()
}

/// Makes the proxy start its timer for keepalives. Its very first one is otherwise sent at once, and on a busy machine
/// it can drop a reply that early.
async fn start_timer(proxy: &EtcdGrpcProxy) {
    const MISSING_LEASE: i64 = 1;
    let mut leases = connect(proxy.endpoint()).await.lease_client();
    let refusal = bounded("the proxy's refusal", leases.keep_alive(MISSING_LEASE)).await.unwrap_err();
    assert!(matches!(refusal, etcd_client::Error::LeaseKeepAliveError(_)), "{refusal}");
}

/// While the result is kept, the proxy answers a new stream of this lease only every third of its TTL.
async fn occupy(proxy: &EtcdGrpcProxy, lease_id: i64) -> (LeaseKeeper, LeaseKeepAliveStream) {
    let mut leases = connect(proxy.endpoint()).await.lease_client();
    // An attempt goes unanswered if it meets an earlier stream that is still closing.
    let open = async || Ok::<_, Box<dyn std::error::Error>>(timeout(secs(2), leases.keep_alive(lease_id)).await??);
    eventually("an open stream", open).await
}

/// Returns locks on an application's client, whose login the store cannot see, and a client of the member.
#[cfg(feature = "etcd-client")]
async fn log_in(etcd: &Etcd, proxy: &EtcdGrpcProxy) -> (Locks, Client) {
    etcd.require_login("app", "s3cret", "app/");
    let login = || Some(etcd_client::ConnectOptions::new().with_user("app", "s3cret"));
    let client = Client::connect([proxy.endpoint()], login()).await.unwrap();
    let config = EtcdConfig::default().prefix("app/");
    let store = Arc::new(EtcdStore::from_client(client, config, &Clock::system()).await.unwrap());
    (locks_on(&store, LONG_TTL), Client::connect(etcd.endpoints(), login()).await.unwrap())
}

async fn locks_with_login(endpoint: String) -> Locks {
    let mut config = EtcdConfig::new([endpoint]).prefix("app/");
    config.login = Some(("app".to_owned(), "s3cret".to_owned()));
    config.response_timeout = secs(20);
    locks_on(&Arc::new(EtcdStore::connect(config, &Clock::system()).await.unwrap()), LONG_TTL)
}

/// The TTL is long enough that the proxy's own renewals, every third of it, are too rare for a call.
async fn renew_and_hand_over(etcd: &Etcd) {
    for namespace in ["", "team/"] {
        let proxy = etcd.start_grpc_proxy(&["--namespace", namespace]);
        let (name, locks) = (unique_name("proxied"), locks(vec![proxy.endpoint()], secs(60)).await);
        let holder = locks.lock(&name).acquire().await.unwrap();
        let fixed = locks.lock(unique_name("fixed")).fixed().acquire().await.unwrap();
        for _ in 0..2 {
            holder.renew().await.unwrap();
            fixed.renew().await.unwrap();
        }
        assert!(holder.remaining() > secs(30) && holder.remaining() <= secs(60));
        let waiter = start_waiting(&locks, name.as_str()).await;
        holder.release().await.unwrap();
        let holder = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
        ctl(etcd, &format!("lease revoke {}", lease_of(etcd, &format!("{namespace}{name}"))));
        assert!(holder.renew().await.is_err());
        assert_eq!(holder.check(), Err(LossReason::SessionEnded));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_renewed_behind_a_proxy() {
    renew_and_hand_over(shared_server()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_are_renewed_behind_a_current_proxy_of_three_members() {
    renew_and_hand_over(&Release::Etcd37.select(|| Etcd::start(3))).await;
}

/// Without an address to advertise, the proxy lists the real members.
#[tokio::test(flavor = "multi_thread")]
async fn leases_are_renewed_behind_a_proxy_that_looks_like_a_member() {
    let proxy = shared_server().start_grpc_proxy(&["--advertise-client-url="]);
    start_timer(&proxy).await;
    let locks = locks(vec![proxy.endpoint()], secs(60)).await;
    let holder = locks.lock(unique_name("hidden")).acquire().await.unwrap();
    for _ in 0..2 {
        holder.renew().await.unwrap();
    }
}

/// Both kinds of proxy confirm less than the whole TTL, as a slow member does.
#[tokio::test(flavor = "multi_thread")]
async fn fixed_lease_has_its_whole_ttl_after_waiting_behind_a_proxy() {
    for args in [&[][..], &["--advertise-client-url="]] {
        let (proxy, name) = (shared_server().start_grpc_proxy(args), unique_name("fixed"));
        if !args.is_empty() {
            start_timer(&proxy).await;
        }
        let holder = locks(shared_server().endpoints(), secs(60)).await.lock(&name).acquire().await.unwrap();
        let (waits, mut is_waiting) = tokio::sync::mpsc::unbounded_channel();
        let lock = locks(vec![proxy.endpoint()], secs(60)).await.lock(&name).fixed();
        let waiter = tokio::spawn(lock.on_wait(move |_| _ = waits.send(())).acquire());
        bounded("the first refusal", is_waiting.recv()).await;
        holder.release().await.unwrap();
        let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
        assert_eq!(guard.ttl(), secs(60), "{args:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewal_succeeds_while_the_proxy_withholds_its_reply() {
    let proxy = shared_server().start_grpc_proxy(&[]);
    let member = connect(shared_server().endpoints().remove(0)).await;
    let locks = locks(vec![proxy.endpoint()], LONG_TTL).await;
    let renewed = locks.lock(unique_name("renewed")).acquire().await.unwrap();
    let fixed = locks.lock(unique_name("fixed")).fixed().acquire().await.unwrap();
    for guard in [renewed, fixed] {
        let lease_id = lease_id(&member, format!("{}/", guard.name())).await;
        let _other_stream = occupy(&proxy, lease_id).await;
        guard.renew().await.unwrap();

        let stored = member.lease_client().time_to_live(lease_id, None).await.unwrap().ttl().unsigned_abs();
        let valid_for = guard.remaining();
        // etcd rounds its figure down.
        assert!(valid_for > LONG_TTL * 2 / 3 && valid_for <= secs(stored + 1), "{valid_for:?}, stored for {stored} s");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn store_with_a_login_gets_no_lease_but_can_inspect_and_break() {
    let etcd = Etcd::start_with(1, &["--bcrypt-cost", "4"]);
    let proxy = etcd.start_grpc_proxy(&[]);
    let early = locks_with_login(proxy.endpoint()).await;
    assert_eq!(early.lock("job").acquire().await.unwrap_err().kind(), ErrorKind::InvalidConfig);

    etcd.require_login("app", "s3cret", "app/");
    let proxied = locks_with_login(proxy.endpoint()).await;
    for lock in [proxied.lock("job"), proxied.lock("job").fixed()] {
        let error = lock.acquire().await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("connect directly"), "{error}");
    }
    let findings = proxied.diagnose().await.unwrap();
    let access = findings.iter().find(|finding| finding.code == "access").unwrap();
    assert!(access.severity == Severity::Error && access.text.contains("grpc-proxy"), "{access}");

    let direct = locks_with_login(etcd.endpoints().remove(0)).await;
    let guard = direct.lock("job").acquire().await.unwrap();
    let seen = proxied.inspect("job").await.unwrap().remove(0);
    assert_eq!(seen.holder, Some(guard.holder()));
    assert!(proxied.break_lock("job", &seen, BreakMode::Revoke).await.unwrap().is_some());
}

/// A login may keep the proxy from renewing, and a new lease would hide that.
#[cfg(feature = "etcd-client")]
#[tokio::test(flavor = "multi_thread")]
async fn renewal_with_a_login_needs_the_reply() {
    let etcd = Etcd::start_with(1, &["--bcrypt-cost", "4"]);
    let proxy = etcd.start_grpc_proxy(&[]);
    let (locks, member) = log_in(&etcd, &proxy).await;
    let guard = locks.lock("job").acquire().await.unwrap();
    let other_stream = occupy(&proxy, lease_id(&member, "app/job/").await).await;
    assert_eq!(guard.renew().await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(guard.check(), Ok(()));

    drop(other_stream);
    eventually("a renewal after the other stream has closed", async || guard.renew().await).await;
}

#[cfg(feature = "etcd-client")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn new_lease_is_not_reported_as_renewed_by_a_proxy_that_lacks_the_login() {
    let etcd = Release::Etcd37.select(|| Etcd::start_with(1, &["--bcrypt-cost", "4"]));
    let proxy = etcd.start_grpc_proxy(&[]);
    let (locks, _) = log_in(&etcd, &proxy).await;
    let guard = locks.lock("job").acquire().await.unwrap();
    assert_eq!(guard.renew().await.unwrap_err().kind(), ErrorKind::TimedOut);
}

#[tokio::test(flavor = "multi_thread")]
async fn aged_lease_is_not_reported_as_renewed_if_its_keepalive_is_lost() {
    let proxy = shared_server().start_grpc_proxy(&[]);
    let relay = Relay::to(&proxy.endpoint()).await;
    let member = connect(shared_server().endpoints().remove(0)).await;
    let store = non_retrying_store(vec![relay.endpoint.clone()]).await;
    let guard = non_retrying_locks(&store, secs(24)).lock(unique_name("aged")).fixed().acquire().await.unwrap();
    let lease_id = lease_id(&member, format!("{}/", guard.name())).await;
    let left = async || member.lease_client().time_to_live(lease_id, None).await.unwrap().ttl();
    eventually("a third of the TTL", async || left().await < 16).await;

    // The keepalive and the request for the remaining time have the same bytes.
    let marker = number_marker(lease_id.unsigned_abs());
    let mut renewal = pin!(guard.renew());
    let _lost_keepalive = relay.hold(&marker, &mut renewal).await;
    relay.hold(&marker, &mut renewal).await.deliver().await;
    let outcome = timeout(secs(1), renewal).await;
    assert!(outcome.is_err(), "the renewal did not wait for its keepalive: {outcome:?}");
}

/// The proxy then receives the keepalive together with everything that was sent during the stall.
#[tokio::test(flavor = "multi_thread")]
async fn young_lease_is_extended_although_the_connection_stalls_at_its_keepalive() {
    let proxy = shared_server().start_grpc_proxy(&[]);
    start_timer(&proxy).await;
    let network = Proxy::to(proxy.endpoint().parse::<SocketAddr>().unwrap().port());
    let relay = Relay::to(&format!("127.0.0.1:{}", network.port())).await;
    let member = connect(shared_server().endpoints().remove(0)).await;
    let store = non_retrying_store(vec![relay.endpoint.clone()]).await;
    let guard = non_retrying_locks(&store, LONG_TTL).lock(unique_name("young")).fixed().acquire().await.unwrap();
    let lease_id = lease_id(&member, format!("{}/", guard.name())).await;
    let left = async || secs(member.lease_client().time_to_live(lease_id, None).await.unwrap().ttl().unsigned_abs());
    let aged = LONG_TTL - secs(5);
    eventually("the lease to age", async || left().await <= aged).await;

    let mut renewal = pin!(guard.renew());
    relay.hold(RENEWAL, &mut renewal).await.deliver().await;
    network.hold();
    assert!(timeout(secs(1), &mut renewal).await.is_err(), "the stall did not delay the renewal");
    network.forward();
    renewal.await.unwrap();
    let left = left().await;
    assert!(left > aged, "the lease was not extended; {left:?} are left");
}
