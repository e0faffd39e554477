//! Helpers for tests on real servers, where any call may fail transiently.

use std::time::{Duration, Instant};

use lock_core::{Attempt, Claim, FencingToken, Finding, LockName, LockStore, Result, Severity, StoreUrl};

/// The time limit of a step, far longer than any successful step takes.
const MAX_DURATION: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Parses a lock name.
///
/// # Panics
///
/// If the name is invalid.
pub fn name(text: &str) -> LockName {
    LockName::new(text).unwrap_or_else(|error| panic!("{error}"))
}

/// Adds generous default timeouts to the URL, because any reply can be slow on a busy machine.
///
/// # Errors
///
/// If the store URL is invalid.
pub fn patient(url: &str) -> Result<StoreUrl> {
    let with_default = |url: StoreUrl, key| if url.value(key).is_some() { url } else { url.with_key(key, "30s") };
    Ok(["connect_timeout", "response_timeout"].into_iter().fold(url.parse()?, with_default))
}

/// Retries a request until the store answers, since the first call on a lost connection fails.
///
/// # Panics
///
/// If the error is permanent, or lasts too long.
pub async fn request(store: &dyn LockStore, claim: &Claim) -> Attempt {
    let started = Instant::now();
    loop {
        match store.request(claim).await {
            Ok(attempt) => return attempt,
            Err(error) => assert!(error.is_retryable() && started.elapsed() < MAX_DURATION, "{error:?}"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Requests a lock that must be free; returns its token.
///
/// # Panics
///
/// If it is held, or has no token.
pub async fn grant(store: &dyn LockStore, claim: &Claim) -> FencingToken {
    match request(store, claim).await {
        Attempt::Granted(lease) => lease.token.expect("a token"),
        Attempt::Held(by) => panic!("the lock should be free, but is held by {by:?}"),
    }
}

/// Requests until the lock is granted; returns its token.
///
/// # Panics
///
/// If it does not become free, or has no token.
pub async fn grant_eventually(store: &dyn LockStore, claim: &Claim) -> FencingToken {
    let started = Instant::now();
    loop {
        if let Attempt::Granted(lease) = request(store, claim).await {
            return lease.token.expect("a token");
        }
        assert!(started.elapsed() < MAX_DURATION, "\"{}\" did not become free within {MAX_DURATION:?}", claim.name());
        tokio::time::sleep(RETRY_INTERVAL / 10).await;
    }
}

/// The store's findings above [`Severity::Info`].
///
/// # Panics
///
/// If it cannot be diagnosed.
pub async fn warnings(store: &dyn LockStore) -> Vec<Finding> {
    let findings = store.diagnose().await.unwrap_or_else(|error| panic!("{error:?}"));
    findings.into_iter().filter(|finding| finding.severity > Severity::Info).collect()
}

/// The codes of these findings.
pub fn codes(findings: &[Finding]) -> Vec<&'static str> {
    findings.iter().map(|finding| finding.code).collect()
}
