//! [`PrimaryCheck`]: verifies that a connection still leads to the primary.
//!
//! The check is repeated before each message and after each write, so holders and watchers leave a former primary even
//! if their user could still write there. Only a waiter's poll of its queue position omits it. The poll that a
//! process's first waiters share includes it.

use lock_core::kit::{Cause, FailOver};
use lock_core::{Error, ErrorKind, Result};

use crate::client::variables::Variables;
use crate::error::READ_ONLY_SERVER;

/// Verifies that a connection still leads to the primary.
///
/// The server's own refusals are not enough: a read-only server answers reads, a privileged user may write
/// to it, and a group member without a majority lets commits hang.
#[derive(Debug)]
pub(crate) struct PrimaryCheck {
    /// A statement that fails, and thereby ends its message, unless the server is the primary.
    pub(crate) statement: String,
    /// The same check as a condition. `None` if it cannot be part of a logged statement.
    pub(crate) condition: Option<String>,
}

/// The variables that the check is derived from, besides [`READ_ONLY`].
pub(crate) const CLUSTER_VARIABLES: [&str; 4] = [
    "group_replication_enforce_update_everywhere_checks",
    "group_replication_group_name",
    "group_replication_single_primary_mode",
    "wsrep_on",
];

/// The settings with which an operator forbids writes.
pub(crate) const READ_ONLY: [&str; 5] =
    ["read_only", "super_read_only", "innodb_read_only", "transaction_read_only", "tx_read_only"];

/// Fails unless the server is online in its group and has a majority. Unlike the tables of the performance
/// schema, it needs no privilege.
pub(crate) const IS_GROUP_MEMBER: &str = "group_replication_get_communication_protocol() is not null";

impl PrimaryCheck {
    pub(crate) fn new(variables: &Variables) -> PrimaryCheck {
        let transactions = ["transaction_read_only", "tx_read_only"];
        let transactions = transactions.into_iter().find(|name| !variables.get(name).is_empty());
        // From MariaDB 12 on, read_only is an enumeration.
        let is_off = |name| format!("concat(@@global.{name}) in ('0', 'OFF')");
        let mut conditions: Vec<_> = std::iter::once("read_only").chain(transactions).map(is_off).collect();
        conditions.extend(variables.is_group().then(|| IS_GROUP_MEMBER.to_owned()));
        let condition = conditions.join(" and ");
        PrimaryCheck {
            // 1 is the session's value, and 2 is an error.
            statement: format!("set session unique_checks = if({condition}, 1, 2)"),
            // A replica would evaluate it with its own settings.
            condition: (!variables.logs_statements() && !variables.is_group()).then_some(condition),
        }
    }
}

/// Returns true for the error of [`check_writable`].
pub(crate) fn is_read_only_server(error: &Error) -> bool {
    error.kind() == ErrorKind::Unavailable && error.has_cause(Cause::ReadOnlyServer)
}

/// Refuses a server on which an operator has forbidden writes.
pub(crate) fn check_writable(server: &str, variables: &Variables) -> Result<()> {
    let is_off = |value: &str| ["", "0"].contains(&value) || value.eq_ignore_ascii_case("off");
    let Some(name) = READ_ONLY.iter().find(|name| !is_off(variables.get(name))) else { return Ok(()) };
    let text = format!("{server}: {READ_ONLY_SERVER} ({name} is on)");
    Err(Error::refused(ErrorKind::Unavailable, text).with_cause(Cause::ReadOnlyServer))
}

/// Refuses a multi-primary group, unless the operator has accepted that it has no fence.
pub(crate) fn check_group_mode(server: &str, variables: &Variables, failover: Option<FailOver>) -> Result<()> {
    if !variables.is_multi_primary_group() {
        return Ok(());
    }
    let reason = if variables.is_on("group_replication_enforce_update_everywhere_checks") {
        "group_replication_enforce_update_everywhere_checks rejects the tables' foreign keys; use single-primary mode"
    } else if failover != Some(FailOver::Asynchronous) {
        "row locks are local to one member, so a fenced transaction can admit a stale holder; use single-primary \
         mode, or set failover=asynchronous for efficiency locks without that fence"
    } else {
        return Ok(());
    };
    Err(Error::invalid_config(format!("{server}: the group is in multi-primary mode, where {reason}")))
}
