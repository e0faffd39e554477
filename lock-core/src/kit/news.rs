//! [`has_news`]: tells if holders or their values have changed.

use crate::types::{FencingToken, HeldBy};

/// True if the holders `now` are others than those that were `seen`, or show other values: what
/// [`Publisher::changed`](crate::Publisher::changed) waits for. Times are no news, and neither are
/// names that are only blocked.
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
    fn another_holder_or_value_is_news_and_a_time_or_a_blocked_name_is_not() {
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
