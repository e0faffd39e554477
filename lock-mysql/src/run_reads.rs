//! [`RunReads`]: the statements that read run records, which depend on the kind of cluster.

use crate::statement::Statement;
use crate::variables::Variables;

/// The condition for rows that are not records, in a table `a`.
pub(crate) const IS_NO_RECORD: &str = "left(a.name, 1) <> x'02'";

const READ: &str = "select value from {s} where name = concat(x'02', $1)";

const LIST: &str = "select substring(name, 2) as job from {s}
    where name > concat(x'02', $1) and name < x'03' order by name limit $2";

/// The statements that read records.
#[derive(Debug)]
pub(crate) struct RunReads {
    pub(crate) read: Statement,
    pub(crate) list: Statement,
}

impl RunReads {
    pub(crate) fn new(variables: &Variables) -> RunReads {
        // A member of a multi-primary cluster must first apply what the others have committed.
        let catch_up = match () {
            () if variables.is_on("wsrep_on") => Some(("wsrep_sync_wait", "1")),
            () if variables.is_multi_primary_group() => Some(("group_replication_consistency", "'BEFORE'")),
            () => None,
        };
        let make = |select: &str| {
            // A proxy sends a transaction to the primary.
            let mut sql = format!("start transaction; {select}; commit");
            if let Some((setting, value)) = catch_up {
                sql = format!("set session {setting} = {value}; {sql}; set session {setting} = default");
            }
            Statement::new("reading run records", sql)
        };
        RunReads { read: make(READ), list: make(LIST) }
    }
}
