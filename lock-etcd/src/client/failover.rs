//! Failover of one call between members.

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use lock_core::kit::ServerFailures;
use lock_core::{Error, ErrorKind};
use tokio::time::{Instant, sleep_until};

use crate::error::Failure;

/// The timeout of a call, in member timeouts per member. An election takes up to two election timeouts, during which no
/// member responds.
pub(super) const TIMEOUTS_PER_MEMBER: usize = 2;

/// The next member is tried after this fraction of the timeout.
pub(super) const RETRY_INTERVAL_DIVISOR: u32 = 4;

/// Backoff after every member has failed, as a fraction of the timeout.
const BACKOFF_DIVISOR: u32 = 16;

/// One attempt of a call. It returns the member's index with the result.
pub(super) type AttemptFuture<'a, T> = BoxFuture<'a, (usize, Result<T, Failure>)>;

/// The reply to a call.
pub(crate) struct Answer<T> {
    pub(crate) value: T,
    /// Another attempt of this call got no reply, so it may have been applied, or may still be.
    pub(crate) in_doubt: bool,
    /// The index of the member that replied.
    pub(crate) member: usize,
}

/// The limits of one call.
pub(super) struct Limits {
    pub(super) members: usize,
    pub(super) member_timeout: Duration,
    pub(super) deadline: Instant,
    /// The failure to report at the deadline.
    pub(super) timed_out: Failure,
}

/// Continues a call that failed at the member `first`, or is still in flight there.
///
/// The other members are tried at short intervals while earlier attempts may still succeed: during an election, a
/// member may forward the call to the dead leader, where it is lost. A member is not tried again while it still has
/// the call, since a duplicate would only slow it down.
pub(super) async fn fail_over<'a, T>(
    Limits { members, member_timeout, deadline, timed_out }: Limits,
    first: usize,
    failure: Failure,
    in_flight: Option<AttemptFuture<'a, T>>,
    attempt: impl Fn(usize) -> AttemptFuture<'a, T>,
) -> Result<Answer<T>, Failure> {
    // The only member gets its whole timeout before it is tried again.
    let interval = if members == 1 { member_timeout } else { member_timeout / RETRY_INTERVAL_DIVISOR };
    let mut progress = Progress::new(members, first, failure, in_flight.is_some());
    let mut attempts: FuturesUnordered<_> = in_flight.into_iter().collect();
    let mut next_at = Instant::now();
    loop {
        let next_member = match progress.next_step(deadline) {
            Step::Try(member) => Some(member),
            Step::Wait => None,
            Step::Fail => return Err(progress.into_failure()),
            Step::TimeOut => return Err(timed_out),
        };
        let (member, result) = tokio::select! {
            Some(ended) = attempts.next(), if !attempts.is_empty() => ended,
            () = sleep_until(next_at), if next_member.is_some() => {
                let member = next_member.expect("BUG: this branch is disabled without a member");
                progress.start(member);
                attempts.push(attempt(member));
                next_at = Instant::now() + interval;
                continue;
            }
            () = sleep_until(deadline), if progress.has_reached_any => continue,
        };
        progress.members[member].is_busy = false;
        let failure = match result {
            Ok(value) => return Ok(Answer { value, in_doubt: progress.is_in_doubt(), member }),
            Err(failure) => failure,
        };
        tracing::debug!(error = %failure.error, "trying the next etcd member");
        progress.record_failure(member, failure);
        let has_ended_round = progress.started.is_multiple_of(members);
        let backoff = if has_ended_round { member_timeout / BACKOFF_DIVISOR } else { Duration::ZERO };
        next_at = next_at.min(Instant::now() + backoff);
    }
}

/// What a call does next.
enum Step {
    /// Start an attempt at this member when the next one is due.
    Try(usize),
    /// Wait for the attempts in flight.
    Wait,
    /// Report the members' errors.
    Fail,
    /// The deadline has passed with an attempt in flight.
    TimeOut,
}

/// The attempts of one call so far.
struct Progress {
    members: Vec<MemberProgress>,
    /// The number of attempts.
    started: usize,
    /// The member of the newest attempt.
    last_tried: usize,
    last_failure: Failure,
    has_reached_any: bool,
    /// An attempt that failed may have been applied.
    may_have_taken_effect: bool,
}

#[derive(Clone, Default)]
struct MemberProgress {
    /// An attempt is in flight. A member has one at most.
    is_busy: bool,
    /// Its first denial, or else its latest error.
    error: Option<Error>,
}

impl MemberProgress {
    fn has_denied(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.kind() == ErrorKind::Denied)
    }
}

impl Progress {
    fn new(count: usize, first: usize, failure: Failure, is_in_flight: bool) -> Progress {
        let mut members = vec![MemberProgress::default(); count];
        members[first] = MemberProgress { is_busy: is_in_flight, error: Some(failure.error.clone()) };
        Progress {
            members,
            started: 1,
            last_tried: first,
            has_reached_any: failure.reached,
            may_have_taken_effect: failure.error.may_have_taken_effect(),
            last_failure: failure,
        }
    }

    fn next_step(&self, deadline: Instant) -> Step {
        let count = self.members.len();
        let may_start = if self.has_reached_any {
            Instant::now() < deadline
        } else {
            // Until a member is reached, there is no election to wait for.
            self.started < count * TIMEOUTS_PER_MEMBER
        };
        if !self.last_failure.fail_over || self.members.iter().all(MemberProgress::has_denied) {
            return Step::Fail;
        }
        if may_start {
            let mut in_turn = (1..=count).map(|offset| (self.last_tried + offset) % count);
            return in_turn.find(|member| !self.members[*member].is_busy).map_or(Step::Wait, Step::Try);
        }
        if !self.is_any_busy() {
            return Step::Fail;
        }
        if self.has_reached_any { Step::TimeOut } else { Step::Wait }
    }

    fn start(&mut self, member: usize) {
        self.members[member].is_busy = true;
        self.started += 1;
        self.last_tried = member;
    }

    fn record_failure(&mut self, member: usize, failure: Failure) {
        self.may_have_taken_effect |= failure.error.may_have_taken_effect();
        self.has_reached_any |= failure.reached;
        // A refused certificate often shows only as a broken connection, so a later attempt would hide the reason.
        if !self.members[member].has_denied() {
            self.members[member].error = Some(failure.error.clone());
        }
        self.last_failure = failure;
    }

    fn is_any_busy(&self) -> bool {
        self.members.iter().any(|member| member.is_busy)
    }

    /// True if an attempt without a reply may have been applied, or may still be.
    fn is_in_doubt(&self) -> bool {
        self.may_have_taken_effect || self.is_any_busy()
    }

    /// The failure of the whole call: one that no member can avoid, or else the errors of all members.
    fn into_failure(self) -> Failure {
        let in_doubt = self.is_in_doubt();
        let mut failure = self.last_failure;
        if failure.fail_over {
            let mut failures = ServerFailures::default();
            for error in self.members.into_iter().filter_map(|member| member.error) {
                failures.add(error);
            }
            failure.error = failures.into_error().unwrap_or(failure.error);
        }
        failure.in_doubt_if(in_doubt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{classify, no_answer};

    const BROKEN: &str = "connection closed";
    const REFUSED: &str = "received fatal alert: BadCertificate";

    /// Makes a call to two members whose attempts fail with these messages. Any further attempt succeeds.
    async fn call(failures: &[&str]) -> Result<(), ErrorKind> {
        let failed = |text: &&str| classify("asking", "m", &etcd_client::Error::Internal((*text).to_owned()));
        let member_timeout = Duration::from_secs(1);
        let call_timeout = Duration::from_secs(600);
        let deadline = Instant::now() + call_timeout;
        let limits = Limits { members: 2, member_timeout, deadline, timed_out: no_answer("asking", "m", call_timeout) };
        let later = std::cell::RefCell::new(failures[1..].iter().map(failed));
        let attempt = |index| {
            let result = later.borrow_mut().next().map_or(Ok(()), Err);
            Box::pin(async move { (index, result) }) as AttemptFuture<'_, ()>
        };
        let reply = fail_over(limits, 0, failed(&failures[0]), None, attempt).await;
        reply.map(drop).map_err(|failed| failed.error.kind())
    }

    #[tokio::test(start_paused = true)]
    async fn call_is_denied_once_every_member_refused_the_certificate() {
        assert_eq!(call(&[REFUSED, BROKEN, BROKEN, REFUSED]).await, Err(ErrorKind::Denied));
    }

    #[tokio::test(start_paused = true)]
    async fn certificate_refused_by_one_member_does_not_fail_the_call() {
        assert_eq!(call(&[REFUSED, BROKEN, REFUSED]).await, Ok(()));
    }
}
