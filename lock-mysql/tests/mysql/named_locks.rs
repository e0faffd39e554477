//! In advisory mode, a holder keeps its `GET_LOCK` lock through other calls and through faults of its connection.

use std::sync::Arc;
use std::time::Duration;

use lock_core::{BreakMode, Claim, ErrorKind, LockStore, Locks, Share};
use lock_mysql::{AdvisoryStore, MySqlConfig};
use lock_testkit::fixture::{retry, unique_name};
use lock_testkit::{MariaDb, Proxy, eventually};

use crate::fixture::{LONG_TTL, Table, grant, grant_eventually, init, open, patient, try_open};
use crate::incompatible::{rejecting, url_at};
use crate::scene::rival_of;

/// A text in the statement with which the background task checks its connection.
const CHECK: &str = "unique_checks = if";

async fn open_advisory(url: &str) -> Arc<AdvisoryStore> {
    let config = MySqlConfig::from_url(&patient(url).unwrap()).unwrap();
    Arc::new(retry(|| AdvisoryStore::connect(config.clone())).await)
}

/// Named locks belong to the whole server, so each test needs its own names.
fn new_claim() -> Claim {
    Claim::new(unique_name("named"), LONG_TTL)
}

fn is_locked(server: &MariaDb, claim: &Claim) -> bool {
    server.sql(&format!("select is_free_lock('{}')", claim.name())) == "0"
}

/// A store that holds one lock.
struct Holder {
    table: Table,
    store: Arc<AdvisoryStore>,
    claim: Claim,
    /// All connections pass this proxy.
    front: Proxy,
    /// Only the connection with the named locks also passes this one.
    named: Proxy,
}

impl Holder {
    async fn new(parameters: &str) -> Holder {
        let table = Table::new().await;
        let [front, named] = [(); 2].map(|()| Proxy::to(table.server.port()));
        let store = open_advisory(&format!("{}{parameters}", url_at(&table, front.port()))).await;
        front.retarget_new(named.port());
        let claim = new_claim();
        grant_eventually(&*store, &claim).await;
        front.retarget_new(table.server.port());
        Holder { table, store, claim, front, named }
    }

    async fn hold_at_next_check(&self) {
        self.named.hold_at(CHECK);
        eventually("a check of the connection", async || {
            assert!(self.has_lock(), "the holder has lost its named lock");
            self.named.is_holding()
        })
        .await;
    }

    /// Waits until the background task has made a whole round.
    async fn await_round(&self) {
        for _ in 0..2 {
            self.hold_at_next_check().await;
            self.named.forward();
        }
    }

    async fn kill_connection(&self) {
        self.table.server.sql(&format!("select is_used_lock('{}') into @c; kill @c", self.claim.name()));
        eventually("the end of the connection", async || !self.has_lock()).await;
    }

    fn has_lock(&self) -> bool {
        is_locked(&self.table.server, &self.claim)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_lock_outlasts_other_releases_and_a_revocation() {
    let holder = Holder::new("").await;
    let Holder { store, claim, .. } = &holder;
    store.release(&rival_of(claim, Share::Lock), Duration::ZERO).await.unwrap();
    assert!(holder.has_lock(), "a stranger released the named lock");

    let locks = Locks::builder_of(store.clone()).ttl(LONG_TTL).build();
    let beside = locks.lock(unique_name("beside")).as_holder(claim.holder()).acquire().await.unwrap();
    beside.release().await.unwrap();
    assert!(holder.has_lock(), "the release of another name released the named lock");

    // The holder does not know of the revocation until its next renewal.
    let seen = locks.inspect(claim.name()).await.unwrap().remove(0);
    store.break_lock(claim.name(), &seen, BreakMode::Revoke).await.unwrap().unwrap();
    holder.await_round().await;
    assert!(holder.has_lock(), "a revoked lease lost its named lock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_lock_taken_during_a_check_is_kept() {
    let holder = Holder::new("").await;
    let server = &holder.table.server;
    let second = new_claim();
    holder.hold_at_next_check().await;
    let resume = async {
        let held = format!("select count(*) from {} where state = 'held'", holder.table.name);
        eventually("the second row", async || server.sql(&held) == "2").await;
        holder.named.forward();
    };
    tokio::join!(grant(&*holder.store, &second), resume);
    holder.await_round().await;
    assert!(is_locked(server, &second), "the named lock of a new lease was released");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_that_reconnects_retakes_the_other_named_locks() {
    let holder = Holder::new("").await;
    holder.named.hold_at("get_lock");
    let lose_request = async {
        eventually("the request", async || holder.named.is_holding()).await;
        holder.front.stall_new();
        holder.kill_connection().await;
        holder.named.cut();
        holder.front.accept_new();
    };
    let second = new_claim();
    tokio::join!(grant(&*holder.store, &second), lose_request);
    assert!(holder.has_lock(), "the first lease has no named lock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_get_lock_grants_nothing_and_is_repeated_for_holders() {
    let holder = Holder::new("").await;
    // The error of an interrupted statement.
    holder.front.retarget_new(rejecting(&holder.table, "get_lock", 1317).await);
    holder.kill_connection().await;
    holder.store.request(&new_claim()).await.expect_err("a request succeeded without its named lock");

    holder.front.retarget_new(holder.table.server.port());
    grant(&*holder.store, &new_claim()).await;
    assert!(holder.has_lock(), "the first lease has no named lock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_lock_survives_a_stall_within_its_ttl() {
    let holder = Holder::new("&response_timeout=3s").await;
    let brief = Claim::new(unique_name("brief"), Duration::from_millis(900));
    holder.front.retarget_new(holder.named.port());
    grant_eventually(&*holder.store, &brief).await;
    retry(|| holder.store.release(&brief, Duration::ZERO)).await;
    holder.hold_at_next_check().await;

    // This is longer than the response timeout, and than the idle timeout that the brief lease needed.
    let take = |seconds| holder.table.server.sql(&format!("select get_lock('{}', {seconds})", holder.claim.name()));
    std::thread::scope(|scope| {
        let existing_code = scope.spawn(|| take(5));
        assert_eq!(take(4), "0", "the server ended the connection");
        holder.named.forward();
        assert_eq!(existing_code.join().unwrap(), "0", "the store ended the connection");
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_lock_stays_on_a_former_primary_until_it_can_move() {
    let [old, new] = [(); 2].map(|()| MariaDb::start(&[]));
    let claim = new_claim();
    init(&old.url()).await.unwrap();
    init(&new.url()).await.unwrap();
    // As if the row had been replicated.
    grant(&*open(&new.url()).await, &claim).await;
    let to_new = Proxy::to(new.port());
    to_new.refuse_new();
    let store =
        open_advisory(&format!("mysql://root@127.0.0.1:{},127.0.0.1:{}/locks", old.port(), to_new.port())).await;
    grant(&*store, &claim).await;

    old.sql("set global read_only = 1");
    eventually("several searches for a primary", async || to_new.attempts() > 2).await;
    assert!(is_locked(&old, &claim), "the named lock was released before there was a new primary");
    to_new.accept_new();
    eventually("the named lock on the new primary", async || is_locked(&new, &claim)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_without_named_locks_refuses_advisory_mode() {
    let error = try_open(&Table::new().await.url("&mode=advisory")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("AdvisoryStore"), "{error}");
}
