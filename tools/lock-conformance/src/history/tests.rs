//! Histories with planted violations, and valid histories.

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
fn sequential_leases_pass_in_any_order() {
    assert_eq!(verdict([lease(2, 10, 12, 20), lease(1, 0, 2, 10), lease(7, 5, 21, 30)]), Ok(()));
}

#[test]
fn release_frees_before_the_ttl() {
    let released = ObservedLease { released: Some(at(5)), believed_until: at(5), ..lease(1, 0, 2, 100) };
    assert_eq!(verdict([released, lease(2, 3, 6, 50)]), Ok(()));
}

#[test]
fn early_grant_is_detected() {
    let invalidated = ObservedLease { believed_until: at(2), ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([invalidated, lease(2, 3, 9, 20)]), Err(Violation::TwoLeases(1, 2)));
}

#[test]
fn late_grant_blocks_only_from_its_grant() {
    // The second ends before the third is requested, even if the first lasts as long as it can.
    assert_eq!(verdict([lease(1, 0, 2, 10), lease(2, 1, 11, 11), lease(3, 12, 13, 20)]), Ok(()));
}

#[test]
fn repeated_and_falling_tokens_are_detected() {
    assert_eq!(verdict([lease(1, 0, 1, 2), lease(1, 5, 6, 7)]), Err(Violation::TokenRepeats(1)));
    assert_eq!(verdict([lease(1, 0, 6, 2), lease(1, 5, 6, 7)]), Err(Violation::TokenRepeats(1)));
    assert_eq!(verdict([lease(2, 0, 1, 2), lease(1, 5, 6, 7)]), Err(Violation::TokenFell(2, 1)));
}

#[test]
fn overlapping_validity_is_detected() {
    let valid_too_long = ObservedLease { believed_until: at(15), ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([valid_too_long, lease(2, 3, 12, 20)]), Err(Violation::TwoBelievers(1, 2)));
}

#[test]
fn renewal_after_the_next_grant_is_detected() {
    let renewed = ObservedLease { confirmed: vec![at(5), at(13)], ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([renewed, lease(2, 3, 12, 20)]), Err(Violation::StrangerSucceeded(1, 2)));
    let in_time = ObservedLease { confirmed: vec![at(5), at(11)], ..lease(1, 0, 2, 10) };
    assert_eq!(verdict([in_time, lease(2, 3, 12, 20)]), Ok(()));
}

#[test]
fn fence_admitting_a_stale_token_is_detected() {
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
fn overlapping_readers_pass_with_any_tokens() {
    let readers = [lease(2, 0, 2, 20), lease(1, 5, 6, 20), lease(2, 7, 8, 20)].map(|lease| share(Share::Read, lease));
    assert_eq!(verdict(readers), Ok(()));
}

#[test]
fn exceeding_the_smallest_limit_is_detected() {
    let check_shares = |shares: [Share; 3]| {
        let leases = [lease(1, 0, 1, 9), lease(2, 2, 3, 20), lease(3, 4, 5, 20)];
        verdict(shares.into_iter().zip(leases).map(|(of, lease)| share(of, lease)).collect::<Vec<_>>())
    };
    assert_eq!(check_shares([permit_of(3); 3]), Ok(()));
    assert_eq!(check_shares([permit_of(2); 3]), Err(Violation::TwoBelievers(1, 3)));
    assert_eq!(check_shares([permit_of(2), permit_of(3), permit_of(3)]), Err(Violation::TwoBelievers(1, 3)));
    assert_eq!(check_shares([permit_of(3), permit_of(3), permit_of(2)]), Err(Violation::TwoBelievers(1, 3)));
}

#[test]
fn reader_writer_overlap_is_detected() {
    for shares in [[Share::Read, Share::Write], [Share::Write, Share::Read]] {
        let [first, second] = shares;
        let found = verdict([share(first, lease(1, 0, 2, 10)), share(second, lease(2, 3, 9, 20))]);
        assert_eq!(found, Err(Violation::TwoLeases(1, 2)), "{shares:?}");
    }
}

#[test]
fn reader_has_a_writer_token_only_after_downgrade() {
    let (writer, reader) = (share(Share::Write, lease(1, 0, 1, 2)), share(Share::Read, lease(1, 2, 3, 9)));
    assert_eq!(verdict([writer.clone(), reader.clone()]), Err(Violation::TokenRepeats(1)));
    let downgraded = ObservedLease { was_downgraded: true, ..reader.clone() };
    assert_eq!(verdict([writer.clone(), downgraded.clone()]), Ok(()));
    assert_eq!(verdict([writer, downgraded, reader]), Err(Violation::TokenRepeats(1)));
}

#[test]
fn falling_token_across_shares_is_detected() {
    for shares in [[Share::Read, Share::Write], [Share::Write, Share::Read]] {
        let [first, second] = shares;
        let found = verdict([share(first, lease(2, 0, 1, 2)), share(second, lease(1, 5, 6, 7))]);
        assert_eq!(found, Err(Violation::TokenFell(2, 1)), "{shares:?}");
    }
}

#[test]
fn late_reader_confirmation_conflicts_only_with_writers() {
    let confirmed = share(Share::Read, ObservedLease { confirmed: vec![at(13)], ..lease(1, 0, 2, 10) });
    let next = |of: Share| verdict([confirmed.clone(), share(of, lease(2, 3, 12, 20))]);
    assert_eq!(next(Share::Write), Err(Violation::StrangerSucceeded(1, 2)));
    assert_eq!(next(Share::Read), Ok(()));
}

/// Searches by brute force for grant times that explain the leases. An exclusive lease is granted after all earlier
/// leases have ended, and a shared one after all earlier exclusive ones.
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
    fn single_pass_agrees_with_brute_force(
        drawn in prop::collection::vec(
            (0..12_u64, 0..6_u64, 0..8_u64, prop::option::of(0..8_u64), any::<bool>()), 0..5,
        ),
    ) {
        let drawn = drawn.iter().zip(1..);
        let leases: Vec<ObservedLease> = drawn.map(|((invoked, took, lasts, released, reads), token)| ObservedLease {
            // Validity is checked separately.
            believed_until: Duration::ZERO,
            released: released.map(|after| at(invoked + after)),
            share: if *reads { Share::Read } else { Share::Lock },
            ..lease(token, *invoked, invoked + took, invoked + lasts)
        }).collect();
        let pass = verdict(leases.clone());
        prop_assert_eq!(pass.is_ok(), explained(&leases, 0, 0), "{:?}", pass);
    }
}
