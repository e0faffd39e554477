//! Notes in the meta table that a standby exists, for processes that cannot see it.

use crate::database::Database;
use crate::statement::Statement;

const RECORD: &str = "update {m} set standby_seen = clock_timestamp()
    where id = 1 and (standby_seen is null or standby_seen < clock_timestamp() - interval '1 day')";

/// True if `primary_conninfo` is set, and null for a role that may not read it.
const HAS_CONNINFO: &str = "case when pg_has_role('pg_read_all_settings', 'usage')
    then current_setting('primary_conninfo', true) <> '' end";

/// Records a connected standby, for processes that connect while it is away.
pub(crate) async fn record_standby(database: &Database) {
    record(database, RECORD).await;
}

/// Records the sign that ordinary roles may not read, so that it counts for them too.
pub(crate) async fn record_hidden_sign(database: &Database) {
    record(database, &format!("{RECORD} and {HAS_CONNINFO}")).await;
}

async fn record(database: &Database, sql: &str) {
    let statement = Statement::new("recording a standby", database.config().table.with_names(sql));
    if let Err(failed) = database.run(&statement, &[]).await {
        let error = failed.error;
        tracing::debug!(target: "leasehold", store = "postgres", %error, "could not record that a standby exists");
    }
}
