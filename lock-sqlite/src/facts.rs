//! The facts on which the guarantees of a lock file depend.

use std::path::Path;

use lock_core::{Fact, Fault, Filesystem};
use rusqlite::Connection;

/// `PRAGMA synchronous` from which a grant is on the disk before it is answered: `full`.
const SYNCHRONOUS_FULL: i64 = 2;

/// The facts about a lock file and a connection to it.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    pub(crate) filesystem: Fact,
    pub(crate) synchronous: Fact,
}

impl Facts {
    pub(crate) fn probe(path: &Path, db: &Connection, durable: Option<bool>) -> Facts {
        Facts {
            filesystem: Filesystem::durability(path).declared_durable(durable),
            synchronous: synchronous(db.query_row("pragma synchronous", [], |row| row.get(0))),
        }
    }

    pub(crate) fn all(&self) -> [&Fact; 2] {
        [&self.filesystem, &self.synchronous]
    }
}

fn synchronous(level: rusqlite::Result<i64>) -> Fact {
    const CODE: &str = "synchronous";
    const REMEDY: &str = "use the SQLite that leasehold bundles";
    let fact = match level {
        Ok(SYNCHRONOUS_FULL..) => Fact::confirmed(CODE, "each grant is synced"),
        Ok(level) => Fact::refuted(CODE, format!("grants are not synced: the level is {level}, not 2 (full)"), REMEDY),
        Err(error) => Fact::unknown(CODE, format!("cannot read the level: {error}"), REMEDY),
    };
    fact.protects(Fault::PowerLoss)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_level_that_syncs_each_commit_holds() {
        let holds = [Ok(0), Ok(1), Ok(2), Ok(3), Err(rusqlite::Error::InvalidQuery)].map(|l| synchronous(l).holds());
        assert_eq!(holds, [false, false, true, true, false]);
    }
}
