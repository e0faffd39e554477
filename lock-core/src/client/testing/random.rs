//! [`Random`]: a seeded generator of numbers.

use std::mem::DropGuard;
use std::time::Duration;

use crate::types::random::REPLACEMENT;

/// A seeded random number generator (SplitMix64) for repeatable runs. It is not cryptographically secure.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// A generator with this seed.
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Runs `test` with this thread's holders, realms and jitter drawn from this generator instead
    /// of the operating system.
    ///
    /// On a current-thread runtime with paused time, a test then repeats exactly. Do not use it with
    /// a store that other threads or processes share: equal seeds give equal holders.
    pub fn supply<T>(mut self, test: impl FnOnce() -> T) -> T {
        let source = move || u128::from(self.next_u64()) << 64 | u128::from(self.next_u64());
        let previous = REPLACEMENT.replace(Some(Box::new(source)));
        let _restore = DropGuard::new(previous, |previous| REPLACEMENT.set(previous));
        test()
    }

    /// The next number.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `end`; 0 if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        if end == 0 { 0 } else { self.next_u64() % end }
    }

    /// True with probability 1 / `times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// A duration below `end`, in whole microseconds.
    pub fn duration_below(&mut self, end: Duration) -> Duration {
        Duration::from_micros(self.below(end.as_micros() as u64))
    }

    /// Picks one of the choices, which must not be empty.
    pub fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        match choices {
            [only] => *only,
            choices => choices[self.below(choices.len() as u64) as usize],
        }
    }
}
