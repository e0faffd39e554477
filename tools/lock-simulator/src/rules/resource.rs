//! [`Resource`]: what the lock protects.

use lock_core::{Fence, FencingToken, LockName, Realm};

/// The same counter behind several fences. An exclusive holder reads and increments it. A shared holder reads it twice,
/// and must see no change.
pub(crate) struct Resource([Counter; 4]);

/// A counter behind a fence.
struct Counter {
    fence: Marks,
    value: u64,
    anomalies: Anomalies,
}

/// The marks of a fence.
enum Marks {
    /// The real fence, with one mark for exclusive tokens and one for all tokens.
    Two(Fence),
    /// The highest token of all.
    OfAll(Option<FencingToken>),
    /// The highest exclusive token.
    OfExclusive(Option<FencingToken>),
    /// No fence.
    None,
}

/// The anomalies seen behind one fence.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Anomalies {
    /// The number of lost updates and non-repeatable reads.
    pub(crate) conflicts: u64,
    /// Number of refusals of holders whose lease was valid.
    pub(crate) refusals: u64,
}

/// The anomalies of one or more runs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FenceAnomalies {
    pub(crate) two_marks: Anomalies,
    pub(crate) one_mark: Anomalies,
    pub(crate) exclusive_mark: Anomalies,
    pub(crate) no_fence: Anomalies,
}

/// What a holder has read behind each fence that admitted it.
pub(crate) type Seen = [Option<u64>; 4];

impl Resource {
    pub(crate) fn new() -> Resource {
        let fences = [Marks::Two(Fence::in_memory()), Marks::OfAll(None), Marks::OfExclusive(None), Marks::None];
        Resource(fences.map(|fence| Counter { fence, value: 0, anomalies: Anomalies::default() }))
    }

    /// Reads the counters behind the fences that admit this token.
    pub(crate) fn read(&mut self, token: &FencingToken, is_valid: bool) -> Seen {
        self.0.each_mut().map(|counter| counter.admit(token, is_valid).then_some(counter.value))
    }

    /// Completes an access that read `seen`, by incrementing or reading again. Returns true if the real fence admitted
    /// it.
    pub(crate) fn finish(&mut self, token: &FencingToken, is_valid: bool, seen: Seen) -> bool {
        let mut admitted = [false; 4];
        for ((counter, seen), admitted) in self.0.iter_mut().zip(seen).zip(&mut admitted) {
            let Some(seen) = seen.filter(|_| counter.admit(token, is_valid)) else { continue };
            *admitted = true;
            counter.anomalies.conflicts += u64::from(counter.value != seen);
            counter.value += u64::from(!token.is_shared());
        }
        admitted[0]
    }

    pub(crate) fn fence_anomalies(&self) -> FenceAnomalies {
        let [two_marks, one_mark, exclusive_mark, no_fence] = self.0.each_ref().map(|counter| counter.anomalies);
        FenceAnomalies { two_marks, one_mark, exclusive_mark, no_fence }
    }
}

impl Counter {
    fn admit(&mut self, token: &FencingToken, is_valid: bool) -> bool {
        let is_admitted = self.fence.admit(token);
        // Tokens of different realms are unordered, and a fence admits only one realm.
        let is_foreign = self.fence.realm().is_some_and(|realm| realm != *token.realm());
        self.anomalies.refusals += u64::from(is_valid && !is_admitted && !is_foreign);
        is_admitted
    }
}

impl Marks {
    /// The realm whose tokens it admits.
    fn realm(&self) -> Option<Realm> {
        match self {
            Marks::Two(fence) => fence.realm().unwrap(),
            Marks::OfAll(highest) | Marks::OfExclusive(highest) => highest.as_ref().map(|token| token.realm().clone()),
            Marks::None => None,
        }
    }

    fn admit(&mut self, token: &FencingToken) -> bool {
        let (highest, raises) = match self {
            Marks::Two(fence) => return fence.raise(&LockName::new("job").unwrap(), token).is_ok(),
            Marks::OfAll(highest) => (highest, true),
            Marks::OfExclusive(highest) => (highest, !token.is_shared()),
            Marks::None => return true,
        };
        let is_admitted = highest.as_ref().is_none_or(|highest| token >= highest);
        if is_admitted && raises {
            *highest = Some(token.clone());
        }
        is_admitted
    }
}

impl FenceAnomalies {
    pub(crate) fn add(&mut self, other: FenceAnomalies) {
        for (sum, other) in [
            (&mut self.two_marks, other.two_marks),
            (&mut self.one_mark, other.one_mark),
            (&mut self.exclusive_mark, other.exclusive_mark),
            (&mut self.no_fence, other.no_fence),
        ] {
            sum.conflicts += other.conflicts;
            sum.refusals += other.refusals;
        }
    }
}
