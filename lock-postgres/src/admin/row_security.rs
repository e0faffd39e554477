//! Refuses row-level security that can hide rows from this user. A hidden reader would not keep a writer out.

use lock_core::{Error, ErrorKind, Result};

use crate::client::Client;
use crate::layout::statement::{Statement, Value};

const ACTION: &str = "inspecting the tables";

/// Each table with row-level security, and an SQL condition that is true if this user sees all of its rows. A policy
/// counts as false unless it mentions no column and matches `$1`.
///
/// The pattern alone would accept the column `name`, which is spelled like a type. So the policy's parse tree, `polqual`,
/// is searched too: there, each reference to a column is a node that starts with `{VAR `.
const CONDITIONS: &str = "select t::text as name, (
        select format('(%s) and %s', coalesce(string_agg(qual, ' or ') filter (where polpermissive), 'false'),
            coalesce(string_agg(qual, ' and ') filter (where not polpermissive), 'true'))
        from pg_policy p, pg_get_expr(p.polqual, p.polrelid) as source,
            lateral (select case when source ~ $1 and strpos(p.polqual::text, 'VAR ') = 0
                then source else 'false' end as qual) as checked
        where p.polrelid = t and p.polcmd in ('*', 'r') and p.polqual is not null
            and exists (select from unnest(p.polroles) as r where r = 0 or pg_has_role(r, 'usage'))) as condition
    from unnest(array[to_regclass('{t}'), to_regclass('{m}'), to_regclass('{s}')]) as t
    where row_security_active(t)";

/// Matches expressions that depend only on the user and the database, and so stay true for later statements.
/// Literals exclude `$`, which a statement would take for a parameter.
const DEPENDS_ONLY_ON_USER: &str = r"^('[^'$]*'|[\s(),:=<>\[\]]|\m(true|false|AND|OR|NOT|ANY|ALL|ARRAY|name|text|USER|CURRENT_USER|CURRENT_ROLE|SESSION_USER|pg_has_role|current_database)\M)*$";

pub(super) async fn check(client: &Client) -> Result<()> {
    let conditions = Statement::new(ACTION, client.config().table.with_names(CONDITIONS));
    let tables = client.run(&conditions, &[Value::text(DEPENDS_ONLY_ON_USER)]).await?;
    for table in &tables.rows {
        let name: String = tables.get(table, "name")?;
        let condition: String = tables.get(table, "condition")?;
        let reply = client.run(&Statement::new(ACTION, format!("select 1 where {condition}")), &[]).await?;
        if reply.rows.is_empty() {
            let text = format!(
                "{}: row-level security can hide rows of {name} from this user; disable it, or run `create policy \
                 leasehold on {name} to USER using (true)`",
                reply.server
            );
            return Err(Error::refused(ErrorKind::Denied, text));
        }
    }
    Ok(())
}
