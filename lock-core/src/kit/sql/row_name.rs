//! Row names, which keep a lock and a semaphore of the same name apart.

use crate::contract::Claim;
use crate::types::{LockName, Space};

/// The first character of a semaphore's row name. No lock name can contain it.
const SEMAPHORE_MARK: char = '\u{1}';

/// The row name of a lock or semaphore.
pub fn row_name(name: &LockName, space: Space) -> String {
    match space {
        Space::Locks => name.to_string(),
        Space::Permits => format!("{SEMAPHORE_MARK}{name}"),
    }
}

/// The row name of this claim's lock or semaphore.
pub fn row_name_of(claim: &Claim) -> String {
    row_name(claim.name(), claim.share().space())
}

/// A string that sorts bytewise just before the row names of a space.
pub fn before_first(space: Space) -> String {
    match space {
        // The highest character that sorts before every valid lock name.
        Space::Locks => "\u{1f}".to_owned(),
        Space::Permits => SEMAPHORE_MARK.to_string(),
    }
}

/// The name of the lock or semaphore with this row name; `None` if it is invalid.
pub fn name_of_row(row_name: &str) -> Option<LockName> {
    LockName::new(row_name.strip_prefix(SEMAPHORE_MARK).unwrap_or(row_name)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_names_keep_the_spaces_apart_and_the_order_of_names() {
        let (a, b) = (LockName::new(" a").unwrap(), LockName::new("b").unwrap());
        for space in [Space::Locks, Space::Permits] {
            assert!(before_first(space) < row_name(&a, space) && row_name(&a, space) < row_name(&b, space));
            assert_eq!(name_of_row(&row_name(&a, space)), Some(a.clone()));
        }
        assert!(row_name(&b, Space::Permits) < before_first(Space::Locks));
    }
}
