//! [`Remote`]: a memory store or a real one, at the other end of a link.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{
    Attempt, BreakMode, Claim, Contention, Converter, Error, Eviction, Fact, Finding, Guarantees, HeldBy, Lease,
    LeasePasser, Listing, LockName, LockStore, PassedLease, Publisher, RaiseOutcome, Realm, RecordStore,
    ReleaseOutcome, RenewalBatch, Result, RunStore, Share, Space, StoreHints, StoredRecord, StoredRuns, TokenRaiser,
    async_trait,
};

use super::highest_tokens::HighestTokens;
use crate::link::Link;
use crate::process::Process;
use crate::rules::{Message, QuorumLimits};
use crate::scenario::StoreKind;
use crate::timeline::RarePath;

#[derive(Debug)]
pub(super) struct Remote {
    pub(super) store: Arc<dyn LockStore>,
    pub(super) link: Link,
    pub(super) kind: StoreKind,
    pub(super) member: Option<Member>,
}

/// A server's place in a simulated quorum.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) index: usize,
    pub(super) limits: Arc<QuorumLimits>,
    pub(super) tokens: Arc<HighestTokens>,
}

impl Member {
    fn message_from(&self, process: &Process) -> Message {
        Message { member: self.index, sent: process.timeline.now() }
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member").field("index", &self.index).finish_non_exhaustive()
    }
}

/// Evaluates `$operation` at the server. Each delivery of the call has its own clones of the store and the arguments.
macro_rules! call {
    ($remote:ident, $verb:literal, |$store:ident $(, $argument:ident)*| $operation:expr) => {{
        $(let $argument = $argument.to_owned();)*
        $remote.link.call($verb, &|| {
            let $store = $remote.store.clone();
            $(let $argument = $argument.clone();)*
            Box::pin(async move { $operation })
        })
        .await
    }};
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl LockStore for Remote {
    fn guarantees(&self) -> Guarantees {
        self.store.guarantees()
    }

    fn realm(&self) -> Realm {
        self.store.realm()
    }

    async fn request(&self, claim: &Claim) -> Result<Attempt> {
        let kind = self.kind;
        let process = &self.link.process;
        let member = &self.member;
        if let Some(member) = member {
            member.limits.note_request_sent(claim.holder(), member.message_from(process));
        }
        let mut attempt = call!(self, "request", |store, claim, process, member| {
            if kind.is_quorum() {
                skew_tokens(&*store).await?;
            }
            let attempt = store.request(&claim).await;
            match &attempt {
                Ok(Attempt::Granted(lease)) => {
                    let token = lease.token.as_ref().map(|token| token.number());
                    trace(&process, &claim, format_args!("granted with token {token:?}"));
                    if let Some(member) = &member {
                        member.limits.note_grant(claim.holder(), member.index);
                        member.tokens.raise(claim.holder(), token.unwrap_or_default());
                    }
                    if claim.token().is_some() && token > claim.token() {
                        // A late request was granted after its retry's lease had ended. A release never ends a later lease.
                        // A session is renewed for one more TTL, while the release is repeated.
                        let ttls = if lease.session.is_some() { 2 } else { 1 };
                        process.timeline.delay_repair(ttls * claim.ttl());
                    }
                }
                Ok(Attempt::Held(held)) => trace(&process, &claim, format_args!("refused, {:?} ahead", held.by.ahead)),
                Err(error) => trace(&process, &claim, format_args!("{error}")),
            }
            let is_evicted = attempt.as_ref().is_err_and(|error| !error.is_retryable());
            if is_evicted && kind == StoreKind::TwoStepQueue {
                // The copy has the same holder, and no memory of the eviction.
                if let Attempt::Granted(lease) = store.request(&claim.for_member(true)).await? {
                    // This lease stands for a queue entry, so even a supplied holder's withdrawal must remove it.
                    claim.set_token(lease.token.map(|token| token.number()));
                }
            }
            attempt
        })?;
        match &mut attempt {
            Attempt::Held(held) if kind == StoreKind::IdleSessions => held.session = None,
            Attempt::Granted(Lease { session: Some(session), .. }) if session.remaining() < session.ttl() / 4 => {
                self.link.process.timeline.reach(RarePath::GrantedOnAgedSession);
            }
            _ => {}
        }
        Ok(attempt)
    }

    async fn wait(&self, claim: &Claim, held: &Contention) -> Result<()> {
        self.link.watch(self.store.wait(claim, held)).await
    }

    async fn renew(&self, batch: &RenewalBatch) -> Result<()> {
        if self.kind == StoreKind::Real {
            return self.link.call_in_place("renew", self.store.renew(batch)).await;
        }
        if batch.sessions().next().is_some() {
            // A session cannot be renewed without being confirmed, so that happens when the reply arrives.
            self.link.call("renew", &|| Box::pin(async { Ok(()) })).await?;
            return self.store.renew(batch).await;
        }
        let clock = batch.clock();
        let claims: Vec<Claim> = batch.leases().map(|(_, claim)| claim.clone()).collect();
        let copy = call!(self, "renew", |store, clock, claims| {
            let copy = RenewalBatch::new(&clock, claims);
            store.renew(&copy).await.map(|()| copy)
        })?;
        for ((renewal, claim), copied) in batch.leases().zip(&copy) {
            trace(&self.link.process, claim, format_args!("renewal: {:?}", copied.outcome()));
            renewal.answer(copied.outcome().expect("the memory store answers every renewal"));
        }
        Ok(())
    }

    async fn release(&self, claim: &Claim, linger: Duration) -> Result<ReleaseOutcome> {
        let process = &self.link.process;
        if self.kind == StoreKind::Real {
            return call!(self, "release", |store, claim, process| release(&*store, &claim, linger, &process).await);
        }
        // A message keeps the token with which it was sent, although the claim's may change before it arrives.
        let sent = claim.for_member(true);
        sent.set_token(claim.token());
        let Some(member) = &self.member else {
            return call!(self, "release", |store, sent, process| {
                let outcome = release(&*store, &sent, linger, &process).await;
                if matches!(outcome, Ok(ReleaseOutcome::NotHeld)) {
                    allow_expiry_of_later_lease(&*store, &sent, &process).await?;
                }
                outcome
            });
        };
        let limits = &member.limits;
        let id = limits.note_release_sent(&sent, linger, member.message_from(process));
        let answer = call!(self, "release", |store, sent, process, limits| {
            let outcome = release(&*store, &sent, linger, &process).await;
            outcome.inspect(|outcome| limits.note_release_applied(sent.holder(), id, *outcome))
        });
        if !answer.as_ref().is_err_and(Error::may_have_taken_effect) {
            limits.note_release_answered(claim.holder(), id);
        }
        answer
    }

    fn token_raiser(&self) -> Option<&dyn TokenRaiser> {
        self.store.token_raiser()?;
        Some(self)
    }

    fn converter(&self) -> Option<&dyn Converter> {
        self.store.converter()?;
        Some(self)
    }

    fn publisher(&self) -> Option<&dyn Publisher> {
        self.store.publisher()?;
        Some(self)
    }

    fn lease_passer(&self) -> Option<&dyn LeasePasser> {
        self.store.lease_passer()?;
        Some(self)
    }

    fn run_store(&self) -> Option<&dyn RunStore> {
        self.store.run_store()?;
        Some(self)
    }

    async fn inspect(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        call!(self, "inspect", |store, name| store.inspect(&name, space).await)
    }

    async fn waiters(&self, name: &LockName, space: Space) -> Result<Vec<HeldBy>> {
        call!(self, "waiters", |store, name| store.waiters(&name, space).await)
    }

    async fn list(&self, space: Space, after: Option<&LockName>, limit: usize) -> Result<Vec<(LockName, Vec<HeldBy>)>> {
        let after = after.cloned();
        call!(self, "list", |store, after| store.list(space, after.as_ref(), limit).await)
    }

    async fn break_lock(&self, name: &LockName, seen: &HeldBy, how: BreakMode) -> Result<Option<Eviction>> {
        call!(self, "break", |store, name, seen| store.break_lock(&name, &seen, how).await)
    }

    async fn new_realm(&self) -> Result<Realm> {
        call!(self, "new realm", |store| store.new_realm().await)
    }

    async fn list_all(&self, timeout: Duration) -> Result<Listing> {
        call!(self, "list all", |store| store.list_all(timeout).await)
    }

    async fn diagnose(&self) -> Result<Vec<Finding>> {
        call!(self, "diagnose", |store| store.diagnose().await)
    }

    fn hints(&self) -> StoreHints {
        self.store.hints()
    }

    async fn close(&self) {
        self.store.close().await;
    }

    fn facts(&self) -> Vec<Fact> {
        self.store.facts()
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Converter for Remote {
    async fn convert(&self, claim: &Claim, token: u64, to: Share) -> Result<Option<Lease>> {
        call!(self, "convert", |store, claim| store.converter().unwrap().convert(&claim, token, to).await)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl LeasePasser for Remote {
    /// The link delays and loses notifications, and the memory store repeats its last one at every later wake-up.
    async fn wait_for_lease(&self, claim: &Claim, held: &Contention) -> Result<Option<PassedLease>> {
        let Some(passer) = self.store.lease_passer() else { return self.wait(claim, held).await.map(|()| None) };
        let passed = self.link.watch(passer.wait_for_lease(claim, held)).await?;
        if let Some(PassedLease { ask, lease, .. }) = &passed {
            let process = &self.link.process;
            let token = lease.token.as_ref().map(|token| token.number());
            trace(process, claim, format_args!("passed with token {token:?}, for request {ask} of {:?}", claim.ask()));
            process.timeline.reach(RarePath::LeasePassed);
        }
        Ok(passed)
    }

    fn passed_ask(&self, claim: &Claim) -> Option<u64> {
        // Every simulated waiter is polled. In a race, the background task hears of a lease before the waiter does, so
        // that the two compete for it.
        if !self.link.is_hostile() {
            return None;
        }
        self.store.lease_passer()?.passed_ask(claim)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Publisher for Remote {
    async fn publish(&self, claim: &Claim, value: &[u8]) -> Result<bool> {
        call!(self, "publish", |store, claim, value| store.publisher().unwrap().publish(&claim, &value).await)
    }

    async fn changed(&self, name: &LockName, seen: &[HeldBy]) -> Result<()> {
        self.link.watch(self.store.publisher().unwrap().changed(name, seen)).await
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl TokenRaiser for Remote {
    async fn raise(&self, claim: &Claim, number: u64) -> Result<RaiseOutcome> {
        let member = &self.member;
        call!(self, "raise", |store, claim, member| {
            let outcome = store.token_raiser().unwrap().raise(&claim, number).await;
            if let (Some(member), Ok(RaiseOutcome::Raised)) = (&member, &outcome) {
                member.tokens.raise(claim.holder(), number);
            }
            outcome
        })
    }

    fn record_store(&self) -> Option<&dyn RecordStore> {
        self.store.token_raiser()?.record_store()?;
        Some(self)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl RecordStore for Remote {
    async fn read_record(&self) -> Result<StoredRecord> {
        call!(self, "read record", |store| store.token_raiser().unwrap().record_store().unwrap().read_record().await)
    }

    async fn replace_record(&self, before: &StoredRecord, text: &str) -> Result<bool> {
        call!(self, "replace record", |store, before, text| store
            .token_raiser()
            .unwrap()
            .record_store()
            .unwrap()
            .replace_record(&before, &text)
            .await)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl RunStore for Remote {
    async fn read_runs(&self, name: &LockName) -> Result<Option<StoredRuns>> {
        call!(self, "read runs", |store, name| store.run_store().unwrap().read_runs(&name).await)
    }

    async fn replace_runs(
        &self,
        name: &LockName,
        holder: Option<&Claim>,
        before: Option<&StoredRuns>,
        text: Option<&str>,
    ) -> Result<bool> {
        let holder = holder.cloned();
        let before = before.cloned();
        let text = text.map(str::to_owned);
        let is_simulated = self.kind != StoreKind::Real;
        let timeline = &self.link.process.timeline;
        call!(self, "replace runs", |store, timeline, name, holder, before, text| {
            let is_replaced = store
                .run_store()
                .unwrap()
                .replace_runs(&name, holder.as_ref(), before.as_ref(), text.as_deref())
                .await?;
            if is_replaced
                && is_simulated
                && let Some(claim) = &holder
                && has_later_lease(&*store, claim).await?
            {
                locked(&timeline.revived_writers).insert(claim.holder());
            }
            Ok(is_replaced)
        })
    }

    async fn list_runs(&self, after: Option<&LockName>, limit: usize) -> Result<Vec<LockName>> {
        let after = after.cloned();
        call!(self, "list runs", |store, after| store.run_store().unwrap().list_runs(after.as_ref(), limit).await)
    }
}

async fn release(store: &dyn LockStore, claim: &Claim, linger: Duration, process: &Process) -> Result<ReleaseOutcome> {
    let outcome = store.release(claim, linger).await;
    trace(process, claim, format_args!("release of token {:?}: {outcome:?}", claim.token()));
    outcome
}

/// True if the claim's holder has the lock under a later token than the claim was granted.
async fn has_later_lease(store: &dyn LockStore, claim: &Claim) -> Result<bool> {
    let Some(granted) = claim.token() else { return Ok(false) };
    let holders = store.inspect(claim.name(), Space::Locks).await?;
    let own = holders.into_iter().find(|by| by.holder == Some(claim.holder()));
    Ok(own.and_then(|by| by.token).is_some_and(|token| token.number() > granted))
}

/// Notes the server's answer for a claim.
fn trace(process: &Process, claim: &Claim, answer: fmt::Arguments<'_>) {
    process.timeline.note_call(process.id, format_args!("{} for {}: {answer}", claim.name(), claim.holder()));
}

/// Sometimes uses up a token, as another name would. Members that count in step would agree without any raise.
async fn skew_tokens(member: &dyn LockStore) -> Result<()> {
    if lock_core::random::bits128().is_multiple_of(3) {
        let claim = Claim::new(LockName::new("other").unwrap(), Duration::from_secs(1));
        member.request(&claim).await?;
        member.release(&claim, Duration::ZERO).await?;
    }
    Ok(())
}

/// If a late request has replaced a broken lease, the holder renews the new one until its release, which spares it.
async fn allow_expiry_of_later_lease(store: &dyn LockStore, claim: &Claim, process: &Process) -> Result<()> {
    let Some(own) = claim.token() else { return Ok(()) };
    for by in store.inspect(claim.name(), claim.share().space()).await? {
        if by.holder == Some(claim.holder()) && by.token.is_some_and(|token| token.number() > own) {
            process.timeline.delay_repair_until(process.timeline.now() + claim.ttl());
        }
    }
    Ok(())
}
