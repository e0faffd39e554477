//! Finding and repairing fence rows that do not match their leases.
//!
//! Foreign keys keep the two equal, but restoring a dump bypasses them. After an inconsistent dump, a stale
//! row would admit a former holder and refuse every new one.

use std::sync::Arc;

use lock_core::Result;
use lock_sql::BoxFuture;

use crate::client::Client;
use crate::layout::record::{bytes, number};
use crate::layout::statement::{Statement, Value};
use crate::layout::statements::runs::IS_NO_RECORD;

/// Each lease table with its fence table.
const TABLES: [(&str, &str); 2] = [("{t}", "{tf}"), ("{s}", "{sf}")];

/// Returns true if the fence tables match the leases.
pub(crate) async fn are_consistent(client: &Arc<Client>) -> Result<bool> {
    for (leases, fence) in TABLES {
        for (table, other) in [(fence, leases), (leases, fence)] {
            if !unmatched(client, table, other).await?.is_empty() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Deletes stale fence rows and inserts missing ones. It writes nothing if there are none.
pub(crate) fn repair(client: &Arc<Client>) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move {
        for (leases, fence) in TABLES {
            let delete = format!("delete from {fence}");
            let insert =
                format!("insert ignore into {fence} (name, token, holder) select name, token, holder from {leases}");
            for (table, other, change) in [(fence, leases, delete), (leases, fence, insert)] {
                loop {
                    let keys = unmatched(client, table, other).await?;
                    let key = |first: usize| {
                        format!("name = ${first} and token = ${} and holder = ${}", first + 1, first + 2)
                    };
                    let rows: Vec<_> = (1..=keys.len()).step_by(3).map(key).collect();
                    let statement =
                        Statement::new("repairing the fence", format!("{change} where {}", rows.join(" or ")));
                    if keys.is_empty() || !client.run(statement.with(&keys)).await?.changed() {
                        break;
                    }
                }
            }
        }
        Ok(())
    })
}

/// The name, token and holder of some rows of `table` that `other` lacks. It reads a snapshot, and so does not
/// wait for fenced transactions.
async fn unmatched(client: &Arc<Client>, table: &str, other: &str) -> Result<Vec<Value>> {
    let sql = format!(
        "select a.name, a.token, a.holder from {table} a
         left join {other} b on b.name = a.name and b.token = a.token and b.holder = a.holder
         where b.name is null and {IS_NO_RECORD} limit 500"
    );
    let reply = client.run(Statement::new("checking the fence", sql).with(&[])).await?;
    let key = |row| {
        let column = |name| Some(Value::Bytes(bytes(row, name)??.to_vec()));
        Some([column("name")?, Value::Number(number(row, "token")?), column("holder")?])
    };
    Ok(reply.rows().filter_map(key).flatten().collect())
}
