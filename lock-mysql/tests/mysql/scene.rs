//! [`Scene`]: two stores on new tables, and the steps that put a name into each of its states.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use lock_core::{
    Attempt, BreakMode, Claim, Clock, FencingToken, HeldBy, LockStore, RenewalBatch, RenewalOutcome, Share,
};
use lock_mysql::MySqlStore;
use lock_testkit::fixture::{retry, unique_name};
use sqlx::{AssertSqlSafe, MySql, MySqlPool, Transaction};

use crate::fixture::{LONG_TTL, Table, name, open, passes, request};

pub(crate) const ONE: Share = Share::Permit(NonZeroU32::MIN);
pub(crate) const TWO: Share = Share::Permit(NonZeroU32::MIN.saturating_add(1));
pub(crate) const SHARES: [Share; 4] = [Share::Lock, Share::Write, Share::Read, TWO];

/// The ways in which a lease ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Ending {
    Release,
    /// The release comes during a fenced transaction, which keeps the holder's ID in the row.
    FencedRelease,
    MinimumHold,
    FencedMinimumHold,
    Expiry,
    Break(BreakMode),
}

impl Ending {
    /// After these, the name is free.
    pub(crate) const FREEING: [Ending; 4] =
        [Ending::Release, Ending::FencedRelease, Ending::Expiry, Ending::Break(BreakMode::Now)];
    /// After these, the name stays blocked.
    pub(crate) const BLOCKING: [Ending; 3] =
        [Ending::MinimumHold, Ending::FencedMinimumHold, Ending::Break(BreakMode::Revoke)];
}

/// Each kind of lease has different SQL for a single call and for a batch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Route {
    Alone,
    Batched,
}

pub(crate) const ROUTES: [Route; 2] = [Route::Alone, Route::Batched];

impl Route {
    /// Makes a call for `claim`. A store batches it if calls of its kind for another name are in flight.
    pub(crate) async fn call<T>(self, claim: &Claim, call: impl AsyncFn(&Claim) -> T) -> T {
        if self == Route::Alone {
            return call(claim).await;
        }
        let ahead = Claim::new(name("ahead"), LONG_TTL).with_share(claim.share());
        // On a busy machine, the first call can finish within its first poll.
        let (_, _, outcome) = tokio::join!(call(&ahead), call(&ahead), call(claim));
        outcome
    }

    pub(crate) async fn request(self, store: &MySqlStore, claim: &Claim) -> Attempt {
        self.call(claim, async |claim| request(store, claim).await).await
    }

    pub(crate) async fn grant(self, store: &MySqlStore, claim: &Claim) -> FencingToken {
        match self.request(store, claim).await {
            Attempt::Granted(lease) => lease.token.unwrap(),
            Attempt::Held(held) => panic!("{self:?}: \"{}\" should be free: {held:?}", claim.name()),
        }
    }
}

/// Returns a claim on an unused name. The name describes the case, for the messages of failures.
pub(crate) fn new_claim(share: Share, case: impl std::fmt::Debug) -> Claim {
    let name = unique_name(&format!("{share} {case:?}"));
    Claim::new(name, LONG_TTL).with_share(share)
}

/// Returns another holder's claim on the same name.
pub(crate) fn rival_of(claim: &Claim, share: Share) -> Claim {
    Claim::new(claim.name().clone(), LONG_TTL).with_share(share)
}

/// Returns the shares that a holder of `share` keeps out. The first is exclusive.
pub(crate) fn conflicting(share: Share) -> &'static [Share] {
    match share {
        Share::Read => &[Share::Lock, Share::Write],
        Share::Permit(_) => &[ONE],
        _ => &[Share::Lock, Share::Write, Share::Read],
    }
}

pub(crate) async fn renew(store: &dyn LockStore, claims: &[&Claim]) -> Vec<RenewalOutcome> {
    let batch = RenewalBatch::new(&Clock::system(), claims.iter().copied().cloned());
    store.renew(&batch).await.unwrap();
    batch.iter().map(|entry| entry.outcome().unwrap()).collect()
}

/// Returns the token after a conversion, or `None` if it was refused.
pub(crate) async fn convert(
    store: &MySqlStore,
    claim: &Claim,
    token: &FencingToken,
    to: Share,
) -> Option<FencingToken> {
    retry(|| store.converter().unwrap().convert(claim, token.number(), to)).await?.token
}

pub(crate) struct Scene {
    pub(crate) table: Table,
    /// The holder's store.
    pub(crate) store: Arc<MySqlStore>,
    /// The store of its rivals, and of the operator.
    pub(crate) other: Arc<MySqlStore>,
    pub(crate) admin: MySqlPool,
}

impl Scene {
    pub(crate) async fn new() -> Scene {
        let table = Table::new().await;
        // Automatic pruning would lock rows at random moments.
        let url = table.url_of("root", "&prune_after=0s");
        let admin = MySqlPool::connect(&table.server.url()).await.unwrap();
        Scene { store: open(&url).await, other: open(&url).await, admin, table }
    }

    /// Runs statements in which `{t}` stands for the lease table.
    pub(crate) async fn run(&self, sql: &str) {
        sqlx::raw_sql(AssertSqlSafe(sql.replace("{t}", &self.table.name))).execute(&self.admin).await.unwrap();
    }

    /// Applies an SQL assignment to all rows of the claim's name.
    pub(crate) async fn update(&self, claim: &Claim, assignment: &str) {
        let change = format!("set {assignment} where {}", rows_of(claim));
        self.run(&format!("update {{t}} {change}; update {{t}}_shares {change}")).await;
    }

    /// Lets time pass for the claim's name, by moving its expiry times back.
    pub(crate) async fn pass_time(&self, claim: &Claim, time: Duration) {
        self.update(claim, &format!("expires_at = expires_at - interval {} second", time.as_secs())).await;
    }

    /// Describes the leases and minimum holds of the claim's name, with their exact expiry times.
    pub(crate) async fn leases(&self, claim: &Claim) -> Vec<String> {
        let lease = "cast(concat_ws(' ', hex(holder), state, token, expires_at, hex(value)) as char)";
        let is_live = format!("{} and state in ('held', 'vacant') and expires_at > utc_timestamp(6)", rows_of(claim));
        let t = &self.table.name;
        let sql = format!(
            "select {lease} from {t} where {is_live}
             union all select {lease} from {t}_shares where {is_live} order by 1"
        );
        sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(&self.admin).await.unwrap()
    }

    /// Returns the claim's lease as an operator sees it.
    pub(crate) async fn seen(&self, claim: &Claim) -> HeldBy {
        let holders = self.other.inspect(claim.name(), claim.share().space()).await.unwrap();
        let own = holders.into_iter().find(|by| by.holder == Some(claim.holder()));
        own.unwrap_or_else(|| panic!("\"{}\" is not shown with its holder", claim.name()))
    }

    /// Begins a fenced transaction, unless the fence refuses the holder.
    pub(crate) async fn fence(&self, claim: &Claim, token: &FencingToken) -> Option<Transaction<'static, MySql>> {
        let fence = self.store.fence_condition();
        let check = match claim.share() {
            Share::Read => fence.check_read(),
            Share::Permit(_) => fence.check_permit(),
            _ => fence.check(),
        };
        let mut transaction = self.admin.begin().await.unwrap();
        if passes(&mut transaction, check, claim, token).await.unwrap() {
            return Some(transaction);
        }
        transaction.rollback().await.unwrap();
        None
    }

    /// Ends the claim's lease. Returns the highest token that was used, by the lease or by its eviction.
    pub(crate) async fn end(&self, claim: &Claim, ending: Ending) -> FencingToken {
        let seen = self.seen(claim).await;
        let token = seen.token.clone().unwrap();
        let linger = if Ending::BLOCKING.contains(&ending) { LONG_TTL } else { Duration::ZERO };
        match ending {
            Ending::Release | Ending::MinimumHold => {
                self.store.release(claim, linger).await.unwrap();
            }
            Ending::FencedRelease | Ending::FencedMinimumHold => {
                let transaction = self.fence(claim, &token).await.expect("the fence refused the holder");
                self.store.release(claim, linger).await.unwrap();
                transaction.commit().await.unwrap();
            }
            Ending::Expiry => self.pass_time(claim, 2 * LONG_TTL).await,
            Ending::Break(how) => {
                let used = self.other.break_lock(claim.name(), &seen, how).await.unwrap().unwrap().token.unwrap();
                assert!(used > token, "\"{}\": the eviction of {token} used {used}", claim.name());
                return used;
            }
        }
        token
    }

    /// Checks that a request is refused on each route, and changes no lease.
    pub(crate) async fn assert_refused(&self, claim: &Claim) {
        let before = self.leases(claim).await;
        for route in ROUTES {
            let attempt = route.request(&self.other, claim).await;
            let case = format!("{route:?}, {} of \"{}\"", claim.share(), claim.name());
            assert!(matches!(attempt, Attempt::Held(_)), "{case} was granted");
            assert_eq!(self.leases(claim).await, before, "{case} was refused, but changed a lease");
        }
    }

    /// Checks that all claims that conflict with this one are refused.
    pub(crate) async fn assert_excludes(&self, claim: &Claim) {
        for share in conflicting(claim.share()) {
            self.assert_refused(&rival_of(claim, *share)).await;
        }
    }
}

/// A semaphore's row name has a prefix.
fn rows_of(claim: &Claim) -> String {
    let prefix = if matches!(claim.share(), Share::Permit(_)) { "\u{1}" } else { "" };
    format!("name = '{prefix}{}'", claim.name())
}
