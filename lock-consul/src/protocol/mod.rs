//! The steps of the locking protocol, and the state that they share.

pub(crate) mod acquire;
mod claim;
pub(crate) mod editor;
pub(crate) mod hold;
pub(crate) mod holders;
mod nudge;
mod offer;
pub(crate) mod publish;
mod queue;
pub(crate) mod realm;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod runs;
mod session;
pub(crate) mod unused;
pub(crate) mod wait;

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use lock_core::kit::{Sessions, locked};
use lock_core::{Clock, Effect, Error, ErrorKind, FencingToken, LossReason, Realm, Result};
use tokio::sync::Semaphore;

use self::realm::RealmMark;
use self::session::SharedSession;
use crate::client::{Batches, CallKind, Client, NODE, NewSession};
use crate::config::MAX_LOCK_DELAY;
use crate::error::{refused, without_quoted};
use crate::layout::keys::Keys;
use crate::layout::kv::{KvOp, Pair, TxnError};
use crate::layout::ttl::TtlRange;

const ACQUIRING: &str = "acquiring a lock";
/// Only a handle's first requests check for the key of `consul lock`, to spare a busy process the cost.
const NEIGHBOUR_CHECKS: u32 = 100;

/// The state of one handle.
pub(crate) struct Context {
    pub(crate) client: Arc<Client>,
    pub(crate) keys: Keys,
    /// The TTLs that Consul accepts and that are safe on the sessions' node.
    pub(crate) ttl_range: TtlRange,
    pub(crate) sessions: Sessions<Context>,
    /// The shared sessions, for closing.
    opened: Mutex<Vec<Weak<SharedSession>>>,
    /// Limits the waiters that watch a ticket, so that blocking queries are left for those that watch a lock.
    followers: Semaphore,
    clock: Clock,
    /// These are repeatable: a late copy fails because it was withdrawn, or its dedicated session has ended.
    takes: Batches,
    /// Reads of keys that have just been granted.
    confirmations: Batches,
    releases: Batches,
    /// Sessions belong to [`NODE`], and outlive their agent.
    has_node: bool,
    /// False if each claim needs a dedicated session, because the token may not withdraw requests.
    pub(crate) shares_sessions: bool,
    neighbour_checks: AtomicU32,
    mark: Mutex<Arc<RealmMark>>,
    /// Set once the realm turns out to have changed.
    realm_error: OnceLock<Error>,
}

/// Consul's answer to a conditional transaction.
#[derive(Clone)]
enum Outcome<T> {
    Applied(T),
    Refused(Refusal),
}

/// Why a conditional transaction was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    SessionGone,
    /// The lock-delay of an ended session is still running.
    Delayed,
    /// The keys have changed since they were read.
    Changed,
}

impl Context {
    pub(crate) fn new(
        client: Arc<Client>,
        clock: &Clock,
        mark: RealmMark,
        ttl_range: TtlRange,
        has_node: bool,
        shares_sessions: bool,
    ) -> Context {
        Context {
            keys: Keys::new(&client.config.prefix),
            // A session on an agent's node can end at any time, and then only the lock-delay keeps others out.
            ttl_range: if has_node { ttl_range } else { TtlRange { longest: MAX_LOCK_DELAY, ..ttl_range } },
            sessions: Sessions::new(),
            opened: Mutex::default(),
            followers: Semaphore::new(queue::MAX_FOLLOWERS),
            clock: clock.clone(),
            takes: Batches::new(client.clone(), CallKind::Request, ACQUIRING, true),
            confirmations: Batches::new(client.clone(), CallKind::Request, "confirming a grant", true),
            releases: Batches::new(client.clone(), CallKind::Release, "releasing", false),
            has_node,
            shares_sessions,
            neighbour_checks: AtomicU32::new(NEIGHBOUR_CHECKS),
            mark: Mutex::new(Arc::new(mark)),
            realm_error: OnceLock::new(),
            client,
        }
    }

    fn mark(&self) -> Arc<RealmMark> {
        locked(&self.mark).clone()
    }

    pub(crate) fn realm(&self) -> Realm {
        self.mark().realm.clone()
    }

    pub(crate) fn token(&self, index: u64) -> Option<FencingToken> {
        Some(FencingToken::new(self.realm(), index))
    }

    /// Starts a new realm, in which this handle continues.
    pub(crate) async fn new_realm(&self) -> Result<Realm> {
        let mark = Arc::new(self.mark().replace(&self.client).await?);
        *locked(&self.mark) = mark.clone();
        Ok(mark.realm.clone())
    }

    /// Fails if the realm is known to have changed.
    fn check_realm(&self) -> Result<()> {
        match self.realm_error.get() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Runs a transaction that takes a key, if the realm is unchanged.
    async fn take(&self, mut ops: Vec<KvOp>) -> Result<Outcome<Vec<Pair>>> {
        self.check_realm()?;
        let mark = self.mark();
        ops.insert(0, mark.is_unchanged());
        match self.takes.transact(&ops).await? {
            Ok(pairs) => Ok(Outcome::Applied(pairs)),
            Err(errors) => self.explain(&mark, ACQUIRING, &errors).map(Outcome::Refused),
        }
    }

    /// Interprets the errors of a transaction whose first operation checks the realm.
    fn explain(&self, mark: &RealmMark, action: &str, errors: &[TxnError]) -> Result<Refusal> {
        if errors.iter().any(|error| error.op_index == 0) {
            return Err(self.lose_realm(mark));
        }
        refusal(errors).ok_or_else(|| refused(action, errors))
    }

    /// Ends all sessions of this handle, and refuses every later request.
    fn lose_realm(&self, mark: &RealmMark) -> Error {
        let error = self.realm_error.get_or_init(|| {
            let text = format!(
                "Consul no longer has the data of {}; all locks of this handle are lost; reconnect to the store",
                mark.realm
            );
            tracing::error!("{text}");
            Error::new(ErrorKind::Protocol, Effect::None, text)
        });
        self.sessions.end_all(LossReason::SessionEnded);
        error.clone()
    }

    /// The lock-delay that a session needs in order to keep others out for `time`, even if its agent leaves.
    pub(crate) fn needed_delay(&self, time: Duration) -> Duration {
        if self.has_node { Duration::ZERO } else { time }
    }

    fn new_session(&self, name: String, ttl: Duration, delay: Duration) -> NewSession {
        NewSession::new(
            name,
            self.has_node.then_some(NODE),
            ttl.max(self.ttl_range.shortest),
            delay.min(MAX_LOCK_DELAY),
        )
    }

    /// Opens a session for leases with this TTL, and returns its ID.
    async fn open_lease_session(&self, name: String, ttl: Duration) -> Result<String> {
        let delay = self.client.config.lock_delay.unwrap_or(ttl).max(self.needed_delay(ttl));
        self.client.open_session(CallKind::Request, &self.new_session(name, ttl, delay)).await
    }

    /// Deletes a key if it was last changed at this index.
    async fn delete(&self, key: &str, index: u64) -> Result<bool> {
        Ok(self.releases.transact(&[KvOp::check_index(key, index), KvOp::delete(key)]).await?.is_ok())
    }
}

fn refusal(errors: &[TxnError]) -> Option<Refusal> {
    let mentions = |pattern: &str| errors.iter().any(|error| without_quoted(&error.what).contains(pattern));
    let changed = ["exist", "index", "already held", "isn't held", "session"];
    match () {
        () if mentions("invalid session") => Some(Refusal::SessionGone),
        () if mentions("lock delay") => Some(Refusal::Delayed),
        () if changed.iter().any(|pattern| mentions(pattern)) => Some(Refusal::Changed),
        () => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_classified_by_error_text() {
        for (what, expected) in [
            (r#"invalid session "5ca1ab1e""#, Some(Refusal::SessionGone)),
            (r#"failed to lock key "a" due to lock delay"#, Some(Refusal::Delayed)),
            (r#"key "a" exists"#, Some(Refusal::Changed)),
            (r#"failed to lock key "a", lock is already held"#, Some(Refusal::Changed)),
            (r#"failed index check for key "a", current modify index 7 != 5"#, Some(Refusal::Changed)),
            (r#"failed to check index, key "a" doesn't exist"#, Some(Refusal::Changed)),
            (r#"failed to set key "a", index is stale"#, Some(Refusal::Changed)),
            (r#"key "invalid session \" due to lock delay" exists"#, Some(Refusal::Changed)),
            ("unknown KV verb", None),
        ] {
            let errors = [TxnError { op_index: 1, what: what.to_owned() }];
            assert_eq!(refusal(&errors), expected, "{what}");
        }
    }
}
