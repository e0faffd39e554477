//! [`try_fence`]: compares a custom fence with the reference implementation.

use lock_core::{Fence, FencingToken, LockName, Realm, Share, random};

use crate::Random;

const NAMES: u64 = 50;
const TOKENS: u64 = 30;

/// Adjacent numbers, and boundaries at which text, floating-point or signed comparisons go wrong.
const NUMBERS: [u64; 12] =
    [0, 1, 2, 3, 9, 10, 11, 1 << 53, (1 << 53) + 1, i64::MAX as u64, i64::MAX as u64 + 1, u64::MAX];

/// Tests a custom fence, such as a database function. It receives random exclusive and shared tokens for new names, and
/// must admit exactly those that a [`Fence`] admits.
///
/// # Panics
///
/// At the first answer that differs.
pub async fn try_fence(mut admits: impl AsyncFnMut(&LockName, &FencingToken) -> bool) {
    for seed in 0..NAMES {
        let mut random = Random::new(seed);
        let (model, realm) = (Fence::in_memory(), Realm::fresh("trial"));
        let name =
            LockName::new(format!("{seed} {}", random::hex128())).expect("BUG: the name is within the length limit");
        let mut history = Vec::new();
        for _ in 0..TOKENS {
            let realm = if random.one_in(10) { Realm::new("another:realm") } else { realm.clone() };
            // Use a narrow range for each name, or nearly every token would be refused.
            let number = NUMBERS[(seed % 9 + random.below(4)) as usize];
            let share = random.one_of(&[Share::Lock, Share::Read]);
            let token = FencingToken::new(realm, number).of_share(share);
            let expected = model.enter(&name, &token).await.is_ok();
            assert_eq!(admits(&name, &token).await, expected, "seed {seed}: {token} after {history:?}");
            history.push(token);
        }
    }
}
