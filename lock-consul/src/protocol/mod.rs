//! [`Backend`]: the state of one handle, and the calls that every operation uses.

pub(crate) mod acquire;
pub(crate) mod claim;
pub(crate) mod hold;
pub(crate) mod publish;
pub(crate) mod races;
pub(crate) mod realm;
pub(crate) mod release;
pub(crate) mod renew;
pub(crate) mod runs;
pub(crate) mod session;

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use lock_core::kit::{Sessions, locked};
use lock_core::{Claim, Clock, Effect, Error, ErrorKind, FencingToken, HeldBy, HolderInfo, LossReason, Realm, Result};

use crate::admin::guarantees::Facts;
use crate::client::api::{NewSession, TxnError, TxnOutcome, refused};
use crate::client::batch::Batches;
use crate::client::keep_alive::KeepAlive;
use crate::client::session::{NODE, open_session};
use crate::client::watch::Watches;
use crate::client::{CallKind, Client};
use crate::config::{ConsulConfig, MAX_LOCK_DELAY};
use crate::error::without_quoted;
use crate::layout::keys::KeyLayout;
use crate::layout::kv::{KvOp, Pair};
use crate::layout::record::{HolderRecord, encode_claim, held_by, record_in};
use crate::layout::ttl::TtlRange;
use crate::protocol::claim::OwnSession;
use crate::protocol::realm::RealmMark;
use crate::protocol::session::SharedSession;

/// The state of one handle. The operations of the contract are methods in files of their own.
pub(crate) struct Backend {
    pub(crate) client: Arc<Client>,
    /// Transactions that take a key. They are repeated at another agent: a late copy fails because
    /// it was withdrawn, or because the claim's dedicated session has ended.
    takes: Batches,
    pub(crate) releases: Batches,
    pub(crate) watches: Arc<Watches>,
    pub(crate) keep_alive: Arc<KeepAlive>,
    pub(crate) layout: KeyLayout,
    pub(crate) clock: Clock,
    /// The TTLs that Consul accepts, and that are safe on the node of the sessions.
    pub(crate) ttl_range: TtlRange,
    lock_delay: Option<Duration>,
    pub(crate) durable: Option<bool>,
    /// The results of the probes when the store was opened.
    pub(crate) facts: Facts,
    /// False if each claim needs a dedicated session, because the token may not withdraw requests.
    pub(crate) shares_sessions: bool,
    pub(crate) sessions: Sessions<Backend>,
    /// The shared sessions, for closing.
    pub(crate) opened: Mutex<Vec<Weak<SharedSession>>>,
    /// How many more requests look for the key of `consul lock`.
    pub(crate) neighbour_checks: AtomicU32,
    /// The realm of the data. Only an operator begins another.
    realm_mark: Mutex<Arc<RealmMark>>,
    /// Set when the data turned out to be others: every later call is refused with it.
    refusal: OnceLock<Error>,
}

/// The reason why a transaction that was to take a key was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The session has ended.
    SessionGone,
    /// The lock-delay of a session that was ended lasts.
    Delayed,
    /// The keys are no longer as they were seen.
    Changed,
}

/// What a transaction that takes a key does, for the text of an error.
const ASKING: &str = "acquiring a lock";

/// Only a handle's first requests look for the key of `consul lock`, so that a busy process does not pay for it.
const NEIGHBOUR_CHECKS: u32 = 100;

impl Backend {
    pub(crate) fn new(
        config: &ConsulConfig,
        client: Client,
        clock: &Clock,
        realm_mark: RealmMark,
        ttl_range: TtlRange,
        facts: Facts,
        shares_sessions: bool,
    ) -> Backend {
        let client = Arc::new(client);
        // A session on an agent's node can end at any time, and then only the lock-delay keeps others out.
        let longest = if facts.leaving.holds() { ttl_range.longest } else { MAX_LOCK_DELAY };
        Backend {
            takes: Batches::new(&client, CallKind::Request, ASKING, true),
            releases: Batches::new(&client, CallKind::Release, "releasing", false),
            watches: Watches::new(&client),
            keep_alive: KeepAlive::new(&client),
            client,
            layout: KeyLayout::new(config.prefix.clone()),
            clock: clock.clone(),
            ttl_range: TtlRange { longest, ..ttl_range },
            lock_delay: config.lock_delay,
            durable: config.durable,
            facts,
            shares_sessions,
            sessions: Sessions::new(),
            opened: Mutex::default(),
            neighbour_checks: AtomicU32::new(NEIGHBOUR_CHECKS),
            realm_mark: Mutex::new(Arc::new(realm_mark)),
            refusal: OnceLock::new(),
        }
    }

    pub(crate) fn realm_mark(&self) -> Arc<RealmMark> {
        locked(&self.realm_mark).clone()
    }

    pub(crate) fn realm(&self) -> Realm {
        self.realm_mark().realm.clone()
    }

    /// Begins a new realm, in which this handle goes on.
    pub(crate) async fn begin_realm(&self) -> Result<Realm> {
        let mark = self.realm_mark().begin_realm(&self.client).await?;
        let realm = mark.realm.clone();
        *locked(&self.realm_mark) = Arc::new(mark);
        Ok(realm)
    }

    /// Runs a transaction that takes a key, if the realm is unchanged.
    pub(crate) async fn take(&self, ops: Vec<KvOp>) -> Result<Result<Vec<Pair>, Refusal>> {
        if let Some(refusal) = self.refusal.get() {
            return Err(refusal.clone());
        }
        let mark = self.realm_mark();
        let ops: Vec<_> = [mark.is_unchanged()].into_iter().chain(ops).collect();
        let errors = match self.takes.transact(&ops).await? {
            TxnOutcome::Applied(pairs) => return Ok(Ok(pairs)),
            TxnOutcome::Refused(errors) => errors,
        };
        if errors.iter().any(|error| error.op_index == 0) {
            return Err(self.refuse(&mark));
        }
        refusal(&errors).map(Err).ok_or_else(|| refused(ASKING, &errors))
    }

    /// Ends all sessions of this handle, and refuses every later request: the data are no longer
    /// those of its realm.
    pub(crate) fn refuse(&self, mark: &RealmMark) -> Error {
        let refusal = self.refusal.get_or_init(|| {
            let text = format!(
                "Consul no longer has the data of {}; all locks of this handle are lost; reconnect to the store",
                mark.realm
            );
            tracing::error!("{text}");
            Error::new(ErrorKind::Protocol, Effect::None, text)
        });
        self.sessions.end_all(LossReason::SessionEnded);
        refusal.clone()
    }

    /// The lock-delay that a session needs in order to keep others out for `time`, even if its agent leaves.
    pub(crate) fn needed_delay(&self, time: Duration) -> Duration {
        if self.facts.leaving.holds() { Duration::ZERO } else { time }
    }

    pub(crate) fn new_session(&self, name: String, ttl: Duration, delay: Duration) -> NewSession {
        let node = self.facts.leaving.holds().then_some(NODE);
        NewSession::new(name, node, ttl.max(self.ttl_range.shortest), delay.min(MAX_LOCK_DELAY))
    }

    /// Opens a session for leases of this TTL, and returns its id.
    pub(crate) async fn open_lease_session(&self, name: String, ttl: Duration) -> Result<String> {
        let delay = self.lock_delay.unwrap_or(ttl).max(self.needed_delay(ttl));
        open_session(&self.client, CallKind::Request, &self.new_session(name, ttl, delay)).await
    }

    /// Opens a session for this claim alone, whose name says who it is.
    pub(crate) async fn open_own_session(&self, claim: &Claim) -> Result<OwnSession> {
        let ttl = self.ttl_range.fit(claim.ttl());
        let name = String::from_utf8_lossy(&encode_claim(claim, "")).into_owned();
        Ok(OwnSession { id: self.open_lease_session(name, ttl).await?, ttl })
    }

    /// The holder of a key that a session has; `None` if that session has ended meanwhile.
    pub(crate) async fn holder_of(&self, pair: &Pair) -> Result<Option<HeldBy>> {
        if let Some(record) = record_in(pair) {
            return Ok(Some(held_by(record, &self.realm(), pair.create_index)));
        }
        // The value is the holder's own: its session says who it is, if it is one of ours.
        let session = self.client.session_info(CallKind::Request, &pair.session).await?;
        let record = session.as_ref().and_then(|session| HolderRecord::decode(session.name.as_bytes()));
        let has_value = record.is_some() || !pair.value.is_empty();
        let mut by = match record {
            Some(record) => held_by(record, &self.realm(), pair.create_index),
            None => foreign_holder(pair, session.map(|session| session.name), &self.realm()),
        };
        by.value = has_value.then(|| pair.value.clone());
        Ok(Some(by))
    }
}

/// The holder of a key that another program has locked.
fn foreign_holder(pair: &Pair, session: Option<String>, realm: &Realm) -> HeldBy {
    let session = match session.as_deref() {
        None => "ended or hidden by ACLs",
        Some("") => "without a name",
        Some(name) => name,
    };
    let mut by = HeldBy::default();
    by.info = Some(HolderInfo::new("", 0, &format!("another program, session {session} {}", pair.session)));
    // Its own lease is at this index or before it.
    by.token = Some(FencingToken::new(realm.clone(), pair.modify_index));
    by
}

pub(crate) fn refusal(errors: &[TxnError]) -> Option<Refusal> {
    let says = |sign: &str| errors.iter().any(|error| without_quoted(&error.what).contains(sign));
    let changed = ["exist", "index", "already held", "isn't held", "session"];
    match () {
        () if says("invalid session") => Some(Refusal::SessionGone),
        () if says("lock delay") => Some(Refusal::Delayed),
        () if changed.iter().any(|sign| says(sign)) => Some(Refusal::Changed),
        () => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_known_by_what_consul_says() {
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
