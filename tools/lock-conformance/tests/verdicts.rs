//! Which failures the suite repeats.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance, Faulty};
use lock_conformance::steps::name;
use lock_conformance::{Deployment, Factory, Failure, Outcome, Suite, Verdict, async_trait};
use lock_core::{BreakMode, Clock, LockStore, MemoryStore, Space};
use tokio::runtime::{Builder, Runtime};

const TTL: Duration = Duration::from_millis(100);

type Open = fn(attempt: u32, data: MemoryStore) -> Arc<dyn LockStore>;

/// Deploys a store that depends on the attempt. Attempt 0 is the suite's probe.
struct Attempts(Arc<AtomicU32>, Open, Duration);
struct Attempt(u32, MemoryStore, Open);

#[async_trait]
impl Factory for Attempts {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(Attempt(self.0.fetch_add(1, Ordering::SeqCst), MemoryStore::new(), self.1)))
    }

    fn ttl(&self) -> Duration {
        self.2
    }
}

#[async_trait]
impl Deployment for Attempt {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(self.2(self.0, self.1.clone()))
    }
}

/// Deploys stores whose guards lose their locks when the sessions should end. Only the first attempt `elects`.
struct Unaware {
    deployments: AtomicU32,
    elects: bool,
}

struct UnawareAttempt {
    data: MemoryStore,
    term: AtomicU64,
    elects: bool,
}

#[async_trait]
impl Factory for Unaware {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        let attempt = self.deployments.fetch_add(1, Ordering::SeqCst);
        let data = MemoryStore::with_sessions(Clock::system());
        Ok(Arc::new(UnawareAttempt { data, term: AtomicU64::new(1), elects: self.elects && attempt == 1 }))
    }

    fn ttl(&self) -> Duration {
        TTL
    }

    fn ends_sessions(&self) -> bool {
        true
    }

    fn runtime(&self) -> io::Result<Runtime> {
        Builder::new_current_thread().enable_all().start_paused(true).build()
    }
}

#[async_trait]
impl Deployment for UnawareAttempt {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(self.data.clone()))
    }

    async fn end_sessions(&self) -> Result<(), Failure> {
        self.term.fetch_add(u64::from(self.elects), Ordering::SeqCst);
        let first = name("job/0");
        for holder in self.data.inspect(&first, Space::Locks).await? {
            self.data.break_lock(&first, &holder, BreakMode::Now).await?;
        }
        Ok(())
    }

    async fn election_term(&self) -> Result<Option<u64>, Failure> {
        Ok(Some(self.term.load(Ordering::SeqCst)))
    }
}

/// Returns the case's outcome and the number of its attempts.
fn run(case: &str, open: Open) -> (Outcome, u32) {
    run_with_ttl(case, TTL, open)
}

fn run_with_ttl(case: &str, ttl: Duration, open: Open) -> (Outcome, u32) {
    let deployments = Arc::new(AtomicU32::new(0));
    let report = Suite::new(Attempts(deployments.clone(), open, ttl)).only(case).run().expect("a deployment");
    (report.outcomes()[0].clone(), deployments.load(Ordering::SeqCst) - 1)
}

fn disturbed(data: MemoryStore, call: Call, disturbance: Disturbance) -> Arc<dyn LockStore> {
    let faulty = Faulty::new(Arc::new(data));
    faulty.always(call, disturbance);
    faulty
}

fn has_failed_with(outcome: &Outcome, text: &str) -> bool {
    matches!(&outcome.verdict, Verdict::Failed(why) if why.contains(text))
}

#[test]
fn two_holders_fail_without_a_second_attempt() {
    let (outcome, attempts) = run("exclusion::a_held_lock_is_refused_on_every_handle", |attempt, data| {
        disturbed(if attempt == 1 { MemoryStore::new() } else { data }, Call::Request, Disturbance::Delay(TTL))
    });
    assert!(has_failed_with(&outcome, "granted to a second holder") && outcome.inconclusive.is_empty(), "{outcome:?}");
    assert_eq!(attempts, 1);
}

#[test]
fn expired_lease_is_reported_and_the_case_repeated() {
    let (outcome, attempts) = run("inspection::of_an_ended_lease_shows_nobody", |attempt, data| match attempt {
        1 => disturbed(data, Call::Request, Disturbance::DelayReply(TTL * 2)),
        _ => Arc::new(data),
    });
    assert_eq!(outcome.verdict, Verdict::Passed);
    assert!(outcome.inconclusive[0].contains("the lease had expired"), "{outcome:?}");
    assert_eq!(outcome.inconclusive.len() + 1, attempts as usize);
}

#[test]
fn case_that_never_concludes_fails() {
    let (outcome, attempts) = run("inspection::of_an_ended_lease_shows_nobody", |attempt, data| {
        disturbed(data, Call::Request, Disturbance::DelayReply(TTL * (1 << attempt)))
    });
    assert!(has_failed_with(&outcome, "no conclusion in 4 attempts"), "{outcome:?}");
    assert_eq!((outcome.inconclusive.len(), attempts), (4, 4));
}

/// Only overload excuses a missing answer, also where the case expects an error.
#[test]
fn missing_answer_instead_of_a_refusal_is_judged_by_the_overload() {
    let case = "renewal::of_a_broken_guard_says_that_it_is_lost_and_does_not_take_it_back";
    let (outcome, _) = run_with_ttl(case, TTL * 100, |_, data| disturbed(data, Call::Renew, Disturbance::Fail));
    assert!(has_failed_with(&outcome, "expected Lost"), "{outcome:?}");
    let was_judged = has_failed_with(&outcome, "the longest overload") || has_failed_with(&outcome, "no conclusion");
    assert!(was_judged, "{outcome:?}");
}

/// A longer TTL would hide the delay.
#[test]
fn delayed_renewals_fail() {
    let (outcome, _) =
        run("renewal::keeps_a_guard_beyond_its_ttl", |_, data| disturbed(data, Call::Renew, Disturbance::Delay(TTL)));
    assert!(matches!(outcome.verdict, Verdict::Failed(_)), "{outcome:?}");
}

/// The failed conversion drops its guard, which must not hide that a renewal was late.
#[test]
fn expiry_during_a_conversion_is_judged_as_a_late_renewal() {
    for to in ["reader", "writer"] {
        let case = format!("conversion::to_a_{to}_whose_reply_never_came_is_renewed");
        let (outcome, _) =
            run_with_ttl(&case, TTL * 5, |_, data| disturbed(data, Call::Renew, Disturbance::Delay(TTL * 5)));
        let is_late = has_failed_with(&outcome, "the longest overload") || has_failed_with(&outcome, "no conclusion");
        assert!(is_late, "{outcome:?}");
    }
}

#[test]
fn unnoticed_end_of_a_session_is_inconclusive_only_after_an_election() {
    for elects in [false, true] {
        let suite = Suite::new(Unaware { deployments: AtomicU32::new(0), elects });
        let report = suite.only("loss::comes_to_all_guards_when_the_sessions_end").run().expect("a deployment");
        let outcome = &report.outcomes()[0];
        assert!(has_failed_with(outcome, "unexpected loss reason"), "{outcome:?}");
        assert_eq!(outcome.inconclusive.len(), usize::from(elects), "{outcome:?}");
    }
}
