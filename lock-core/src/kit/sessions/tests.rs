use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::*;
use crate::contract::{Lease, RenewalBatch, Retention};
use crate::types::{FencingToken, Holder, LockName, Realm};

/// An in-memory server that logs its calls.
struct Recorder {
    clock: Clock,
    entries: Mutex<HashSet<Holder>>,
    log: Mutex<Vec<String>>,
    opened: AtomicUsize,
    has_ended: AtomicBool,
    /// The session whose heartbeats bring no answer.
    silent: Mutex<Option<Session>>,
    /// When the heartbeat was sent, if it was already in flight.
    heartbeat_sent: Mutex<Option<Moment>>,
}

struct Handle(Session);

impl SessionHandle for Handle {
    fn session(&self) -> &Session {
        &self.0
    }

    fn has_room(&self) -> bool {
        true
    }
}

#[async_trait]
impl SessionBackend for Recorder {
    type Handle = Handle;
    type Entry = Holder;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        ttl
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<Handle>> {
        let pending = Session::start(&self.clock);
        tokio::time::sleep(Duration::from_millis(10)).await;
        let number = self.opened.fetch_add(1, Ordering::SeqCst) + 1;
        Ok(Arc::new(Handle(pending.established(number as u64, ttl))))
    }

    fn needs_session(&self, _: &Handle) -> bool {
        false
    }

    fn granted_entry(&self, _: &Arc<Handle>, claim: &Claim) -> Option<Holder> {
        self.log("list");
        Some(claim.holder())
    }

    async fn heartbeat(
        &self,
        handle: &Arc<Handle>,
        clock: &Clock,
        granted: Vec<(Claim, Holder)>,
    ) -> Result<Heartbeat<Holder>> {
        self.log("heartbeat");
        if locked(&self.silent).as_ref() == Some(&handle.0) {
            std::future::pending::<()>().await;
        }
        if self.has_ended.load(Ordering::SeqCst) {
            return Ok(Heartbeat::Gone);
        }
        let entries = Arc::new(locked(&self.entries).clone());
        let since = locked(&self.heartbeat_sent).unwrap_or_else(|| clock.now());
        Ok(Heartbeat::Alive { since, ttl: handle.0.ttl(), granted: Arc::new(granted), entries })
    }

    async fn confirm_lost(&self, handle: &Arc<Handle>, missing: Vec<(Claim, &Holder)>) -> Result<Vec<Claim>> {
        self.log(&format!("confirm, {} left", handle.0.remaining().as_secs()));
        Ok(missing.into_iter().map(|(claim, _)| claim).collect())
    }

    async fn renew_single(&self, _: &Clock, _: &Claim) -> Result<RenewalOutcome> {
        Ok(RenewalOutcome::NotHeld)
    }

    async fn delete_orphans(&self, handle: &Arc<Handle>, entries: &HashSet<Holder>) -> Result<()> {
        let claims: Vec<_> = handle.0.claims().iter().map(Claim::holder).collect();
        let orphans = entries.iter().filter(|entry| !claims.contains(entry)).count();
        self.log(&format!("delete {orphans}, {} left", handle.0.remaining().as_secs()));
        Ok(())
    }
}

impl Recorder {
    fn new() -> Arc<Recorder> {
        Arc::new(Recorder {
            clock: Clock::system().with_margin(Duration::ZERO),
            entries: Mutex::default(),
            log: Mutex::default(),
            opened: AtomicUsize::new(0),
            has_ended: AtomicBool::new(false),
            silent: Mutex::default(),
            heartbeat_sent: Mutex::default(),
        })
    }

    fn log(&self, what: &str) {
        locked(&self.log).push(what.to_owned());
    }
}

const TTL: Duration = Duration::from_secs(30);

fn claim() -> Claim {
    Claim::new(LockName::new("job").expect("a name"), TTL)
}

async fn renew(sessions: &Sessions<Recorder>, server: &Arc<Recorder>, session: &Session) {
    let batch = RenewalBatch::of_sessions(&server.clock, [session.clone()]);
    sessions.renew_batch(&**server, &batch).await.expect("an answer");
}

#[tokio::test(start_paused = true)]
async fn renewal_reports_losses_first_and_deletes_orphans_last() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let handle = sessions.for_claim(&server, &claim()).await.expect("a session");
    let (held, broken, orphan) = (claim(), claim(), Holder::fresh());
    handle.0.carry(&held);
    handle.0.carry(&broken);
    locked(&server.entries).extend([held.holder(), orphan]);
    tokio::time::sleep(Duration::from_secs(10)).await;
    renew(&sessions, &server, &handle.0).await;
    let expected = ["list", "list", "heartbeat", "confirm, 19 left", "delete 1, 30 left"];
    assert_eq!(*locked(&server.log), expected);
    assert_eq!(broken.deadline().ended_by(), Some(LossReason::NotHeld));
    assert!(!held.deadline().is_over());
}

#[tokio::test(start_paused = true)]
async fn session_ended_by_the_server_is_replaced() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let handle = sessions.for_claim(&server, &claim()).await.expect("a session");
    handle.0.carry(&claim());
    server.has_ended.store(true, Ordering::SeqCst);
    renew(&sessions, &server, &handle.0).await;
    assert!(!handle.0.is_valid());
    let next = sessions.for_claim(&server, &claim()).await.expect("another session");
    assert_ne!(next.0, handle.0);
}

#[tokio::test(start_paused = true)]
async fn a_session_without_an_answer_delays_no_other() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let silent = sessions.for_claim(&server, &claim()).await.expect("a session");
    let other = sessions
        .for_claim(&server, &Claim::new(LockName::new("job").expect("a name"), TTL * 2))
        .await
        .expect("a session");
    *locked(&server.silent) = Some(silent.0.clone());
    let batch = RenewalBatch::of_sessions(&server.clock, [silent.0.clone(), other.0.clone()]);
    let renewed = tokio::time::timeout(TTL, sessions.renew_batch(&*server, &batch)).await;
    assert!(renewed.is_err(), "it waits for the silent one");
    let answered: Vec<_> = batch.iter().map(|entry| entry.outcome().is_some()).collect();
    assert_eq!(answered, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn session_is_shared_until_half_its_ttl_is_over() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let claims = (claim(), claim());
    let (one, other) = tokio::join!(sessions.for_claim(&server, &claims.0), sessions.for_claim(&server, &claims.1));
    assert_eq!(one.expect("a session").0, other.expect("a session").0);
    assert_eq!(server.opened.load(Ordering::SeqCst), 1);
    tokio::time::sleep(TTL / 2).await;
    sessions.for_claim(&server, &claim()).await.expect("a session");
    assert_eq!(server.opened.load(Ordering::SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn grant_that_a_renewal_may_have_missed_is_requested_until_its_token_repeats() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let handle = sessions.for_claim(&server, &claim()).await.expect("a session");
    let numbers = Mutex::new(vec![1, 2, 2]);
    let request = || async {
        let token = FencingToken::new(Realm::new("test"), locked(&numbers).remove(0));
        renew(&sessions, &server, &handle.0).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(Attempt::Granted(Lease::on_session(handle.0.clone(), Some(token), Retention::Complete)))
    };
    sessions.request(&server.clock, request).await.expect("a grant");
    assert_eq!(locked(&numbers).len(), 0, "an unconfirmed grant was accepted");
}

#[tokio::test(start_paused = true)]
async fn claims_with_different_lock_delays_get_different_sessions() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let short = sessions.for_claim(&server, &claim().with_lock_delay(TTL / 10)).await.expect("a session");
    let long = sessions.for_claim(&server, &claim().with_lock_delay(TTL / 2)).await.expect("a session");
    assert_ne!(short.0, long.0);
}

#[tokio::test(start_paused = true)]
async fn unknown_session_is_not_renewed() {
    let server = Recorder::new();
    let session = Session::start(&server.clock).established(1, TTL);
    renew(&Sessions::new(), &server, &session).await;
    assert_eq!(session.loss(), Some(LossReason::SessionEnded));
}

#[tokio::test(start_paused = true)]
async fn shared_heartbeat_counts_from_its_own_send() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let handle = sessions.for_claim(&server, &claim()).await.expect("a session");
    *locked(&server.heartbeat_sent) = Some(server.clock.now());
    tokio::time::sleep(TTL / 2).await;
    renew(&sessions, &server, &handle.0).await;
    assert_eq!(handle.0.remaining(), TTL / 2);
}

/// Returns the session for a TTL that is this many minutes longer than the usual one.
async fn with_longer_ttl(sessions: &Sessions<Recorder>, server: &Arc<Recorder>, minutes: u64) -> Arc<Handle> {
    let claim = Claim::new(LockName::new("job").expect("a name"), TTL + Duration::from_secs(60 * minutes));
    sessions.for_claim(server, &claim).await.expect("a session")
}

#[tokio::test(start_paused = true)]
async fn only_idle_sessions_without_a_recent_use_are_closed() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let handed_out = with_longer_ttl(&sessions, &server, 0).await;
    let carrying = with_longer_ttl(&sessions, &server, 1).await.0.clone();
    let carried = claim();
    carrying.carry(&carried);
    let frequent = with_longer_ttl(&sessions, &server, 2).await.0.clone();
    let idle = with_longer_ttl(&sessions, &server, 3).await.0.clone();
    for minutes in 4..40 {
        with_longer_ttl(&sessions, &server, minutes).await;
        assert_eq!(with_longer_ttl(&sessions, &server, 2).await.0, frequent);
    }
    assert!(handed_out.0.is_valid());
    assert!(carrying.is_valid());
    assert!(!idle.is_valid());
}

#[tokio::test(start_paused = true)]
async fn sessions_of_a_burst_are_closed_without_a_further_call() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    for _ in 0..2 {
        let handles = join_all((0..40).map(|minutes| with_longer_ttl(&sessions, &server, minutes))).await;
        tokio::time::sleep(2 * TRIM_INTERVAL).await;
        assert_eq!(locked(&sessions.0).len(), 40);
        drop(handles);
        tokio::time::sleep(2 * TRIM_INTERVAL).await;
        assert_eq!(locked(&sessions.0).len(), MAX_IDLE_SESSIONS);
    }
}

#[tokio::test(start_paused = true)]
async fn ended_session_is_forgotten() {
    let (server, sessions) = (Recorder::new(), Sessions::new());
    let ended = Arc::downgrade(&with_longer_ttl(&sessions, &server, 0).await);
    tokio::time::sleep(TTL).await;
    with_longer_ttl(&sessions, &server, 1).await;
    assert_eq!(ended.strong_count(), 0);
}

/// A backend with only the required methods.
struct WithDefaults(Arc<Recorder>);

#[async_trait]
impl SessionBackend for WithDefaults {
    type Handle = Handle;
    type Entry = Holder;

    fn session_ttl(&self, ttl: Duration) -> Duration {
        self.0.session_ttl(ttl)
    }

    async fn open(&self, ttl: Duration) -> Result<Arc<Handle>> {
        self.0.open(ttl).await
    }

    fn granted_entry(&self, handle: &Arc<Handle>, claim: &Claim) -> Option<Holder> {
        self.0.granted_entry(handle, claim)
    }

    async fn heartbeat(
        &self,
        handle: &Arc<Handle>,
        clock: &Clock,
        granted: Vec<(Claim, Holder)>,
    ) -> Result<Heartbeat<Holder>> {
        self.0.heartbeat(handle, clock, granted).await
    }

    async fn confirm_lost(&self, handle: &Arc<Handle>, missing: Vec<(Claim, &Holder)>) -> Result<Vec<Claim>> {
        self.0.confirm_lost(handle, missing).await
    }

    async fn renew_single(&self, clock: &Clock, claim: &Claim) -> Result<RenewalOutcome> {
        self.0.renew_single(clock, claim).await
    }

    async fn delete_orphans(&self, handle: &Arc<Handle>, entries: &HashSet<Holder>) -> Result<()> {
        self.0.delete_orphans(handle, entries).await
    }
}

#[tokio::test(start_paused = true)]
async fn no_session_is_closed_unless_its_store_allows_it() {
    let server = Arc::new(WithDefaults(Recorder::new()));
    let sessions = Sessions::new();
    let mut opened = Vec::new();
    for factor in 1..20 {
        let claim = Claim::new(LockName::new("job").expect("a name"), factor * TTL);
        opened.push(sessions.for_claim(&server, &claim).await.expect("a session").0.clone());
    }
    assert!(opened.iter().all(Session::is_valid));
}
