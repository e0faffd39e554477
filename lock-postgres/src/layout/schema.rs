//! The layout of the tables, and the script that creates them.
//!
//! A fill factor of 70 keeps updates out of the indexes, and autovacuum is tuned to run early.

use std::time::Duration;

use crate::config::table::Table;
use crate::config::{Mode, PostgresConfig};
use crate::layout::realm::origin;

/// The layout version of this program.
pub(crate) const VERSION: i32 = 2;

/// How long the script waits for other runs of it.
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(60);

/// The creation script. Free rows stay until they are pruned, so that their tokens keep rising. No index covers a
/// column that lock operations change, so they never write to one. The fence needs no index either: every statement
/// that admits another holder locks the row `for update`, which conflicts with a fenced transaction's `for key share`,
/// and a renewal does not.
const SCHEMA: &str = "begin;
set local search_path = pg_catalog, pg_temp;
-- Concurrent runs wait for each other, which blocks no lock operation.
set local statement_timeout = 0;
set local lock_timeout = '{queue}s';
select pg_advisory_xact_lock(hashtext('leasehold'));
-- Lock operations would queue behind a statement that waits for a table.
set local lock_timeout = '1s';
-- Even with \"if not exists\", creating a schema needs the CREATE privilege on the database.
do $$ begin
    if to_regnamespace('\"{schema}\"') is null then
        create schema \"{schema}\";
    end if;
end $$;
create table if not exists {m} (
    id integer primary key check (id = 1),
    version integer not null,
    mode text not null,
    realm text not null,
    floor bigint not null,
    pruned_to text not null default '',
    standby_seen timestamptz
);
-- Tokens restart in a new lease table, so it needs a new realm.
update {m} set realm = '' where to_regclass('{t}') is null;
create table if not exists {t} (
    name text collate \"C\" primary key,
    holder text,
    token bigint not null check (token > 0),
    since timestamptz not null,
    expires_at timestamptz not null,
    info text,
    revoked boolean not null default false,
    waited_for boolean not null default false,
    place text
) with ({settings});
-- The realm's ID: the cluster, a random number, and a check that ties it to this table.
do $$ declare
    cluster_id bigint := 0;
    drawn bigint := ('x' || left(gen_random_uuid()::text, 8))::bit(32)::bigint;
    origin bigint := {origin};
begin
    if exists (select from {m} where realm <> '') then
        return;
    end if;
    if has_function_privilege('pg_control_system()', 'execute') then
        select system_identifier into cluster_id from pg_control_system();
    end if;
    insert into {m} as m (id, version, mode, realm, floor)
        values (1, {version}, '{mode}', lpad(to_hex(cluster_id), 16, '0') || lpad(to_hex(drawn), 8, '0')
            || lpad(to_hex((drawn + origin) % 4294967296), 8, '0'), 0)
        on conflict (id) do update set realm = excluded.realm where m.realm = '';
end $$;
-- Rows that are removed by hand raise the floor, as pruning does, so that their tokens are not issued again.
do $$ begin
    if not exists (select from pg_trigger where tgrelid = '{t}'::regclass and tgname = 'keep_tokens_delete') then
        create or replace function {keep}() returns trigger language plpgsql set search_path = pg_catalog, pg_temp
        as $keep$ declare highest bigint; begin if tg_op = 'DELETE' then select max(token) into highest from removed; \
else select max(token) into highest from {t}; end if; update {m} set floor = highest where floor < highest; \
return null; end $keep$;
        create trigger keep_tokens_delete after delete on {t} referencing old table as removed
            for each statement execute function {keep}();
        create trigger keep_tokens_truncate before truncate on {t} for each statement execute function {keep}();
    end if;
end $$;
{shares}-- What tables of layout 1 lack, and a unique index that a table may have but no statement needs.
do $$ declare unneeded text; begin
    if (select version from {m} where id = 1) < {version} then
        alter table {m} add column pruned_to text not null default '', add column standby_seen timestamptz;
        alter table {t} set ({settings});
        update {m} set version = {version} where id = 1;
    end if;
    select conname into unneeded from pg_constraint where conrelid = '{t}'::regclass and contype = 'u';
    if found then
        execute format('alter table {t} drop constraint %I', unneeded);
    end if;
end $$;
commit;
";

/// The tables for shares and waiters. They belong to layout 2, but exclusive locks also work without them.
const SHARES_SCHEMA: &str = "-- Readers, permits, and the marks of those who wait for them. A mark has no token.
create table if not exists {s} (
    name text collate \"C\" not null,
    holder text not null,
    token bigint not null,
    most bigint not null,
    since timestamptz not null,
    expires_at timestamptz not null,
    info text,
    revoked boolean not null default false,
    waited_for boolean not null default false,
    primary key (name, holder)
) with ({settings});
-- Waiters, in order. They enter again after a crash, so the table is not logged.
create unlogged table if not exists {q} (
    name text collate \"C\" not null,
    holder text collate \"C\" not null,
    place bigint not null,
    most bigint not null,
    since timestamptz not null,
    expires_at timestamptz not null,
    info text,
    primary key (name, holder),
    unique (name, place, holder)
) with ({settings});
";

/// Storage options. The server vacuums early, since each change leaves a dead row; and it does not
/// truncate the file, for which it would lock the whole table.
const TABLE_OPTIONS: &str = "fillfactor = 70, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0.02,
    autovacuum_vacuum_cost_delay = 0, vacuum_truncate = off";

/// The statements that create the tables of this configuration, or migrate those of an older
/// layout. They are idempotent.
pub(crate) fn script(config: &PostgresConfig) -> String {
    let table = &config.table;
    let schema = SCHEMA.replace("{schema}", table.schema()).replace("{origin}", &origin());
    let shares = match config.mode {
        Mode::Rows => SHARES_SCHEMA,
        Mode::Advisory(_) => "",
    };
    table
        .with_names(&schema.replace("{shares}", shares))
        .replace("{settings}", TABLE_OPTIONS)
        .replace("{keep}", &format!("\"{}\".\"{}_keep_tokens\"", table.schema(), table.name()))
        .replace("{queue}", &QUEUE_TIMEOUT.as_secs().to_string())
        .replace("{version}", &VERSION.to_string())
        .replace("{mode}", mode(config.mode))
}

/// The text for the mode in the table. A table belongs to one mode, since the two do not exclude
/// each other.
pub(crate) fn mode(mode: Mode) -> &'static str {
    match mode {
        Mode::Rows => "rows",
        Mode::Advisory(_) => "advisory",
    }
}

/// The reason why tables of this version and mode cannot be used, if there is one.
pub(crate) fn mismatch(table: &Table, wanted: Mode, version: i32, found: &str) -> Option<String> {
    if version > VERSION {
        return Some(format!(
            "the table {table} has the newer layout {version}, but this version supports layout {VERSION}; upgrade leasehold, or use another table"
        ));
    }
    if version < VERSION {
        return Some(format!(
            "the table {table} has the older layout {version}; run `leasehold init URL` to migrate it, which keeps its leases and tokens"
        ));
    }
    let wanted = mode(wanted);
    (wanted != found).then(|| {
        format!("the table {table} is for mode={found} and cannot be used with mode={wanted}; use another table")
    })
}
