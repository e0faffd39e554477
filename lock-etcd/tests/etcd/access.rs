//! Access control: TLS, client certificates, users.

use std::process::{Command, Stdio};

use lock_core::{Clock, ErrorKind, Registry, Result, Severity};
use lock_etcd::{EtcdDriver, EtcdStore};
use lock_testkit::fixture::create_ca;
use lock_testkit::{Etcd, Process, eventually, free_port};

use crate::fixture::secs;

async fn open(url: &str) -> Result<()> {
    let registry = Registry::new().with(EtcdDriver);
    let store = registry.open(&url.parse()?, &Clock::system()).await?;
    let locks = lock_core::Locks::builder_of(store).ttl(secs(10)).build();
    locks.lock("job").acquire().await?.release().await
}

/// The variable that makes the TLS test open this URL and do nothing else.
const CHILD_URL: &str = "LEASEHOLD_TEST_TLS_URL";

/// Opens `url` in a new process with only these variables. An error is that process's output.
fn open_with(url: &str, variables: &[(&str, &str)]) -> Result<(), String> {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.arg("access::with_tls_").env_clear().env(CHILD_URL, url).envs(variables.iter().copied());
    let output = child.output().unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stdout).unwrap()) }
}

fn opens_with_system_ca(url: &str, ca: &str) -> bool {
    open_with(url, &[("SSL_CERT_FILE", ca)]).is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn with_tls_bad_certificates_and_plaintext_are_refused() {
    if let Ok(url) = std::env::var(CHILD_URL) {
        return open(&url).await.unwrap();
    }
    let dir = tempfile::tempdir().unwrap();
    let at = |file: &str| dir.path().join(file).display().to_string();
    for ca in ["right", "wrong"] {
        create_ca(dir.path(), ca, "IP:127.0.0.1", &["member", "client"]);
    }
    let (client, peer) = (free_port(), free_port());
    let (client_url, peer_url) = (format!("https://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
    let mut command = Command::new("etcd");
    command
        .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
        .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
        .args(["--initial-cluster", &format!("default={peer_url}"), "--data-dir", &at("data"), "--logger", "zap"])
        .args(["--cert-file", &at("right-member.pem"), "--key-file", &at("right-member.key")])
        .args(["--client-cert-auth", "--trusted-ca-file", &at("right.pem")])
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let _server = Process::start(&mut command);
    let url = |host: &str, ca: &str, who: &str| {
        let (ca, cert, key) =
            (at(&format!("{ca}.pem")), at(&format!("{who}-client.pem")), at(&format!("{who}-client.key")));
        format!("etcds://{host}:{client}/app?ca={ca}&certificate={cert}&key={key}")
    };
    let good = url("127.0.0.1", "right", "right");
    eventually("a lock over TLS", async || open(&good).await.is_ok()).await;

    let without_ca = good.replace(&format!("ca={}&", at("right.pem")), "");
    assert!(opens_with_system_ca(&without_ca, &at("right.pem")), "the system's CAs were not trusted");
    assert!(!opens_with_system_ca(&without_ca, &at("wrong.pem")), "an unknown CA was trusted");
    let other_ca = url("127.0.0.1", "wrong", "right");
    assert!(!opens_with_system_ca(&other_ca, &at("right.pem")), "the system's CAs were trusted beside `ca`");

    let bare = format!("etcds://127.0.0.1:{client}/app");
    let (ca, certificate, key) = (at("right.pem"), at("right-client.pem"), at("right-client.key"));
    let mut variables = vec![("ETCDCTL_CERT", &*certificate), ("ETCDCTL_KEY", &key)];
    open_with(&format!("{bare}?ca={ca}"), &variables).unwrap();
    variables.push(("ETCDCTL_CACERT", &ca));
    open_with(&bare, &variables).unwrap();
    assert!(open_with(&other_ca, &variables).is_err(), "ETCDCTL_CACERT was trusted beside `ca`");
    // This server has no logins, which etcdctl accepts too.
    variables.push(("ETCDCTL_USER", "app:s3cret"));
    open_with(&bare, &variables).unwrap();
    // The variables are enforced, although the system's CAs would accept this server.
    let wrong = at("wrong.pem");
    let identity = [("ETCDCTL_CERT", &*certificate), ("ETCDCTL_KEY", &key)];
    for (url, more) in [(&without_ca, &[][..]), (&without_ca, &[("ETCDCTL_USER", "app:s3cret")]), (&bare, &identity)] {
        let variables = [&[("SSL_CERT_FILE", &*ca), ("ETCDCTL_CACERT", &wrong)], more].concat();
        let error = open_with(url, &variables).unwrap_err();
        assert!(error.contains("invalid server certificate") && error.contains("ETCDCTL_CACERT"), "{error}");
    }
    let plain = Etcd::start(1);
    let files = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"].map(|variable| (variable, "/missing"));
    open_with(&format!("etcd://{}/app?response_timeout=10s", plain.endpoints()[0]), &files).unwrap();
    open_with(&good, &[("ETCDCTL_CERT", "/missing"), ("ETCDCTL_KEY", "/missing")]).unwrap();
    let error = open_with(&bare, &[("ETCDCTL_CACERT", "/missing")]).unwrap_err();
    assert!(error.contains("/missing") && error.contains("ETCDCTL_CACERT"), "{error}");

    std::fs::write(at("bom.pem"), format!("\u{feff}{}", std::fs::read_to_string(&ca).unwrap())).unwrap();
    open(&url("127.0.0.1", "bom", "right")).await.unwrap();
    let error = open(&good.replace(&key, &at("wrong-client.key"))).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("wrong-client.key"), "{error}");

    let wrong_ca = open(&url("127.0.0.1", "wrong", "right")).await.unwrap_err();
    assert_eq!(wrong_ca.kind(), ErrorKind::Denied, "{wrong_ca:?}");
    let wrong_name = open(&url("localhost", "right", "right")).await.unwrap_err();
    assert_eq!(wrong_name.kind(), ErrorKind::Denied, "{wrong_name:?}");
    assert!(open(&url("127.0.0.1", "right", "wrong")).await.is_err(), "an untrusted client certificate was accepted");
    let none = format!("etcds://127.0.0.1:{client}/app?ca={}", at("right.pem"));
    assert!(open(&none).await.is_err(), "a client without a certificate was accepted");
    assert!(open(&format!("etcd://127.0.0.1:{client}/app")).await.is_err(), "plain text was accepted");
}

#[tokio::test(flavor = "multi_thread")]
async fn user_is_limited_to_its_prefix_and_password_is_hidden() {
    let etcd = Etcd::start(1);
    etcd.require_login("app", "s3cret", "app/");
    let endpoint = &etcd.endpoints()[0];
    let good = format!("etcd://app:s3cret@{endpoint}/app");
    open(&good).await.unwrap();
    for (url, what) in [
        (format!("etcd://app:wr0ng@{endpoint}/app"), "a wrong password"),
        (format!("etcd://app:s3cret@{endpoint}/other"), "another prefix"),
        (format!("etcd://{endpoint}/app"), "no login"),
    ] {
        let error = open(&url).await.expect_err(what);
        assert_eq!(error.kind(), ErrorKind::Denied, "{what}: {error:?}");
        let shown = format!("{error} {error:?}");
        assert!(!shown.contains("s3cret") && !shown.contains("wr0ng"), "{shown}");
    }
    let registry = Registry::new().with(EtcdDriver);
    let store = registry.open(&good.parse().unwrap(), &Clock::system()).await.unwrap();
    assert!(!format!("{store:?}").contains("s3cret"));
    // The user's privileges are enough for a full diagnosis.
    let findings = store.diagnose().await.unwrap();
    let codes: Vec<_> = findings.iter().map(|finding| finding.code).collect();
    assert_eq!(codes, EtcdStore::FINDING_CODES);
    assert!(findings.iter().all(|finding| finding.severity < Severity::Error), "{findings:?}");
    assert!(!format!("{findings:?}").contains("s3cret"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_member_gives_a_one_line_error() {
    let closed = free_port();
    for (endpoint, expected) in
        [("no-such-host.invalid:2379".to_owned(), "no-such-host.invalid"), (format!("127.0.0.1:{closed}"), "refused")]
    {
        let error = open(&format!("etcd://{endpoint}/app")).await.unwrap_err();
        let text = error.to_string();
        println!("{text}");
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{text}");
        assert!(text.contains(expected), "{text}");
        assert!(
            !text.contains(['{', '\n', '"']) && !text.contains("Error("),
            "the message contains debug output: {text}"
        );
        assert!(text.len() < 200, "{text}");
    }
}

#[test]
fn etcdctl_login_is_used_if_the_url_has_none() {
    let etcd = Etcd::start_with(1, &["--bcrypt-cost", "4"]);
    etcd.require_login("app", "s3:cret", "app/");
    let url = |login: &str| format!("etcd://{login}{}/app?response_timeout=20s", etcd.endpoints()[0]);
    let (user, password) = ("ETCDCTL_USER", "ETCDCTL_PASSWORD");
    for (login, variables) in [
        ("", &[(user, "app:s3:cret")][..]),
        ("", &[(user, "app"), (password, "s3:cret")]),
        ("app@", &[(password, "s3:cret")]),
        ("app@", &[(user, "app:s3:cret"), (password, "")]),
        ("app:s3%3Acret@", &[(user, "other:wr0ng")]),
    ] {
        open_with(&url(login), variables).unwrap();
    }
    for (login, variables, expected) in [
        ("", &[][..], "etcd requires a login, use etcd://USER:PASSWORD@HOST or set ETCDCTL_USER"),
        ("", &[(user, "app")], "set ETCDCTL_PASSWORD"),
        ("", &[(user, "app:wr0ng")], "(using ETCDCTL_USER)"),
        ("app@", &[(user, "other:s3:cret")], "has a user but no password"),
        ("app:wr0ng@", &[(user, "app:s3:cret")], "authentication failed"),
    ] {
        let error = open_with(&url(login), variables).unwrap_err();
        assert!(error.contains(expected) && !error.contains("cret") && !error.contains("wr0ng"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_login_is_used_once_authentication_is_enabled() {
    // The variable is process-wide, so the test runs in a child.
    if std::env::var_os("ETCDCTL_USER").is_none() {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.arg("access::etcdctl_login_is_used_once").env("ETCDCTL_USER", "app:s3cret");
        let output = child.output().unwrap();
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && report.contains("1 passed"), "{report}");
        return;
    }
    let etcd = Etcd::start_with(1, &["--bcrypt-cost", "4"]);
    let url = format!("etcd://{}/app?response_timeout=20s", etcd.endpoints()[0]);
    let store = Registry::new().with(EtcdDriver).open(&url.parse().unwrap(), &Clock::system()).await.unwrap();
    let findings = store.diagnose().await.unwrap();
    let access = findings.iter().find(|finding| finding.code == "access").unwrap();
    assert_eq!(access.severity, Severity::Warning, "{access}");
    let guard = lock_core::Locks::builder_of(store).ttl(secs(120)).build().lock("job").acquire().await.unwrap();
    etcd.require_login("app", "s3cret", "app/");
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
}
