//! The guarantees of a quorum, and the realm of its tokens.

use crate::contract::LockStore;
use crate::types::{
    ClockKind, Error, ErrorKind, Expiry, Fault, Faults, Guarantees, Offer, Offers, Realm, Result, WaitStyle,
};

/// The features that a quorum offers if its members do. A conversion applied by only half of the members has no
/// sound meaning, and counting permits by majority is unsound: the model finds three holders of two permits
/// over three members.
pub(crate) const OFFERS: Offers = Offers::of(&[Offer::Read, Offer::Linger]);

/// The guarantees of a quorum of `members` members, of which those in `reachable` are up.
///
/// The quorum has only the guarantees that *every* member has, since a fault may affect all of them. It also
/// survives the loss of a minority, if there is one. A majority of durable counters is not enough: the fence
/// model finds duplicate tokens as soon as one member in three loses its counter.
pub(super) fn of(reachable: &[(usize, &dyn LockStore)], members: usize) -> Result<Guarantees> {
    let minority = if members >= 3 { Fault::MinorityLoss.into() } else { Faults::NONE };
    let mut records = Faults::ALL;
    let mut tokens = Some(Faults::ALL);
    let mut clock = ClockKind::BootTime;
    let mut offers = OFFERS;
    for (at, member) in reachable {
        let promised = member.guarantees();
        clock = weaker(clock, expiry_clock(*at, &promised)?);
        records = common(records, promised.records_survive);
        offers = offers - (Offers::ALL - promised.offers);
        tokens = match (tokens, tokens_of(*member)) {
            (Some(so_far), Some(theirs)) => Some(common(so_far, theirs)),
            _ => None,
        };
    }
    let promised = Guarantees::NONE
        .records_survive(records | minority)
        .expiry(Expiry::Ttl(clock))
        .waiting(WaitStyle::Polled)
        .offers(offers);
    Ok(match tokens {
        None => promised,
        Some(tokens) => promised.tokens_survive(tokens | minority),
    })
}

/// Checks that a late member's guarantees cover the quorum's, which were computed without it.
pub(super) fn check_member(at: usize, member: &dyn LockStore, quorum: &Guarantees) -> Result<()> {
    let promised = member.guarantees();
    let minority = Faults::from(Fault::MinorityLoss);
    let clock = expiry_clock(at, &promised)?;
    let has_clock = matches!(quorum.expiry, Some(Expiry::Ttl(least)) if weaker(least, clock) == least);
    let keeps_records = promised.records_survive.contains(quorum.records_survive - minority);
    let keeps_tokens = match quorum.tokens_survive {
        Some(least) => tokens_of(member).is_some_and(|tokens| tokens.contains(least - minority)),
        None => true,
    };
    if has_clock && keeps_records && keeps_tokens && promised.offers.contains(quorum.offers) {
        return Ok(());
    }
    let text = "it cannot vote because its guarantees are weaker than those the quorum was opened with";
    Err(Error::refused(ErrorKind::TooWeak, text))
}

/// The clock that expires a member's leases.
fn expiry_clock(at: usize, promised: &Guarantees) -> Result<ClockKind> {
    match promised.expiry {
        Some(Expiry::Ttl(clock)) => Ok(clock),
        _ => Err(Error::invalid_config(format!(
            "member {} of the quorum cannot vote: a quorum needs leases with individual TTLs, but this store's \
             leases end with a session or connection",
            at + 1
        ))),
    }
}

/// Faults that the tokens of a member survive, if it can raise them.
fn tokens_of(member: &dyn LockStore) -> Option<Faults> {
    let faults = member.guarantees().tokens_survive?;
    if member.token_raiser().is_some() { Some(faults) } else { None }
}

fn common(a: Faults, b: Faults) -> Faults {
    a - (Faults::ALL - b)
}

fn weaker(a: ClockKind, b: ClockKind) -> ClockKind {
    match (a, b) {
        (ClockKind::Wall, _) | (_, ClockKind::Wall) => ClockKind::Wall,
        (ClockKind::Monotonic, _) | (_, ClockKind::Monotonic) => ClockKind::Monotonic,
        (ClockKind::BootTime, ClockKind::BootTime) => ClockKind::BootTime,
    }
}

/// The realm of a quorum whose members keep no seat map and have these realms, in any order.
pub(super) fn realm(members: impl Iterator<Item = Realm>) -> Realm {
    let mut realms: Vec<_> = members.collect();
    realms.sort_by(|a, b| a.as_str().cmp(b.as_str()));
    // 128-bit FNV-1a prevents accidental collisions, and forging a realm gains nothing. Each realm is
    // terminated by a byte that is invalid in UTF-8, so different lists never hash the same bytes.
    const FNV_OFFSET_BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const FNV_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let mut hash = FNV_OFFSET_BASIS;
    for realm in &realms {
        for byte in realm.as_str().bytes().chain([0xff]) {
            hash = (hash ^ u128::from(byte)).wrapping_mul(FNV_PRIME);
        }
    }
    Realm::new(format!("quorum:{hash:032x}"))
}
