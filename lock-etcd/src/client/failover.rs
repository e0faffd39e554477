//! Failover of one call between members.

use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use lock_core::internal::ServerFailures;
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
    mut failure: Failure,
    in_flight: Option<AttemptFuture<'a, T>>,
    attempt: impl Fn(usize) -> AttemptFuture<'a, T>,
) -> Result<Answer<T>, Failure> {
    // The only member gets its whole timeout before it is tried again.
    let interval = if members == 1 { member_timeout } else { member_timeout / RETRY_INTERVAL_DIVISOR };
    let mut busy = vec![false; members];
    busy[first] = in_flight.is_some();
    let mut errors = vec![None; members];
    errors[first] = Some(failure.error.clone());
    let mut attempts: FuturesUnordered<_> = in_flight.into_iter().collect();
    let mut in_doubt = failure.error.may_have_taken_effect();
    let mut reached = failure.reached;
    let mut started = 1;
    let mut next = first + 1;
    let mut next_at = Instant::now();
    loop {
        // Until a member is reached, there is no election to wait for.
        let may_start = if reached { Instant::now() < deadline } else { started < members * TIMEOUTS_PER_MEMBER };
        let is_denied_by_all = errors.iter().all(|error| error.as_ref().is_some_and(is_denied));
        if !failure.fail_over || is_denied_by_all || (!may_start && attempts.is_empty()) {
            if failure.fail_over
                && let Some(error) = error_of_all(errors)
            {
                failure.error = error;
            }
            return Err(failure.in_doubt_if(in_doubt || !attempts.is_empty()));
        }
        if !may_start && reached {
            return Err(timed_out);
        }
        let idle = (next..next + members).map(|index| index % members).find(|index| !busy[*index]);
        let (member, result) = tokio::select! {
            Some(ended) = attempts.next(), if !attempts.is_empty() => ended,
            () = sleep_until(next_at), if may_start && idle.is_some() => {
                let index = idle.unwrap_or(first);
                busy[index] = true;
                attempts.push(attempt(index));
                started += 1;
                next = index + 1;
                next_at = Instant::now() + interval;
                continue;
            }
            () = sleep_until(deadline), if reached => continue,
        };
        failure = match result {
            Ok(value) => return Ok(Answer { value, in_doubt: in_doubt || !attempts.is_empty(), member }),
            Err(failure) => failure,
        };
        tracing::debug!(error = %failure.error, "trying the next etcd member");
        busy[member] = false;
        in_doubt |= failure.error.may_have_taken_effect();
        reached |= failure.reached;
        // A refused certificate often shows only as a broken connection, so a later attempt would hide the reason.
        if !errors[member].as_ref().is_some_and(is_denied) {
            errors[member] = Some(failure.error.clone());
        }
        let backoff = if started.is_multiple_of(members) { member_timeout / BACKOFF_DIVISOR } else { Duration::ZERO };
        next_at = next_at.min(Instant::now() + backoff);
    }
}

fn is_denied(error: &Error) -> bool {
    error.kind() == ErrorKind::Denied
}

fn error_of_all(errors: Vec<Option<Error>>) -> Option<Error> {
    let mut failures = ServerFailures::default();
    for error in errors.into_iter().flatten() {
        failures.add(error);
    }
    failures.into_error()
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
