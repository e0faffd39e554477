//! [`Login`]: short-lived credentials that are replaced in the background before they expire.

mod helper;
mod last_accepted;
mod reloading;
mod time_limit;

use std::fmt;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tokio::task::JoinSet;

pub use self::helper::CredentialHelper;
pub use self::last_accepted::LastAccepted;
pub use self::reloading::Reloading;
pub(crate) use self::time_limit::timeout_except_login;
use crate::support::input::likely_mistake::warn_of_credentials;
use crate::support::runtime;
use crate::types::{Error, ErrorKind, Result};

/// Renewal starts this long before the expiry, or halfway to it if that is later.
const RENEWAL_LEAD: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(1);

/// When credentials must be fetched again.
#[derive(Clone, Copy, Debug)]
pub enum Renewal {
    /// Before they expire at this time.
    Before(SystemTime),
    /// After the server has rejected them.
    OnRejection,
    /// Every few seconds, from a source that is cheap to query and does not reveal the expiry.
    Polled,
}

impl Renewal {
    /// The time until the next fetch, if one is planned.
    fn delay(self) -> Option<Duration> {
        match self {
            Renewal::Before(expiry) => {
                let left = expiry.duration_since(SystemTime::now()).ok()?;
                Some(left - RENEWAL_LEAD.min(left / 2))
            }
            Renewal::OnRejection => None,
            Renewal::Polled => Some(POLL_INTERVAL),
        }
    }

    fn has_expired(self) -> bool {
        matches!(self, Renewal::Before(expiry) if expiry <= SystemTime::now())
    }

    /// New credentials that seem expired show that this machine's clock is ahead, so they are used until the server
    /// rejects them.
    fn of_new_credentials(self) -> Renewal {
        if self.has_expired() { Renewal::OnRejection } else { self }
    }
}

/// Credentials that a background task keeps valid. A slow or failing source delays no request while the previous
/// credentials are valid.
pub struct Login<T> {
    state: watch::Sender<State<T>>,
    _renewal: JoinSet<()>,
}

struct State<T> {
    credentials: T,
    renewal: Renewal,
    /// The error of the last fetch.
    failure: Option<Error>,
    is_fetch_requested: bool,
}

impl<T: Clone + Send + Sync + 'static> Login<T> {
    /// Fetches the first credentials, outside the time limit of [`Connect`](crate::Connect).
    ///
    /// `fetch` runs on the background runtime, and must limit its own time. Its argument is true for the first call,
    /// which alone may prompt the user.
    ///
    /// # Errors
    ///
    /// The error of the first fetch.
    pub async fn start<F>(fetch: impl Fn(bool) -> F + Send + 'static) -> Result<Login<T>>
    where
        F: Future<Output = Result<(T, Renewal)>> + Send + 'static,
    {
        let background = runtime::background()?;
        let mut first = JoinSet::new();
        let mut task = JoinSet::new();
        first.spawn_on(fetch(true), &background);
        let fetched = time_limit::untimed(first.join_next()).await.and_then(Result::ok);
        let (credentials, renewal) =
            fetched.unwrap_or_else(|| Err(Error::refused(ErrorKind::Unavailable, "the login was interrupted")))?;
        let renewal = renewal.of_new_credentials();
        let state = watch::Sender::new(State { credentials, renewal, failure: None, is_fetch_requested: false });
        task.spawn_on(renew(state.clone(), fetch), &background);
        Ok(Login { state, _renewal: task })
    }

    /// Returns the current credentials. It waits for the source only if they have expired.
    ///
    /// # Errors
    ///
    /// The source's error, if they have expired and cannot be replaced.
    pub async fn credentials(&self) -> Result<T> {
        if self.state.borrow().renewal.has_expired() {
            self.refresh();
            // This cannot fail, because `self` has a sender.
            drop(self.state.subscribe().wait_for(|state| !state.is_fetch_requested).await);
        }
        let state = self.state.borrow();
        match &state.failure {
            Some(failure) if state.renewal.has_expired() => Err(failure.clone()),
            _ => Ok(state.credentials.clone()),
        }
    }

    /// Starts a fetch after the server has rejected the credentials. They stay in use until it succeeds, because the
    /// rejection may be the server's fault.
    pub fn refresh(&self) {
        self.state.send_modify(|state| state.is_fetch_requested = true);
    }
}

async fn renew<T, F>(state: watch::Sender<State<T>>, fetch: impl Fn(bool) -> F)
where
    F: Future<Output = Result<(T, Renewal)>>,
{
    let mut changes = state.subscribe();
    loop {
        let delay = state.borrow().renewal.delay().unwrap_or(Duration::MAX);
        let requested = async { drop(changes.wait_for(|state| state.is_fetch_requested).await) };
        let _ = tokio::join!(tokio::time::timeout(delay, requested), tokio::time::sleep(MIN_FETCH_INTERVAL));
        let fetched = fetch(false).await;
        if let Err(error) = &fetched {
            tracing::debug!(%error, "cannot renew the credentials");
            // A source that is only unreachable may recover before the credentials expire, and fails the calls if not.
            let has_warned = state.borrow().failure.as_ref().is_some_and(|failure| !failure.is_retryable());
            if !error.is_retryable() && !has_warned {
                warn_of_credentials(format_args!("cannot renew the credentials: {error}"));
            }
        }
        state.send_modify(|state| {
            state.is_fetch_requested = false;
            state.failure = fetched.as_ref().err().cloned();
            if let Ok((credentials, renewal)) = fetched {
                (state.credentials, state.renewal) = (credentials, renewal.of_new_credentials());
            }
        });
    }
}

impl<T> fmt::Debug for Login<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// A login whose credentials are the number of the fetch, and the number of fetches so far.
    async fn counting(outcome: fn(u32) -> Result<Renewal>) -> (Login<u32>, Arc<AtomicU32>) {
        let fetches = Arc::new(AtomicU32::new(0));
        let counter = fetches.clone();
        let fetch = move |_| {
            let number = counter.fetch_add(1, Ordering::SeqCst);
            std::future::ready(outcome(number).map(|renewal| (number, renewal)))
        };
        (Login::start(fetch).await.unwrap(), fetches)
    }

    async fn wait_for(login: &Login<u32>, condition: fn(&State<u32>) -> bool) {
        let mut changes = login.state.subscribe();
        tokio::time::timeout(Duration::from_secs(120), changes.wait_for(condition)).await.unwrap().unwrap();
    }

    fn in_seconds(seconds: u64) -> Renewal {
        Renewal::Before(SystemTime::now() + Duration::from_secs(seconds))
    }

    #[test]
    fn renewal_is_planned_before_the_expiry() {
        for (lifetime, delay) in [(3_600, 3_300), (400, 200)] {
            assert!((delay - 60..=delay).contains(&in_seconds(lifetime).delay().unwrap().as_secs()));
        }
    }

    #[tokio::test]
    async fn expiring_credentials_are_replaced_without_a_request() {
        let (login, _) = counting(|_| Ok(in_seconds(3))).await;
        wait_for(&login, |state| state.credentials > 0).await;
    }

    #[tokio::test]
    async fn failed_fetch_is_an_error_only_after_the_expiry() {
        let outcome = |number| if number == 0 { Ok(in_seconds(3_600)) } else { Err(Error::invalid_config("down")) };
        let (login, _) = counting(outcome).await;
        login.refresh();
        wait_for(&login, |state| state.failure.is_some()).await;
        assert_eq!(login.credentials().await.unwrap(), 0);
        login.state.send_modify(|state| state.renewal = Renewal::Before(SystemTime::UNIX_EPOCH));
        assert!(login.credentials().await.unwrap_err().to_string().contains("down"));
    }

    #[tokio::test]
    async fn credentials_that_arrive_expired_are_used_until_rejected() {
        let (login, fetches) = counting(|_| Ok(Renewal::Before(SystemTime::UNIX_EPOCH))).await;
        assert_eq!((login.credentials().await.unwrap(), fetches.load(Ordering::SeqCst)), (0, 1));
        login.refresh();
        wait_for(&login, |state| state.credentials == 1).await;
    }
}
