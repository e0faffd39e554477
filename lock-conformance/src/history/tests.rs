//! Planted faults, which the laws must find, and lawful histories.

use proptest::prelude::*;

use super::*;

const fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A lease that was requested and granted at these times, and by default lasts until `ends`.
fn lease(token: u64, invoked: u64, returned: u64, ends: u64) -> ObservedLease {
    let (invoked, returned, ends) = (at(invoked), at(returned), at(ends));
    ObservedLease { token, invoked, returned, expires: ends, believed_until: ends, ..ObservedLease::default() }
}

fn verdict(leases: impl Into<Vec<ObservedLease>>) -> Result<(), Violation> {
    History { leases: leases.into(), admitted: Vec::new() }.check()
}

#[test]
fn leases_one_after_the_other_are_lawful_in_any_order_of_recording() {
    assert_eq!(verdict([lease(2, 10, 12, 20), lease(1, 0, 2, 10), lease(7, 5, 21, 30)]), Ok(()));
}

#[test]
fn a_release_frees_before_the_ttl() {
    let released = ObservedLease { released: Some(at(5)), believed_until: at(5), ..lease(1, 0, 2, 100) };
    assert_eq!(verdict([released, lease(2, 3, 6, 50)]), Ok(()));
}

#[test]
fn a_grant_before_the_end_of_the_lease_in_the_way_is_found() {
    let unbelieved = ObservedLease { believed_until: at(2), ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([unbelieved, lease(2, 3, 9, 20)]), Err(Violation::TwoLeases(1, 2)));
}

#[test]
fn a_lease_that_was_granted_late_blocks_only_from_its_grant() {
    // The second has ended before the third asks, though the first lasts as long as it may.
    assert_eq!(verdict([lease(1, 0, 2, 10), lease(2, 1, 11, 11), lease(3, 12, 13, 20)]), Ok(()));
}

#[test]
fn a_repeated_token_and_a_fallen_token_are_found() {
    assert_eq!(verdict([lease(1, 0, 1, 2), lease(1, 5, 6, 7)]), Err(Violation::TokenRepeats(1)));
    assert_eq!(verdict([lease(1, 0, 6, 2), lease(1, 5, 6, 7)]), Err(Violation::TokenRepeats(1)));
    assert_eq!(verdict([lease(2, 0, 1, 2), lease(1, 5, 6, 7)]), Err(Violation::TokenFell(2, 1)));
}

#[test]
fn two_believers_are_found_where_the_leases_themselves_are_lawful() {
    let believes_too_long = ObservedLease { believed_until: at(15), ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([believes_too_long, lease(2, 3, 12, 20)]), Err(Violation::TwoBelievers(1, 2)));
}

#[test]
fn a_renewal_that_succeeds_after_the_next_grant_is_found() {
    let renewed = ObservedLease { confirmed: vec![at(5), at(13)], ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([renewed, lease(2, 3, 12, 20)]), Err(Violation::StrangerSucceeded(1, 2)));
    let in_time = ObservedLease { confirmed: vec![at(5), at(11)], ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([in_time, lease(2, 3, 12, 20)]), Ok(()));
}

#[test]
fn a_fence_that_admits_an_old_token_is_found() {
    let admitted = |accesses: &[(u64, Share)]| {
        let admitted = accesses.iter().map(|(token, share)| Access { token: *token, share: *share }).collect();
        History { admitted, ..History::default() }.check()
    };
    let (lock, read) = (Share::Lock, Share::Read);
    assert_eq!(admitted(&[(1, lock), (1, lock), (3, lock), (2, lock)]), Err(Violation::FencePassed(3, 2)));
    assert_eq!(admitted(&[(1, lock), (3, read), (2, read), (3, read), (4, lock)]), Ok(()));
    assert_eq!(admitted(&[(1, lock), (3, read), (2, lock)]), Err(Violation::FencePassed(3, 2)));
    assert_eq!(admitted(&[(3, lock), (4, read), (2, read)]), Err(Violation::FencePassed(3, 2)));
}

/// A lease for this share.
fn share(share: Share, lease: ObservedLease) -> ObservedLease {
    ObservedLease { share, ..lease }
}

fn permit_of(permits: u32) -> Share {
    Share::Permit(std::num::NonZeroU32::new(permits).unwrap())
}

#[test]
fn readers_that_overlap_are_lawful_in_any_order_and_with_equal_tokens() {
    let readers = [lease(2, 0, 2, 20), lease(1, 5, 6, 20), lease(2, 7, 8, 20)].map(|lease| share(Share::Read, lease));
    assert_eq!(verdict(readers), Ok(()));
}

#[test]
fn more_believers_than_the_smallest_limit_are_found() {
    let believers = |shares: [Share; 3]| {
        let leases = [lease(1, 0, 1, 9), lease(2, 2, 3, 20), lease(3, 4, 5, 20)];
        verdict(shares.into_iter().zip(leases).map(|(of, lease)| share(of, lease)).collect::<Vec<_>>())
    };
    assert_eq!(believers([permit_of(3); 3]), Ok(()));
    assert_eq!(believers([permit_of(2); 3]), Err(Violation::TwoBelievers(1, 3)));
    assert_eq!(believers([permit_of(2), permit_of(3), permit_of(3)]), Err(Violation::TwoBelievers(1, 3)));
    assert_eq!(believers([permit_of(3), permit_of(3), permit_of(2)]), Err(Violation::TwoBelievers(1, 3)));
}

#[test]
fn a_reader_and_a_writer_that_overlap_are_found_whichever_came_first() {
    for shares in [[Share::Read, Share::Write], [Share::Write, Share::Read]] {
        let [first, second] = shares;
        let found = verdict([share(first, lease(1, 0, 2, 10)), share(second, lease(2, 3, 9, 20))]);
        assert_eq!(found, Err(Violation::TwoLeases(1, 2)), "{shares:?}");
    }
}

#[test]
fn a_token_that_a_reader_and_a_writer_share_is_found_unless_the_one_became_the_other() {
    let (writer, reader) = (share(Share::Write, lease(1, 0, 1, 2)), share(Share::Read, lease(1, 2, 3, 9)));
    assert_eq!(verdict([writer.clone(), reader.clone()]), Err(Violation::TokenRepeats(1)));
    let downgraded = ObservedLease { was_downgraded: true, ..reader.clone() };
    assert_eq!(verdict([writer.clone(), downgraded.clone()]), Ok(()));
    assert_eq!(verdict([writer, downgraded, reader]), Err(Violation::TokenRepeats(1)));
}

#[test]
fn a_token_that_falls_between_a_reader_and_a_writer_is_found() {
    for shares in [[Share::Read, Share::Write], [Share::Write, Share::Read]] {
        let [first, second] = shares;
        let found = verdict([share(first, lease(2, 0, 1, 2)), share(second, lease(1, 5, 6, 7))]);
        assert_eq!(found, Err(Violation::TokenFell(2, 1)), "{shares:?}");
    }
}

#[test]
fn a_reader_that_is_confirmed_after_the_next_writer_is_found_and_after_a_reader_is_not() {
    let confirmed = share(Share::Read, ObservedLease { confirmed: vec![at(13)], ..lease(1, 0, 2, 10) });
    let next = |of: Share| verdict([confirmed.clone(), share(of, lease(2, 3, 12, 20))]);
    assert_eq!(next(Share::Write), Err(Violation::StrangerSucceeded(1, 2)));
    assert_eq!(next(Share::Read), Ok(()));
}

/// True if some choice of grant moments explains the leases; tries them one by one. An exclusive
/// lease is granted after the ends of all before it, and one that is shared after those of the
/// exclusive ones.
fn explained(leases: &[ObservedLease], free_from: u64, free_for_sharers: u64) -> bool {
    let Some((lease, rest)) = leases.split_first() else { return true };
    let (invoked, returned) = (lease.invoked.as_millis() as u64, lease.returned.as_millis() as u64);
    let is_exclusive = lease.share.is_exclusive();
    let first = invoked.max(if is_exclusive { free_from } else { free_for_sharers });
    (first..=returned).any(|granted| {
        // A longer lease would explain nothing more.
        let ended = granted.max(lease.earliest_end().as_millis() as u64);
        let for_sharers = if is_exclusive { free_for_sharers.max(ended) } else { free_for_sharers };
        explained(rest, free_from.max(ended), for_sharers)
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: if lock_testkit::is_full_tier() { 100_000 } else { 10_000 },
        rng_seed: proptest::test_runner::RngSeed::Fixed(0),
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_pass_agrees_with_trying_every_moment(
        drawn in prop::collection::vec(
            (0..12_u64, 0..6_u64, 0..8_u64, prop::option::of(0..8_u64), any::<bool>()), 0..5,
        ),
    ) {
        let drawn = drawn.iter().zip(1..);
        let leases: Vec<ObservedLease> = drawn.map(|((invoked, took, lasts, released, reads), token)| ObservedLease {
            // Beliefs are checked separately.
            believed_until: Duration::ZERO,
            released: released.map(|after| at(invoked + after)),
            share: if *reads { Share::Read } else { Share::Lock },
            ..lease(token, *invoked, invoked + took, invoked + lasts)
        }).collect();
        let pass = verdict(leases.clone());
        prop_assert_eq!(pass.is_ok(), explained(&leases, 0, 0), "{:?}", pass);
    }
}
