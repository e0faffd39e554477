//! Opening a store, as a new process would, and running an administrator's commands.

use std::fs;
use std::sync::{Arc, OnceLock};

use lock_core::{Clock, Error, ErrorKind, FencingToken, LockStore, Locks, Registry, Result};
use lock_mongodb::MongoDbDriver;
use lock_testkit::MongoDb;
use lock_testkit::fixture::{retry, secs};
use mongodb::bson::{Document, doc};

/// For a busy machine.
pub(crate) const LONG_TIMEOUTS: &str = "connect_timeout=30s&response_timeout=30s";
/// Lets a test inject faults into the server.
pub(crate) const FAIL_POINTS: [&str; 2] = ["--setParameter", "enableTestCommands=1"];

pub(crate) fn shared_server() -> &'static MongoDb {
    static SERVER: OnceLock<MongoDb> = OnceLock::new();
    SERVER.get_or_init(|| MongoDb::start(1))
}

/// The replica set `test`, with one member.
pub(crate) fn shared_replica_set() -> &'static MongoDb {
    static SET: OnceLock<MongoDb> = OnceLock::new();
    SET.get_or_init(|| {
        let server = MongoDb::start_with(&["--replSet", "test"]);
        server.initiate();
        server
    })
}

pub(crate) fn registry() -> Registry {
    Registry::new().with(MongoDbDriver)
}

pub(crate) async fn open(url: &str) -> Result<Arc<dyn LockStore>> {
    registry().open(&url.parse()?, &Clock::system()).await
}

pub(crate) async fn open_existing(url: &str) -> Result<Arc<dyn LockStore>> {
    registry().open_existing(&url.parse()?, &Clock::system()).await
}

pub(crate) async fn connect(url: &str) -> Locks {
    Locks::builder_of(retry(|| open(url)).await).ttl(secs(60)).build()
}

/// Acquires and releases a lock, and returns its token.
pub(crate) async fn cycle(locks: &Locks, name: &str) -> FencingToken {
    let guard = retry(|| locks.lock(name).acquire()).await;
    let token = guard.token_if_any().unwrap().clone();
    guard.release().await.unwrap();
    token
}

/// Runs a command in the URL's database.
pub(crate) async fn administer(url: &str, command: Document) -> Document {
    let client = mongodb::Client::with_uri_str(url).await.unwrap();
    client.default_database().unwrap().run_command(command).await.unwrap()
}

/// Returns true if the conditional writes have been tested in the URL's database.
pub(crate) async fn was_probed(url: &str) -> bool {
    let count = doc! { "count": "leasehold", "query": { "_id": { "$regex": "^lh-probe" } } };
    administer(url, count).await.get_i32("n").unwrap() > 0
}

/// The number of this process's sockets that are connected to the port.
pub(crate) fn connections_to(port: u16) -> usize {
    let files = fs::read_dir("/proc/self/fd").unwrap();
    let own: Vec<_> = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok()).collect();
    let is_counted = |line: &&str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        fields[2].ends_with(&format!(":{port:04X}")) && own.contains(&format!("socket:[{}]", fields[9]).into())
    };
    fs::read_to_string("/proc/net/tcp").unwrap().lines().filter(is_counted).count()
}

#[track_caller]
pub(crate) fn assert_refused<T>(result: Result<T>, kind: ErrorKind, expected: &str) -> Error {
    let Err(error) = result else { panic!("expected an error with {expected:?}") };
    let text = error.to_string();
    assert!(error.kind() == kind && text.contains(expected), "{error:?}");
    assert!(!text.contains('\n') && !format!("{error:?}").contains("s3cret"), "{error:?}");
    error
}
