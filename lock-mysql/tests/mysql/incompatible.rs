//! Servers and proxies that accept the login, but reject a statement. A relay in front of a real server imitates them.

use lock_core::{Error, ErrorKind, LockStore as _, Share, Space};
use lock_testkit::{Proxy, eventually};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

use crate::fixture::{Table, grant, init, name, open, try_open};
use crate::scene::{Scene, new_claim};

const MESSAGE: &str = "not on this server";

/// Starts a relay that answers each query containing `text` with the error `number`. Returns its port.
pub(crate) async fn rejecting(table: &Table, text: &'static str, number: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let target = table.server.port();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, target, text, number));
        }
    });
    port
}

async fn relay(client: TcpStream, target: u16, text: &str, number: u16) -> std::io::Result<()> {
    const QUERY: char = '\x03';
    let (mut requests, mut to_client) = client.into_split();
    let (mut replies, mut to_server) = TcpStream::connect(("127.0.0.1", target)).await?.into_split();
    tokio::spawn(async move { copy(&mut replies, &mut to_client).await });
    loop {
        // Three bytes of length, and a sequence number, which is zero for a query.
        let mut header = requests.read_u32_le().await?;
        let mut packet = vec![0; (header & 0x00ff_ffff) as usize];
        requests.read_exact(&mut packet).await?;
        if String::from_utf8_lossy(&packet).contains(text) {
            packet =
                format!("{QUERY}signal sqlstate 'HY000' set mysql_errno = {number}, message_text = '{MESSAGE}'").into();
            header = u32::try_from(packet.len()).unwrap();
        }
        to_server.write_all(&[&header.to_le_bytes()[..], &packet].concat()).await?;
    }
}

/// The administrator's URL for the table, at another port.
pub(crate) fn url_at(table: &Table, port: u16) -> String {
    let url = table.server.url().replace(&format!(":{}/", table.server.port()), &format!(":{port}/"));
    format!("{url}?table={}&sslmode=disable", table.name)
}

#[track_caller]
fn assert_rejected(error: &Error, kind: ErrorKind) {
    let text = error.to_string();
    assert!(text.contains("rejected a statement that leasehold needs") && text.contains(MESSAGE), "{error:?}");
    assert_eq!(error.kind(), kind, "{error}");
}

/// Checks the error of a new connection, which calls the server incompatible only if it is permanent.
#[track_caller]
fn assert_failed_check(error: &Error, code: u16, kind: ErrorKind) {
    if kind == ErrorKind::Protocol {
        assert_rejected(error, kind);
    } else {
        assert!(error.to_string().contains(&format!("connecting failed ({code}): {MESSAGE}")), "{error:?}");
        assert_eq!(error.kind(), kind, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_without_a_server_is_reported_as_a_closed_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        // Dropping a socket with unread data would reset the connection instead.
        let mut clients = Vec::new();
        while let Ok((mut client, _)) = listener.accept().await {
            let _ = client.shutdown().await;
            clients.push(client);
        }
    });
    for mode in ["disable", "prefer", "require"] {
        let error = try_open(&format!("mysql://app@{address}/orders?sslmode={mode}")).await.unwrap_err();
        assert!(error.to_string().contains("the server or proxy closed the connection"), "{mode}: {error}");
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{mode}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_check_is_permanent_only_for_a_missing_feature() {
    let table = Table::new().await;
    for (text, number, kind) in [
        ("set @leasehold", 1193, ErrorKind::Protocol),
        ("set @leasehold", 4501, ErrorKind::Protocol),
        ("select @leasehold", 9006, ErrorKind::Protocol),
        ("as transactional", 9006, ErrorKind::Protocol),
        // ProxySQL cannot reach its server.
        ("set @leasehold", 9001, ErrorKind::Unavailable),
    ] {
        let url = url_at(&table, rejecting(&table, text, number).await);
        assert_failed_check(&try_open(&url).await.unwrap_err(), number, kind);
        assert_failed_check(&init(&url).await.unwrap_err(), number, kind);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_that_has_worked_retries_a_rejected_connection() {
    let table = Table::new().await;
    let proxy = Proxy::to(table.server.port());
    let store = open(&url_at(&table, proxy.port())).await;
    proxy.retarget(rejecting(&table, "select @leasehold", 9006).await);
    eventually("a rejected connection", async || {
        let Err(error) = store.inspect(&name("job"), Space::Locks).await else { return false };
        assert!(error.is_retryable(), "{error:?}");
        error.to_string().contains(MESSAGE)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_probe_advises_a_privilege_only_after_a_denial() {
    let table = Table::new().await;
    for (text, advice) in [("innodb_doublewrite", "permit SHOW"), ("as was_seen", "grant SELECT")] {
        for (number, is_denied) in [(1235, false), (1227, true)] {
            let store = open(&url_at(&table, rejecting(&table, text, number).await)).await;
            let unknown: Vec<_> = store.facts().into_iter().filter(|fact| !fact.holds()).collect();
            assert!(!unknown.is_empty(), "{text}: {number}");
            for fact in unknown {
                assert!(fact.reason.contains(MESSAGE) && fact.remedy.contains("declare"), "{fact:?}");
                assert_eq!(fact.remedy.contains(advice), is_denied, "{fact:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_write_has_an_unknown_effect() {
    const WRITE: &str = "set @granted";
    let table = Table::new().await;
    let claim = new_claim(Share::Read, "interrupted");
    // A shutdown, a failed commit, and a member that its group has expelled.
    for number in [1053, 1180, 3100, 3101] {
        let store = open(&url_at(&table, rejecting(&table, WRITE, number).await)).await;
        let error = store.request(&claim).await.unwrap_err();
        assert!(error.may_have_taken_effect(), "{number}: {error:?}");
    }

    let proxy = Proxy::to(table.server.port());
    let store = open(&url_at(&table, proxy.port())).await;
    proxy.hold_at(WRITE);
    let cut = async {
        eventually("the request", async || proxy.is_holding()).await;
        proxy.cut();
    };
    let (outcome, ()) = tokio::join!(store.request(&claim), cut);
    let error = outcome.unwrap_err();
    assert!(error.may_have_taken_effect(), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fence_admits_nobody_if_the_server_may_be_in_a_cluster() {
    let mut scene = Scene::new().await;
    let hiding_settings = rejecting(&scene.table, "innodb_doublewrite", 1227).await;
    scene.store = open(&url_at(&scene.table, hiding_settings)).await;
    let claim = new_claim(Share::Lock, "unknown server");
    let token = grant(&*scene.store, &claim).await;
    assert!(scene.fence(&claim, &token).await.is_none());
}
