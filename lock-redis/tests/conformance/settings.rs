//! The settings of the suite's servers.

use lock_testkit::RedisUser;

/// The settings of a server that syncs every write.
const SYNCED: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

/// The settings of a synced server whose user has the documented privileges plus `privileges`.
pub(crate) fn synced_for_user(privileges: &[&'static str]) -> Vec<&'static str> {
    RedisUser::settings(&[privileges, SYNCED].concat())
}
