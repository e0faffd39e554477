//! Authentication with TLS client certificates and logins, and node ACLs.

use lock_core::{Clock, ErrorKind, Locks, Registry, Result, Severity};
use lock_testkit::fixture::create_ca;
use lock_testkit::{Release, ZooKeeper, eventually, free_port};
use lock_zk::ZkDriver;
use tempfile::TempDir;
use zookeeper_client::{Acls, CreateMode, Error as Failure};

use crate::fixture::{client, nodes, secs};

async fn open(url: &str) -> Result<Locks> {
    let store = Registry::new().with(ZkDriver).open(&url.parse()?, &Clock::system()).await?;
    let locks = Locks::builder_of(store).ttl(secs(30)).build();
    locks.lock("first").acquire().await?.release().await?;
    Ok(locks)
}

/// Holds a lock, and checks that an anonymous client cannot delete the holder's node or its parent, enter the queue, or
/// change the realm.
async fn assert_closed_to_others(zookeeper: &ZooKeeper, locks: &Locks) {
    let guard = locks.lock("job").acquire().await.unwrap();
    let anonymous = client(zookeeper).await;
    let node = match anonymous.list_children("/app/job").await {
        Err(Failure::NoAuth) => "/app/job/any".to_owned(),
        children => panic!("an anonymous client sees {children:?}"),
    };
    let anyone = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    assert_eq!(anonymous.create("/app/job/lock-", b"", &anyone).await.unwrap_err(), Failure::NoAuth);
    assert_eq!(anonymous.delete("/app/job", None).await.unwrap_err(), Failure::NoAuth);
    assert!(matches!(anonymous.delete(&node, None).await, Err(Failure::NoAuth | Failure::NoNode)));
    assert_eq!(anonymous.set_data("/app/%realm", b"", None).await.unwrap_err(), Failure::NoAuth);
    guard.renew().await.unwrap();
    guard.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn with_tls_bad_certificates_and_plaintext_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let at = |file: &str| dir.path().join(file).display().to_string();
    for ca in ["right", "wrong"] {
        create_ca(dir.path(), ca, "IP:127.0.0.1", &["server", "client"]);
    }
    let both = [at("right-server.pem"), at("right-server.key")].map(|file| std::fs::read_to_string(file).unwrap());
    std::fs::write(at("server.pem"), both.concat()).unwrap();
    let port = free_port();
    let lines = [
        format!("secureClientPort={port}"),
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
        format!("ssl.keyStore.location={}", at("server.pem")),
        "ssl.keyStore.type=PEM".to_owned(),
        format!("ssl.trustStore.location={}", at("right.pem")),
        "ssl.trustStore.type=PEM".to_owned(),
        "ssl.clientAuth=need".to_owned(),
        "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider".to_owned(),
    ];
    let zookeeper = ZooKeeper::start_configured(&lines.each_ref().map(String::as_str), &[]);
    let url = |host: &str, ca: &str, who: &str| {
        let (ca, cert, key) =
            (at(&format!("{ca}.pem")), at(&format!("{who}-client.pem")), at(&format!("{who}-client.key")));
        format!("zks://{host}:{port}/app?tick=500ms&ca={ca}&certificate={cert}&key={key}")
    };
    let good = url("127.0.0.1", "right", "right");
    // The server opens this port after the plaintext one.
    eventually("a lock over TLS", async || open(&good).await.is_ok()).await;
    let locks = open(&good).await.unwrap();
    // The certificate authenticates the client.
    assert_closed_to_others(&zookeeper, &locks).await;

    let (ca, key) = (std::fs::read_to_string(at("right.pem")).unwrap(), at("wrong-client.key"));
    std::fs::write(at("bom.pem"), format!("\u{feff}{ca}")).unwrap();
    open(&url("127.0.0.1", "bom", "right")).await.unwrap();
    let error = open(&good.replace(&at("right-client.key"), &key)).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains(&key), "{error}");
    for url in [url("127.0.0.1", "wrong", "right"), url("localhost", "right", "right")] {
        let error = open(&url).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("server certificate"), "{error}");
    }

    let none = format!("zks://127.0.0.1:{port}/app?tick=500ms&ca={}", at("right.pem"));
    for (url, what) in [
        (url("127.0.0.1", "right", "wrong"), "an untrusted client certificate"),
        (none, "no certificate"),
        (format!("zk://127.0.0.1:{port}/app?tick=500ms"), "plain text"),
    ] {
        let error = open(&url).await.expect_err(what);
        assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Denied), "{what}: {error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn user_nodes_are_private_and_password_is_hidden() {
    let zookeeper = ZooKeeper::start(1);
    let endpoint = &zookeeper.endpoints()[0];
    let good = format!("zk://app:s3cret@{endpoint}/app?tick=500ms");
    let locks = open(&good).await.unwrap();
    assert_closed_to_others(&zookeeper, &locks).await;
    let findings = locks.diagnose().await.unwrap();
    assert!(findings.iter().all(|finding| finding.severity == Severity::Info), "{findings:?}");
    for (url, what) in [
        (format!("zk://app:wr0ng@{endpoint}/app?tick=500ms"), "a wrong password"),
        (format!("zk://{endpoint}/app?tick=500ms"), "no login"),
    ] {
        let error = open(&url).await.expect_err(what);
        assert_eq!(error.kind(), ErrorKind::Denied, "{what}: {error:?}");
        let shown = format!("{error} {error:?}");
        assert!(!shown.contains("s3cret") && !shown.contains("wr0ng"), "{shown}");
    }
    let store = Registry::new().with(ZkDriver).open(&good.parse().unwrap(), &Clock::system()).await.unwrap();
    assert!(!format!("{store:?}").contains("s3cret"));
    // Without a login the nodes are open to all.
    let open_to_all = open(&format!("zk://{endpoint}/open?tick=500ms")).await.unwrap();
    let guard = open_to_all.lock("job").acquire().await.unwrap();
    let (acl, _) = client(&zookeeper).await.get_acl("/open/job").await.unwrap();
    assert_eq!(acl[0].scheme(), "world");
    guard.release().await.unwrap();
}

/// The property without which current servers refuse DIGEST-MD5.
const WITHOUT_FIPS: &str = "zookeeper.fips-mode=false";

/// Starts a server that knows the SASL user `app`. The directory has its logins.
fn start_with_sasl(properties: &[&str]) -> (ZooKeeper, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let logins = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    std::fs::write(&logins, format!("Server {{ {module} user_app=\"s3cret\"; }};")).unwrap();
    let logins = format!("java.security.auth.login.config={}", logins.display());
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    (ZooKeeper::start_configured(&[provider], &[&[logins.as_str()], properties].concat()), dir)
}

#[tokio::test(flavor = "multi_thread")]
async fn sasl_accepts_only_known_users() {
    let (zookeeper, _logins) = start_with_sasl(&[WITHOUT_FIPS]);
    let endpoint = &zookeeper.endpoints()[0];
    let locks = open(&format!("zk://app:s3cret@{endpoint}/app?tick=500ms&auth=sasl")).await.unwrap();
    assert_closed_to_others(&zookeeper, &locks).await;
    assert!(nodes(&client(&zookeeper).await, "other").await.is_empty());
    let error = open(&format!("zk://app:wr0ng@{endpoint}/app?tick=500ms&auth=sasl")).await.unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Denied), "{error:?}");
    assert!(!format!("{error:?}").contains("wr0ng"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn sasl_refusal_of_a_current_server_names_the_remedy() {
    let url = |zookeeper: &ZooKeeper| format!("zk://app:s3cret@{}/app?tick=500ms&auth=sasl", zookeeper.endpoints()[0]);
    let (zookeeper, _logins) = Release::ZooKeeper39.select(|| start_with_sasl(&[]));
    let error = open(&url(&zookeeper)).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains(WITHOUT_FIPS), "{error}");
    let (zookeeper, _logins) = Release::ZooKeeper39.select(|| start_with_sasl(&[WITHOUT_FIPS]));
    open(&url(&zookeeper)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unresolvable_host_is_named_in_the_error() {
    let error = open("zk://no-such-host.invalid/app").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains("cannot resolve no-such-host.invalid"), "{error}");
}
