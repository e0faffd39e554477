//! A handle's simultaneous changes to one semaphore, which share a transaction.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join_all, try_join_all};
use lock_consul::ConsulStore;
use lock_core::{Attempt, Claim, LockName, LockStore as _, ReleaseOutcome, Result, Share, Space};
use lock_testkit::{Consul, ConsulServer, bounded, eventually, wait_until};
use tokio::task::JoinHandle;

use crate::fixture::{keys, locks_at, secs, shared_server, store, unique_name};
use crate::relay::{Relay, Request};

const BURST: usize = 20;

pub(crate) fn permit_claim(name: &LockName, permits: u32) -> Claim {
    Claim::new(name.clone(), secs(600)).with_share(Share::Permit(permits.try_into().unwrap()))
}

pub(crate) fn writes_document(request: &Request) -> bool {
    request.body.contains(r#""Verb":"cas""#) && request.body.contains("/.lock")
}

/// The sessions to which a transaction gives a permit.
fn added_sessions(request: &Request) -> Vec<String> {
    let after_field = request.body.split(r#""Session":""#).skip(1);
    after_field.map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
}

/// The first transaction that grants several permits. The agent has not forwarded it.
struct HeldBatch {
    request: Request,
    /// Takes the agent's response. If it is dropped, the agent hangs up.
    respond: mpsc::Sender<String>,
}

/// [`BURST`] simultaneous requests, whose first write is delayed until all have a session, so that they form a batch.
struct Burst {
    server: &'static ConsulServer,
    name: LockName,
    store: Arc<ConsulStore>,
    claims: Vec<Claim>,
    requests: Vec<JoinHandle<Result<Attempt>>>,
    counts: Arc<Counts>,
    batches: mpsc::Receiver<HeldBatch>,
}

#[derive(Default)]
struct Counts {
    sessions: AtomicUsize,
    writes: AtomicUsize,
}

impl Burst {
    async fn start(limit_of: impl Fn(usize) -> u32) -> Burst {
        let server = shared_server().server(0);
        let name = unique_name("burst");
        let counts = Arc::new(Counts::default());
        let (agent, batches) = Burst::agent(server, counts.clone());
        let store = Arc::new(store(vec![agent.endpoint]).await);
        counts.sessions.store(0, Ordering::SeqCst);
        let claims: Vec<_> = (0..BURST).map(|number| permit_claim(&name, limit_of(number))).collect();
        let mut requests = Vec::new();
        for claim in claims.clone() {
            let store = store.clone();
            requests.push(tokio::spawn(async move { store.request(&claim).await }));
        }
        Burst { server, name, store, claims, requests, counts, batches }
    }

    fn agent(server: &ConsulServer, counts: Arc<Counts>) -> (Relay, mpsc::Receiver<HeldBatch>) {
        let (hold, batches) = mpsc::channel();
        let is_first_batch = AtomicBool::new(true);
        let relay = Relay::to(server, move |request| {
            if writes_document(&request) {
                wait_until("a session for each request", || counts.sessions.load(Ordering::SeqCst) >= BURST);
                counts.writes.fetch_add(1, Ordering::SeqCst);
                if added_sessions(&request).len() > 1 && is_first_batch.swap(false, Ordering::SeqCst) {
                    let (respond, response) = mpsc::channel();
                    hold.send(HeldBatch { request, respond }).unwrap();
                    return response.recv().unwrap_or_default();
                }
            }
            let response = request.forward();
            if request.line.contains("/v1/session/create") {
                counts.sessions.fetch_add(1, Ordering::SeqCst);
            }
            response
        });
        (relay, batches)
    }

    async fn held_batch(&self) -> HeldBatch {
        eventually("a transaction with several grants", async || self.batches.try_recv().ok()).await
    }

    /// Cancels one request of the batch, and takes its claim out of the burst.
    async fn cancel_one(&mut self, batch: &HeldBatch) -> Claim {
        let path = format!("/v1/session/info/{}?consistent", added_sessions(&batch.request)[0]);
        let (_, session) = self.server.http("GET", &path, "").unwrap();
        let at = self.claims.iter().position(|claim| session.contains(&claim.holder().to_string())).unwrap();
        let request = self.requests.remove(at);
        request.abort();
        assert!(request.await.unwrap_err().is_cancelled());
        self.claims.remove(at)
    }

    async fn results(&mut self) -> Vec<Result<Attempt>> {
        bounded("the requests", try_join_all(self.requests.drain(..))).await.unwrap()
    }

    async fn assert_all_granted(&mut self) {
        for result in self.results().await {
            assert!(matches!(result, Ok(Attempt::Granted(_))), "{result:?}");
        }
        assert_eq!(self.holders().await, self.claims.len());
    }

    async fn holders(&self) -> usize {
        self.store.inspect(&self.name, Space::Permits).await.unwrap().len()
    }

    /// Releases all claims at once, and checks that they leave no key or session. Returns how many had a permit.
    async fn release_all(&self) -> usize {
        let releases = self.claims.iter().map(|claim| self.store.release(claim, Duration::ZERO));
        let outcomes = try_join_all(releases).await.unwrap();
        assert_eq!(keys(self.server, self.name.as_str()), [""; 0]);
        let (_, sessions) = self.server.http("GET", "/v1/session/list?consistent", "").unwrap();
        for claim in &self.claims {
            assert!(!sessions.contains(&claim.holder().to_string()), "a session was left: {sessions}");
        }
        outcomes.into_iter().filter(|outcome| *outcome == ReleaseOutcome::Held).count()
    }
}

impl HeldBatch {
    fn forward(self) {
        self.respond.send(self.request.forward()).unwrap();
    }

    /// Hangs up, and returns the transaction.
    fn leave_unanswered(self) -> Request {
        self.request
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn burst_of_requests_and_releases_shares_its_writes() {
    let mut burst = Burst::start(|_| 100).await;
    burst.held_batch().await.forward();
    burst.assert_all_granted().await;
    assert_eq!(burst.release_all().await, BURST);
    let writes = burst.counts.writes.load(Ordering::SeqCst);
    assert!(writes < BURST, "{writes} writes for {BURST} requests and their releases");
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_admits_no_more_holders_than_their_smallest_limit() {
    let mut burst = Burst::start(|number| if number % 2 == 0 { 5 } else { 8 }).await;
    burst.held_batch().await.forward();
    let results = burst.results().await;
    let mut limits = Vec::new();
    for (claim, result) in burst.claims.iter().zip(results) {
        if let Attempt::Granted(_) = result.unwrap() {
            limits.push(claim.share().limit() as usize);
        }
    }
    assert_eq!(limits.iter().min(), Some(&limits.len()), "the holders' limits are {limits:?}");
    assert_eq!(burst.release_all().await, limits.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_is_cancelled_during_its_batch_is_released_after_it() {
    let mut burst = Burst::start(|_| 100).await;
    let batch = burst.held_batch().await;
    let cancelled = burst.cancel_one(&batch).await;
    let store = burst.store.clone();
    let mut release = store.release(&cancelled, Duration::ZERO);
    assert!((&mut release).now_or_never().is_none());
    batch.forward();
    assert_eq!(release.await.unwrap(), ReleaseOutcome::Held, "the release overtook the grant");
    burst.assert_all_granted().await;
    burst.release_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_batch_grants_nothing_after_one_of_its_requests_was_cancelled() {
    let mut burst = Burst::start(|_| 100).await;
    let batch = burst.held_batch().await;
    let cancelled = burst.cancel_one(&batch).await;
    let late = batch.leave_unanswered();
    let results = burst.results().await;
    assert_eq!(burst.store.release(&cancelled, Duration::ZERO).await.unwrap(), ReleaseOutcome::NotHeld);

    let holders = burst.holders().await;
    assert!(late.forward().contains("invalid session"));
    assert_eq!(burst.holders().await, holders);

    // The other requests of the batch have kept their sessions, and can be repeated.
    for (claim, result) in burst.claims.iter().zip(results) {
        if let Err(error) = result {
            assert!(error.is_retryable() && error.may_have_taken_effect(), "{error}");
            assert!(matches!(burst.store.request(claim).await.unwrap(), Attempt::Granted(_)));
        }
    }
    assert_eq!(burst.counts.sessions.load(Ordering::SeqCst), BURST);
    assert_eq!(burst.release_all().await, BURST - 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_whose_reply_is_lost_leaves_nothing_after_the_releases() {
    let mut burst = Burst::start(|_| 100).await;
    let batch = burst.held_batch().await;
    batch.request.forward();
    let size = added_sessions(&batch.leave_unanswered()).len();
    let errors: Vec<_> = burst.results().await.into_iter().filter_map(Result::err).collect();
    assert!(errors.len() == size && errors.iter().all(|error| error.may_have_taken_effect()), "{size}: {errors:?}");
    assert_eq!(burst.release_all().await, BURST);
}

#[tokio::test(flavor = "multi_thread")]
async fn ended_session_costs_the_rest_of_its_batch_no_session() {
    let mut burst = Burst::start(|_| 100).await;
    let batch = burst.held_batch().await;
    let path = format!("/v1/session/destroy/{}", added_sessions(&batch.request)[1]);
    burst.server.http("PUT", &path, "").unwrap();
    batch.forward();
    burst.assert_all_granted().await;
    assert_eq!(burst.counts.sessions.load(Ordering::SeqCst), BURST + 1);
    burst.release_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn permits_are_released_in_a_new_realm_although_requests_fail() -> Result<()> {
    let server = shared_server().server(0);
    let prefix = unique_name("realm");
    let place = format!("{}/{prefix}", server.endpoint());
    let ours = locks_at(&place).await;
    let pool = ours.semaphore("pool", 100);
    let mut permits = try_join_all((0..BURST).map(|_| pool.acquire())).await?;
    let operator = locks_at(&place).await;
    operator.new_realm().await?;

    permits.pop().unwrap().release().await?;
    let tries = join_all((0..BURST).map(|_| pool.try_acquire()));
    let releases = async {
        for permit in permits {
            permit.release().await?;
        }
        Ok(())
    };
    let (tries, released): (_, Result<()>) = tokio::join!(tries, releases);
    released?;
    for result in tries {
        assert!(result.unwrap_err().to_string().contains("no longer has the data"));
    }
    assert_eq!(keys(server, &format!("{prefix}/pool")), [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_that_is_too_large_for_the_agent_is_split() -> Result<()> {
    let consul = Consul::start_with(1, r#""limits": { "txn_max_req_len": 2048, "kv_max_value_size": 2048 },"#);
    let responses = Arc::new(Mutex::new(String::new()));
    let seen = responses.clone();
    let agent = Relay::to(consul.server(0), move |request| {
        let response = request.forward();
        if writes_document(&request) {
            seen.lock().unwrap().push_str(response.lines().next().unwrap_or_default());
        }
        response
    });
    let store = store(vec![agent.endpoint]).await;
    let name = LockName::new("pool")?;
    let claims: Vec<_> = (0..BURST).map(|_| permit_claim(&name, 100)).collect();
    for attempt in try_join_all(claims.iter().map(|claim| store.request(claim))).await? {
        assert!(matches!(attempt, Attempt::Granted(_)));
    }
    try_join_all(claims.iter().map(|claim| store.release(claim, Duration::ZERO))).await?;
    assert!(responses.lock().unwrap().contains("413"), "no batch was too large");
    assert_eq!(keys(consul.server(0), "pool"), [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_that_lose_every_race_do_not_multiply_their_attempts() -> Result<()> {
    // Too many for one batch, so each retry waits behind another batch.
    const PERMITS: u32 = 40;
    let server = shared_server().server(0);
    let name = unique_name("races");
    let has_rival = Arc::new(AtomicBool::new(false));
    let lost_races = Arc::new(AtomicUsize::new(0));
    let agent = Relay::to(server, {
        let (name, has_rival, lost_races) = (name.clone(), has_rival.clone(), lost_races.clone());
        move |request| {
            if has_rival.load(Ordering::SeqCst) && request.body.contains("/.lock") && request.body.contains("cas\"") {
                lost_races.fetch_add(1, Ordering::SeqCst);
                rewrite_document(server, &name);
            }
            request.forward()
        }
    });
    let store = store(vec![agent.endpoint]).await;
    let grant_all = async || {
        let claims: Vec<_> = (0..PERMITS).map(|_| permit_claim(&name, PERMITS)).collect();
        for claim in &claims {
            assert!(matches!(store.request(claim).await.unwrap(), Attempt::Granted(_)));
        }
        claims
    };

    let claims = grant_all().await;
    has_rival.store(true, Ordering::SeqCst);
    let outcomes = try_join_all(claims.iter().map(|claim| store.release(claim, Duration::ZERO))).await?;
    has_rival.store(false, Ordering::SeqCst);
    assert!(outcomes.iter().all(|outcome| *outcome == ReleaseOutcome::Held), "{outcomes:?}");
    let lost_races = lost_races.load(Ordering::SeqCst);
    assert!((1..8).contains(&lost_races), "the releases waited for {lost_races} writes");

    // The document still lists the former holders, which must not take any room.
    let claims = grant_all().await;
    try_join_all(claims.iter().map(|claim| store.release(claim, Duration::ZERO))).await?;
    Ok(())
}

/// Changes the index of a semaphore's document, as another process's request or release would.
fn rewrite_document(server: &ConsulServer, name: &LockName) {
    let key = keys(server, name.as_str()).into_iter().find(|key| key.ends_with("/.lock")).unwrap();
    let (_, pairs) = server.http("GET", &format!("/v1/kv/{key}"), "").unwrap();
    let flags = &serde_json::from_str::<serde_json::Value>(&pairs).unwrap()[0]["Flags"];
    let (_, document) = server.http("GET", &format!("/v1/kv/{key}?raw"), "").unwrap();
    server.http("PUT", &format!("/v1/kv/{key}?flags={flags}"), &format!("{document} ")).unwrap();
}
