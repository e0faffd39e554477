//! The operations of operators: inspecting, listing and breaking locks.

use std::collections::BTreeMap;
use std::time::Duration;

use lock_core::{BreakMode, Error, ErrorKind, Eviction, FencingToken, HeldBy, LockName, Result, Space};

use crate::client::CallKind;
use crate::client::api::SessionInfo;
use crate::client::session::REMEDY;
use crate::layout::kv::{LOCK_FLAGS, MAX_TXN_OPS, Pair, SEMAPHORE_FLAGS};
use crate::layout::record::{HolderRecord, hold_in};
use crate::layout::semaphore::Semaphore;
use crate::layout::ttl::parse_go_duration;
use crate::protocol::Backend;
use crate::protocol::acquire::not_a_lock;

/// Maximum number of looks at a holder that is to be evicted.
const MAX_LOOKS: usize = 8;
/// Time for which a revoked name stays blocked if its holder's session has no TTL.
const DEFAULT_BLOCK: Duration = Duration::from_secs(15);

/// The keys of a holder.
enum Place {
    Lock(Pair),
    Permit(Semaphore, Pair),
}

impl Backend {
    pub(crate) async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        match space {
            Space::Locks => {
                let pair = self.read_lock(&self.layout.lock_key(name)).await?;
                self.lock_holders(&pair).await
            }
            Space::Permits => self.permit_holders(&self.read_semaphore(name).await?).await,
        }
    }

    /// The holder of a lock with this key.
    pub(crate) async fn lock_holders(&self, pair: &Pair) -> Result<Vec<HeldBy>> {
        match pair.is_held() && pair.flags != SEMAPHORE_FLAGS {
            true => Ok(self.holder_of(pair).await?.into_iter().collect()),
            false => Ok(Vec::new()),
        }
    }

    async fn permit_holders(&self, semaphore: &Semaphore) -> Result<Vec<HeldBy>> {
        let mut holders = Vec::new();
        for pair in semaphore.live() {
            holders.extend(self.permit_holder(semaphore, pair).await?);
        }
        Ok(holders)
    }

    pub(crate) async fn list(
        &self,
        space: Space,
        after: Option<&LockName>,
        limit: usize,
    ) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let mut held = Vec::new();
        if limit == 0 {
            return Ok(held);
        }
        // Consul's order is that of the encoded names.
        let keys = self.client.list_keys(self.layout.prefix()).await?;
        let name_of = |key: &String| match space {
            Space::Locks => self.layout.name_of_lock(key),
            Space::Permits => self.layout.name_of_semaphore(key),
        };
        let names: BTreeMap<_, _> = keys.into_iter().filter_map(|key| Some((name_of(&key)?, key))).collect();
        let names: Vec<_> = names.into_iter().filter(|(name, _)| after.is_none_or(|after| name > after)).collect();
        for page in names.chunks(MAX_TXN_OPS) {
            let keys: Vec<_> = page.iter().map(|(_, key)| key.clone()).collect();
            let pairs = self.client.read(CallKind::Request, &keys).await?;
            for ((name, _), pair) in page.iter().zip(pairs) {
                let holders = match space {
                    Space::Locks => self.lock_holders(&self.without_ended_hold(pair).await?).await?,
                    Space::Permits if pair.flags != SEMAPHORE_FLAGS => Vec::new(),
                    Space::Permits => {
                        let (client, layout) = (&self.client, &self.layout);
                        let semaphore = Semaphore::of(client, layout, CallKind::Request, name, pair).await?;
                        self.permit_holders(&self.without_ended_holds(name, semaphore).await?).await?
                    }
                };
                if !holders.is_empty() {
                    held.push((name.clone(), holders));
                }
                if held.len() == limit {
                    return Ok(held);
                }
            }
        }
        Ok(held)
    }

    /// Evicts the holder that was `seen`.
    pub(crate) async fn evict(&self, name: &LockName, seen: &HeldBy, mode: BreakMode) -> Result<Option<Eviction>> {
        for _ in 0..MAX_LOOKS {
            let Some((by, place)) = self.find(name, seen).await? else { return Ok(None) };
            let (Place::Lock(pair) | Place::Permit(_, pair)) = &place;
            if ![LOCK_FLAGS, SEMAPHORE_FLAGS].contains(&pair.flags) {
                return Err(not_a_lock(&pair.key));
            }
            let session = self.client.session_info(CallKind::Request, &pair.session).await?;
            let time = match (mode, &session) {
                (BreakMode::Now, _) => Duration::ZERO,
                (BreakMode::Revoke, Some(session)) => self.block_time(name, session)?,
                // A hold has no holder that could still be running.
                (BreakMode::Revoke, None) if hold_in(pair).is_some() => DEFAULT_BLOCK,
                (BreakMode::Revoke, None) => {
                    self.check_session_ended(name, pair).await?;
                    continue;
                }
            };
            let blocker = self.open_blocker(time, None).await?;
            let index = match &place {
                Place::Lock(pair) => self.block_lock(pair, &blocker).await,
                Place::Permit(semaphore, pair) => self.replace_permit(name, semaphore, pair, Some(&blocker)).await,
            };
            // After a lost reply it may have the place of the holder.
            if matches!(index, Ok(None)) || (index.is_ok() && mode == BreakMode::Now) {
                // Its key goes with it, and there is no lock-delay.
                self.client.destroy_session(&blocker.id).await;
            }
            // Without an index the keys were changed, maybe only by the holder's new value.
            if let Some(index) = index? {
                // A dedicated session has just lost its only key.
                if session.is_some_and(|session| HolderRecord::decode(session.name.as_bytes()).is_some()) {
                    self.client.destroy_session(&pair.session).await;
                }
                // Consul ends a session after one to two TTLs.
                let free_in = match mode {
                    BreakMode::Now => Duration::ZERO,
                    BreakMode::Revoke => blocker.ttl * 2 + self.needed_delay(blocker.ttl),
                };
                return Ok(Some(Eviction::new(by, Some(FencingToken::new(self.realm(), index)), free_in)));
            }
        }
        let text = format!("breaking \"{name}\" failed: the lock keeps changing; try again");
        Err(Error::refused(ErrorKind::Unavailable, text))
    }

    /// The holder that was `seen`, and its keys; `None` if it no longer has the name.
    async fn find(&self, name: &LockName, seen: &HeldBy) -> Result<Option<(HeldBy, Place)>> {
        let is_seen = |by: &HeldBy| by.holder == seen.holder && (seen.holder.is_some() || by.token == seen.token);
        if seen.share.space() == Space::Locks {
            let pair = self.client.read_key(CallKind::Request, &self.layout.lock_key(name)).await?;
            let by = self.lock_holders(&pair).await?.into_iter().find(|by| is_seen(by));
            return Ok(by.map(|by| (by, Place::Lock(pair))));
        }
        let semaphore = Semaphore::read(&self.client, &self.layout, CallKind::Request, name).await?;
        let live: Vec<_> = semaphore.live().cloned().collect();
        for pair in live {
            if let Some(by) = self.permit_holder(&semaphore, &pair).await?.filter(|by| is_seen(by)) {
                return Ok(Some((by, Place::Permit(semaphore, pair))));
            }
        }
        Ok(None)
    }

    /// How long a lease on this session can stay valid without a renewal.
    fn block_time(&self, name: &LockName, session: &SessionInfo) -> Result<Duration> {
        let ttl = parse_go_duration(&session.ttl).filter(|ttl| !ttl.is_zero()).unwrap_or(DEFAULT_BLOCK);
        if ttl <= self.ttl_range.longest {
            return Ok(ttl);
        }
        Err(Error::invalid_config(format!(
            "cannot keep \"{name}\" blocked for its holder's TTL of {ttl:?}, because this client's sessions end with \
             their agent; {REMEDY}"
        )))
    }

    /// Consul answers alike for a session that has ended and one that the token may not read. Only the
    /// first has lost its key.
    async fn check_session_ended(&self, name: &LockName, pair: &Pair) -> Result<()> {
        if self.client.read_key(CallKind::Request, &pair.key).await?.session != pair.session {
            return Ok(());
        }
        let text = format!(
            "cannot break \"{name}\" safely: the ACL token may not read the TTL of its holder's session; grant \
             session_prefix \"\""
        );
        Err(Error::refused(ErrorKind::Denied, text))
    }
}
