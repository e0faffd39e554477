//! Which answers of a member count as its vote.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::seat_map;
use crate::client::testing::{Call, Disturbance, Faulty};
use crate::contract::{Attempt, Claim, Lease, LockStore, RenewalBatch, RenewalOutcome, Retention, Session};
use crate::memory::MemoryStore;
use crate::quorum::Quorum;
use crate::quorum::ballot::Ballot;
use crate::quorum::guarantees::{self, check_member};
use crate::quorum::late_releases::LateReleases;
use crate::quorum::rules::Rules;
use crate::quorum::seat_map::Membership;
use crate::quorum::vote::Votes;
use crate::types::{Clock, ClockKind, Expiry, Faults, FencingToken, LockName, Realm, Space};

const TTL: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(1);

fn rules(seats: &[&str]) -> Rules {
    let membership = Arc::new(Membership::by(seat_map(1, 3, seats)));
    Rules { members: 3, majority: 2, has_tokens: true, longest_ttl: TTL, membership }
}

fn claim() -> Claim {
    Claim::new(LockName::new("job").unwrap(), TTL)
}

fn votes() -> Votes {
    let votes = Votes::new(&claim(), 3, false, Arc::default());
    votes.set_wanted(true);
    votes
}

#[test]
fn grant_counts_only_from_a_distinct_seated_member_that_remembers_its_leases() {
    let token = |realm| Some(FencingToken::new(Realm::new(realm), 1));
    let session = Session::start(&Clock::system()).established(1, TTL);
    for (case, lease, counts) in [
        ("restarted one TTL ago", Lease::new(TTL, token("b"), Retention::Since(TTL)), true),
        ("restarted within the TTL", Lease::new(LIMIT, token("b"), Retention::Since(TTL - LIMIT)), false),
        ("the same store", Lease::new(TTL, token("a"), Retention::Complete), false),
        ("no seat", Lease::new(TTL, token("d"), Retention::Complete), false),
        ("no token", Lease::new(TTL, None, Retention::Complete), false),
        ("on a session", Lease::on_session(session, token("b"), Retention::Complete), false),
    ] {
        let mut ballot = Ballot::new(rules(&["a", "b", "c"]), None);
        ballot.count(0, Ok(Attempt::Granted(Lease::new(TTL, token("a"), Retention::Complete))));
        ballot.count(1, Ok(Attempt::Granted(lease)));
        assert_eq!(ballot.is_won(), counts, "{case}");
    }
}

#[test]
fn member_that_is_weaker_in_any_respect_lowers_the_guarantees_or_cannot_vote() {
    let promised = MemoryStore::new().guarantees().records_survive(Faults::ALL).tokens_survive(Faults::ALL);
    let strong = MemoryStore::imitating(promised);
    for weaker in [
        promised.records_survive(Faults::NONE),
        promised.tokens_survive(Faults::NONE),
        promised.expiry(Expiry::Ttl(ClockKind::Wall)),
    ] {
        let weak = MemoryStore::imitating(weaker);
        assert!(check_member(0, &weak, &promised).is_err(), "{weaker:?}");
        let lowered = guarantees::of(&[(0, &strong), (1, &weak), (2, &strong)], 3).unwrap();
        check_member(1, &weak, &lowered).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_counts_only_if_it_was_sent_once_the_member_could_vote() {
    let store = MemoryStore::new();
    store.forget();
    sleep(TTL / 2).await;
    let rules = rules(&[store.realm().as_str()]);
    let votes = votes();
    let counts = |sent| votes.each[0].count_renewal(RenewalOutcome::HeldFor(TTL), sent).is_some();
    assert!(!counts(Instant::now()), "no grant is known");
    votes.ask(0, &store, &rules, LIMIT).await.unwrap();
    sleep(TTL / 2).await;
    assert!(!counts(Instant::now() - LIMIT));
    assert!(counts(Instant::now()));

    let link = Faulty::new(Arc::new(store));
    link.script(Call::Request, [Disturbance::FailApplied]);
    votes.ask(0, &*link, &rules, LIMIT).await.unwrap_err();
    assert!(!counts(Instant::now()), "the member may have granted the lease again after a restart");
}

#[tokio::test(start_paused = true)]
async fn member_that_may_repeat_a_withdrawal_never_votes_for_that_claim() {
    for unconfirmed in [Call::Request, Call::Release] {
        let store = Faulty::new(Arc::new(MemoryStore::new()));
        let rules = rules(&[store.realm().as_str()]);
        let votes = votes();
        store.script(unconfirmed, [Disturbance::FailApplied]);
        let _ = votes.ask(0, &*store, &rules, LIMIT).await;
        votes.set_wanted(false);
        let whole = claim();
        let _ = votes.withdraw(0, &*store, &whole, false, LIMIT).await;
        assert!(whole.is_retired(), "{unconfirmed:?}");
        sleep(2 * TTL).await;
        votes.set_wanted(true);
        assert!(votes.ask(0, &*store, &rules, LIMIT).await.is_err(), "{unconfirmed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn unconfirmed_withdrawal_stays_pending_for_a_ttl_whatever_follows_it() {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    let late = Arc::new(LateReleases::default());
    let own = claim();
    let votes = Votes::new(&own, 3, false, late.clone());
    votes.set_wanted(true);
    votes.ask(0, &*store, &rules(&[store.realm().as_str()]), LIMIT).await.unwrap();
    store.script(Call::Release, [Disturbance::FailApplied]);
    votes.set_wanted(false);
    votes.withdraw(0, &*store, &own, false, LIMIT).await.unwrap_err();
    votes.withdraw(0, &*store, &own, false, LIMIT).await.unwrap();
    sleep(TTL).await;
    // Enough other releases to prune the list.
    for _ in 0..100 {
        late.begin(&claim(), 0, LIMIT);
    }
    assert!(late.is_pending(&own, 0));
}

#[tokio::test(start_paused = true)]
async fn renewal_does_not_count_a_member_that_is_about_to_apply_a_withdrawal() {
    let memory = [MemoryStore::new(), MemoryStore::new(), MemoryStore::new()];
    let links = memory.clone().map(|store| Faulty::new(Arc::new(store)));
    let members = links.clone().map(|link| link as Arc<dyn LockStore>);
    let quorum = Quorum::open(members).await.unwrap().member_timeout(LIMIT);
    let theirs = claim();
    for store in &memory[..2] {
        store.request(&theirs).await.unwrap();
    }

    // The third member grants after two refusals have decided the ballot, and its withdrawal is slow.
    let ours = claim();
    links[2].script(Call::Request, [Disturbance::DelayReply(LIMIT / 10), Disturbance::Fail]);
    links[2].script(Call::Release, [Disturbance::Delay(LIMIT / 2)]);
    assert!(matches!(quorum.request(&ours).await.unwrap(), Attempt::Held(_)));
    for store in &memory[..2] {
        store.release(&theirs, Duration::ZERO).await.unwrap();
    }
    sleep(LIMIT / 5).await;
    assert!(matches!(quorum.request(&ours).await.unwrap(), Attempt::Granted(_)));

    links[0].always(Call::Renew, Disturbance::Fail);
    let renewed = quorum.renew(&RenewalBatch::new(&Clock::system(), [ours.clone()])).await;
    sleep(LIMIT).await;
    assert_eq!(memory[2].inspect(ours.name(), Space::Locks).await.unwrap(), []);
    assert!(renewed.is_err(), "only one member keeps the renewed lease");
}
