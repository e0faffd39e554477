//! [`has_news`]: detects a change of holders or their published values.

use crate::types::{FencingToken, HeldBy};

/// Returns true if the holders or their published values differ between `seen` and `now`. This is the condition
/// that [`Publisher::changed`](crate::Publisher::changed) waits for. Times and vacant entries are ignored.
pub fn has_news(now: &[HeldBy], seen: &[HeldBy]) -> bool {
    let shown = |by: &&HeldBy| !by.vacant;
    let identity =
        |by: &HeldBy| (by.holder, by.token.as_ref().map(FencingToken::number), by.value.clone(), by.info.clone());
    !now.iter().filter(shown).map(identity).eq(seen.iter().filter(shown).map(identity))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Holder;

    #[test]
    fn only_holders_and_values_count_as_changes() {
        let holder = HeldBy::holder(Holder::from_u128(1));
        let later = HeldBy { held_for: Some(std::time::Duration::from_secs(1)), ..holder.clone() };
        let shows = HeldBy { value: Some(b"x".to_vec()), ..holder.clone() };
        let vacant = HeldBy { vacant: true, ..HeldBy::holder(Holder::from_u128(2)) };
        assert!(!has_news(&[later, vacant.clone()], std::slice::from_ref(&holder)));
        assert!(!has_news(&[vacant], &[]));
        for now in [vec![shows], vec![HeldBy::holder(Holder::from_u128(3))], Vec::new()] {
            assert!(has_news(&now, std::slice::from_ref(&holder)), "{now:?}");
        }
    }
}
