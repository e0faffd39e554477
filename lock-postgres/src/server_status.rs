//! [`ServerStatus`]: the settings and standbys of a server, and the guarantees that follow from
//! them.

use std::time::{Duration, SystemTime};

use lock_core::kit::ClockOffset;
use lock_core::{ClockKind, Expiry, Fact, Fault, Faults, Guarantees, LeaseLimits, Offer, Offers, Result, WaitStyle};
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::config::Mode;
use crate::connection::ConnectionKind;
use crate::database::Database;
use crate::error;
use crate::replication::{READ_SENDERS, READ_SIGNS, Senders, Standbys, record_hidden_sign, record_standby};
use crate::statement::Statement;
use crate::tables::{SharesTable, TableInfo};

/// The settings and standbys of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerStatus {
    pub(crate) server: String,
    /// The facts from which the guarantees follow.
    pub(crate) facts: Vec<Fact>,
    pub(crate) version: i32,
    pub(crate) connection: ConnectionKind,
    pub(crate) shares: SharesTable,
    /// `None` if no lease ends by its clock.
    pub(crate) clock: Option<ClockOffset>,
}

/// The guarantees of lease rows on a server that syncs every commit, where no standby that lacks a
/// commit can take over.
///
/// A lease ends by the server's wall clock, so that a step of that clock ends or prolongs it, and a
/// pause of the machine may be followed by one; a token does not notice.
pub(crate) const AT_BEST: Guarantees =
    guarantees_with(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver]), TOKENS_AT_BEST)
        .offers(Offers::ALL)
        .run_records(true)
        .holder_times(true);

const TOKENS_AT_BEST: Faults =
    Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]);

/// What needs no table of shares.
const OFFERS_WITHOUT_SHARES: Offers = Offers::of(&[Offer::Publish, Offer::Linger]);

const fn guarantees_with(records: Faults, tokens: Faults) -> Guarantees {
    Guarantees::NONE
        .records_survive(records)
        .tokens_survive(tokens)
        .expiry(Expiry::Ttl(ClockKind::Wall))
        .waiting(WaitStyle::Notified)
}

const READ_STATUS: &str = "select current_setting('fsync') = 'on' as syncs,
    current_setting('full_page_writes') = 'on' as whole_pages,
    current_setting('synchronous_standby_names') as names,
    current_setting('server_version_num')::integer as version,
    (extract(epoch from clock_timestamp()) * 1000000)::bigint as clock";

const ACTION: &str = "inspecting the server";

impl ServerStatus {
    /// Reads the status. `table` is `None` if the tables could not be read.
    pub(crate) async fn read(database: &Database, table: Option<&TableInfo>) -> Result<ServerStatus> {
        let asked = SystemTime::now();
        let reply = database.run(&Statement::new(ACTION, READ_STATUS), &[]).await?;
        let row = reply.rows.first().ok_or_else(|| error::unexpected_reply(&reply.server, ACTION))?;
        let unexpected = |_: sqlx::Error| error::unexpected_reply(&reply.server, ACTION);
        let config = database.config();
        let micros: i64 = row.try_get("clock").map_err(unexpected)?;
        let clock = ClockOffset::of(Duration::from_micros(micros.unsigned_abs()), asked);
        let standbys = Standbys {
            setting: row.try_get("names").map_err(unexpected)?,
            hosts: config.hosts.len(),
            was_seen: table.is_some_and(|table| table.has_seen_standby),
            senders: probe(database, READ_SENDERS, Senders::decode).await,
            signs: probe(database, READ_SIGNS, |row| row.try_get("signs")).await,
        };
        if standbys.senders.as_ref().is_ok_and(|senders| senders.connected > 0) {
            record_standby(database).await;
        } else if standbys.signs.iter().flatten().any(|sign| sign.starts_with("primary_conninfo")) {
            record_hidden_sign(database).await;
        }
        let flag = |column: &str| row.try_get::<bool, _>(column).map_err(unexpected);
        let facts = [
            fsync_fact(flag("syncs")?, flag("whole_pages")?).declared_durable(config.durable),
            table_fact(table.is_some_and(|table| table.is_logged)),
            standbys.fact(config.failover),
        ];
        Ok(ServerStatus {
            server: reply.server.to_string(),
            facts: facts.map(|fact| fact.about(&*reply.server)).into(),
            version: row.try_get("version").map_err(unexpected)?,
            connection: database.kind(),
            shares: table.map_or(SharesTable::Missing, |table| table.shares),
            clock: (config.mode == Mode::Rows).then_some(clock),
        })
    }

    /// The guarantees of a store on this server.
    pub(crate) fn guarantees(&self, mode: Mode) -> Guarantees {
        let at_best = match mode {
            Mode::Rows => {
                let waiting =
                    if self.connection == ConnectionKind::Direct { WaitStyle::Notified } else { WaitStyle::Polled };
                let offers = if self.shares == SharesTable::Ready { Offers::ALL } else { OFFERS_WITHOUT_SHARES };
                guarantees_with(AT_BEST.records_survive, TOKENS_AT_BEST)
                    .waiting(waiting)
                    .offers(offers)
                    .run_records(true)
                    .holder_times(true)
            }
            // An advisory lock lives in the server's memory, as long as the connection that has it.
            Mode::Advisory(form) => guarantees_with(Faults::NONE, TOKENS_AT_BEST)
                .numeric_names(form == crate::key::KeyForm::Raw)
                .expiry(Expiry::Connection)
                .waiting(WaitStyle::Polled)
                .limits(LeaseLimits::NONE.ends_with_process()),
        };
        at_best.given(&self.facts)
    }
}

fn fsync_fact(has_fsync: bool, has_full_page_writes: bool) -> Fact {
    let on = |is_on| if is_on { "on" } else { "off" };
    let seen = format!("fsync {}, full_page_writes {}", on(has_fsync), on(has_full_page_writes));
    let fact = match has_fsync && has_full_page_writes {
        true => Fact::confirmed("fsync", seen),
        false => Fact::refuted(
            "fsync",
            format!("{seen}: a power loss can lose locks and tokens"),
            "turn both on, or declare durable=true if the service's storage keeps every commit",
        ),
    };
    fact.protects(Fault::PowerLoss)
}

fn table_fact(is_logged: bool) -> Fact {
    let fact = match is_logged {
        true => Fact::confirmed("table", "the table is WAL-logged"),
        false => Fact::refuted(
            "table",
            "the table is unlogged, so a crash empties it and tokens restart",
            "run alter table … set logged",
        ),
    };
    fact.protects(AT_BEST.records_survive)
}

/// Runs a query that the server may refuse. The error is the reason.
pub(crate) async fn probe<T>(
    database: &Database,
    sql: &str,
    decode: fn(&PgRow) -> sqlx::Result<T>,
) -> Result<T, String> {
    let reply = database.run(&Statement::new(ACTION, sql), &[]).await.map_err(|failed| error::cause(&failed.error))?;
    reply.rows.first().ok_or(sqlx::Error::RowNotFound).and_then(decode).map_err(|failed| failed.to_string())
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;

    fn server() -> ServerStatus {
        ServerStatus {
            server: "here".to_owned(),
            facts: vec![fsync_fact(true, true), table_fact(true)],
            version: 150_000,
            connection: ConnectionKind::Direct,
            shares: SharesTable::Ready,
            clock: None,
        }
    }

    fn tokens(server: &ServerStatus) -> Faults {
        server.guarantees(Mode::Rows).tokens_survive.unwrap()
    }

    /// The codes of the findings that are worse than a plain fact.
    fn warnings(server: &ServerStatus) -> Vec<&'static str> {
        let findings = server.findings().into_iter();
        findings.filter(|finding| finding.severity > Severity::Info).map(|finding| finding.code).collect()
    }

    #[test]
    fn a_server_alone_promises_all_and_is_enough_for_correctness() {
        assert_eq!(server().guarantees(Mode::Rows), AT_BEST);
        assert!(AT_BEST.shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
        assert_eq!(warnings(&server()), [] as [&str; 0]);
    }

    #[test]
    fn what_is_not_synced_or_logged_is_not_promised() {
        let lazy = ServerStatus { facts: vec![fsync_fact(false, true)], ..server() };
        assert_eq!(AT_BEST.tokens_survive.unwrap() - tokens(&lazy), Fault::PowerLoss.into());
        assert_eq!(warnings(&lazy), ["fsync"]);
        let unlogged = ServerStatus { facts: vec![table_fact(false)], ..server() };
        assert!(!tokens(&unlogged).contains(Fault::Crash.into()));
        assert!(unlogged.guarantees(Mode::Rows).records_survive.is_empty());
        assert_eq!(warnings(&unlogged), ["table"]);
    }

    #[test]
    fn an_old_server_and_a_pooler_are_found() {
        let old = ServerStatus { version: 120_017, connection: ConnectionKind::Pooled, ..server() };
        assert_eq!(warnings(&old), ["version", "pooler"]);
        assert!(old.findings()[0].text.starts_with("12.17 "), "{:?}", old.findings());
    }
}
