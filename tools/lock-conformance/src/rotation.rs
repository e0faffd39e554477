//! [`survive_rotation`]: a password changes while locks are held.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use lock_core::{Credentials, CredentialsProvider, Error, ErrorKind, Registry};

/// Time after which the test gives up.
const MAX_DURATION: Duration = Duration::from_secs(60);

/// A store login whose password is about to change.
#[derive(Clone, Copy, Debug)]
pub struct Rotation<'a> {
    /// The store's URL, without a login.
    pub url: &'a str,
    /// The user; none for a store that has only tokens.
    pub user: Option<&'a str>,
    /// The initial password.
    pub first: &'a str,
    /// The password after the change.
    pub second: &'a str,
    /// TTL of the locks.
    pub ttl: Duration,
}

/// Holds a lock while `change` sets a new password on the server. `change` must also close the user's connections if
/// the server does not. Checks that new connections use the new password, that the lock is not lost, and that the old
/// password is refused without appearing in any message.
///
/// # Panics
///
/// If a check fails.
pub async fn survive_rotation(registry: &Registry, rotation: Rotation<'_>, change: impl FnOnce()) {
    let Rotation { url, user, first, second, ttl } = rotation;
    let password = Arc::new(Mutex::new(first.to_owned()));
    let provider = CredentialsProvider::new({
        let (user, password) = (user.map(str::to_owned), password.clone());
        move || {
            let password = password.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let credentials = match &user {
                Some(user) => Credentials::new(user, password),
                None => Credentials::from_password(password),
            };
            async move { Ok::<_, Error>(credentials) }
        }
    });
    let connect = || registry.connect(url).credentials(provider.clone()).ttl(ttl);
    let locks = connect().await.expect("the first password is right");
    let held = locks.lock("held").acquire().await.expect("a free lock");
    change();
    let refused = connect().await.expect_err("the old password is refused");
    assert_eq!(refused.kind(), ErrorKind::Denied, "{refused}");
    assert!(!format!("{refused} {refused:?} {locks:?}").contains(first), "{refused:?} {locks:?}");
    second.clone_into(&mut password.lock().unwrap_or_else(PoisonError::into_inner));
    let started = Instant::now();
    // The first call over a connection that has ended may fail.
    while let Err(error) = held.renew().await {
        assert!(error.is_retryable() || error.kind() == ErrorKind::Denied, "{error:?}");
        assert!(started.elapsed() < MAX_DURATION, "no renewal after the change: {error}");
    }
    let others = connect().await.expect("the second password is right");
    let waiter = tokio::spawn(others.lock("held").acquire());
    held.release().await.expect("the lock is still held");
    let next = waiter.await.expect("a waiter").expect("the waiter acquires the lock");
    next.release().await.expect("the lock is still held");
}
