//! Detects standbys that could take over without every commit, and records that they exist.
//!
//! A disconnected standby is inferred from replication slots and roles, `synchronous_standby_names`, `wal_keep_size`, a
//! later timeline, an earlier sighting, or `primary_conninfo`. Only a role with `pg_read_all_settings` can read the
//! last; its `init` or connection records the standby for all roles. Backups and logical consumers do not count.

use lock_core::kit::FailOver;
use lock_core::{Fact, Fault};
use lock_sql::Probed;
use sqlx::Row as _;
use sqlx::postgres::PgRow;

use crate::client::Client;
use crate::client::commit::SynchronousSetting;
use crate::layout::statement::Statement;

/// Reads the [`Senders`]. Backups and logical consumers are recognised by columns that every role can see.
pub(crate) const READ_SENDERS: &str = "with r as materialized (
        select r.sync_state, r.state, r.flush_lsn,
            r.application_name not in ('pg_basebackup', 'pg_receivewal', 'barman_streaming_backup', 'barman_receive_wal')
            and not exists (select from pg_stat_progress_basebackup b where b.pid = r.pid)
            and not exists (
                select from pg_replication_slots s where s.active_pid = r.pid
                    and (s.slot_type = 'logical' or s.temporary and starts_with(s.slot_name::text, 'pg_basebackup_'))
            ) as is_standby
        from pg_stat_replication r)
    select count(*) filter (where is_standby) as connected,
        count(*) filter (where is_standby and state = 'startup') as starting,
        count(*) filter (where is_standby and sync_state = 'async' and flush_lsn is not null) as unlisted,
        count(*) filter (where is_standby and sync_state is null) as hidden,
        count(*) filter (where not is_standby and sync_state <> 'async') as substitutes,
        count(*) filter (where is_standby and sync_state in ('sync', 'quorum')) as waited_for,
        count(*) filter (where sync_state <> 'async') as candidates,
        (select count(*) from pg_replication_slots where slot_type = 'physical' and not active) as idle_slots,
        not pg_has_role('pg_read_all_stats', 'usage') as is_blind
    from r";

/// Lists the signs of a disconnected standby.
pub(crate) const READ_SIGNS: &str = "select array_remove(array[
    case when left(pg_walfile_name(pg_current_wal_lsn()), 8) > '00000001'
        then 'the timeline shows an earlier failover' end,
    case when not pg_has_role('pg_read_all_settings', 'usage') then null
        when current_setting('primary_conninfo', true) <> '' then 'primary_conninfo is set' end,
    case when exists (select from pg_roles where rolreplication and rolcanlogin and not rolsuper)
        then 'a replication role exists' end,
    case when current_setting('wal_keep_size', true) <> '0' then 'wal_keep_size is set' end], null) as signs";

const CODE: &str = "standby";
const GRANT: &str = "grant it pg_read_all_stats, and access to pg_stat_replication if that was revoked";
const DECLARE: &str = "declare failover=none if no other server can take over, or failover=synchronous if only one \
                       with every commit can";

/// The server's replication connections.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Senders {
    /// Connected standbys.
    pub(crate) connected: i64,
    /// Those that have not taken their replication slot yet.
    starting: i64,
    /// Those that the setting does not name. Until its first reply, every standby shows as asynchronous.
    unlisted: i64,
    /// Those whose state this role may not see.
    hidden: i64,
    waited_for: i64,
    /// All connections whose confirmation can satisfy a commit, including those that are not standbys.
    candidates: i64,
    /// The candidates that are not standbys.
    substitutes: i64,
    /// Physical replication slots without a connection.
    idle_slots: i64,
    /// This role may not see the standbys' replication progress.
    is_blind: bool,
}

impl Senders {
    pub(crate) fn decode(row: &PgRow) -> sqlx::Result<Senders> {
        Ok(Senders {
            connected: row.try_get("connected")?,
            starting: row.try_get("starting")?,
            unlisted: row.try_get("unlisted")?,
            substitutes: row.try_get("substitutes")?,
            hidden: row.try_get("hidden")?,
            waited_for: row.try_get("waited_for")?,
            candidates: row.try_get("candidates")?,
            idle_slots: row.try_get("idle_slots")?,
            is_blind: row.try_get("is_blind")?,
        })
    }
}

/// The results of the probes. An `Err` says why one failed.
#[derive(Clone, Debug)]
pub(crate) struct Standbys {
    /// The value of `synchronous_standby_names`.
    pub(crate) setting: String,
    pub(crate) hosts: usize,
    /// The meta table records an earlier standby.
    pub(crate) was_seen: bool,
    pub(crate) senders: Probed<Senders>,
    pub(crate) signs: Probed<Vec<String>>,
}

impl Standbys {
    /// The fact that no server can take over without every commit.
    pub(crate) fn fact(&self, declared: Option<FailOver>) -> Fact {
        let setting = SynchronousSetting::parse(&self.setting);
        // No declaration makes up for this: a commit whose wait is cancelled would count without the standby.
        let is_blind = !matches!(self.senders, Ok(Senders { is_blind: false, .. }));
        if declared == Some(FailOver::Synchronous) && setting.required > 0 && is_blind {
            return self.unconfirmed_fact().protects(Fault::FailOver);
        }
        let fact = match &self.senders {
            Ok(senders) if setting.required > 0 => self.synchronous_fact(setting, senders),
            Ok(senders) if senders.connected > 0 => lagging("synchronous_standby_names is empty"),
            _ => self.lone_fact(),
        };
        let fact = fact.protects(Fault::FailOver);
        FailOver::declare(declared, fact)
    }

    /// The fact for a synchronous standby whose progress cannot be read.
    fn unconfirmed_fact(&self) -> Fact {
        const REASON: &str = "this role cannot check that the synchronous standby has a commit";
        match &self.senders {
            Err(refusal) if !refusal.is_denied => {
                let remedy = "use a server that reports its standbys in pg_stat_replication";
                Fact::unknown(CODE, format!("{REASON} ({})", refusal.text), remedy)
            }
            _ => Fact::unknown(CODE, REASON, GRANT),
        }
    }

    /// Returns a warning if commits are waiting for a synchronous standby.
    pub(crate) fn absence(&self) -> Option<String> {
        let senders = self.senders.as_ref().ok()?;
        let required = SynchronousSetting::parse(&self.setting).required;
        if senders.hidden > 0 || senders.candidates >= required {
            return None;
        }
        let connected = senders.candidates;
        Some(format!(
            "{connected} of {required} synchronous standbys are connected, so no lock can be granted or renewed; start \
             the others, or correct synchronous_standby_names"
        ))
    }

    /// The setting decides. A disconnected standby is only an outage, because no commit completes without it.
    fn synchronous_fact(&self, setting: SynchronousSetting, senders: &Senders) -> Fact {
        let other_hosts = i64::try_from(self.hosts).unwrap_or(i64::MAX) - 1;
        let known = [
            senders.connected,
            senders.connected - senders.starting + senders.idle_slots,
            senders.candidates,
            setting.required.saturating_add(senders.unlisted),
            setting.named,
            other_hosts,
        ];
        let known = known.into_iter().fold(0, i64::max);
        let required = setting.required;
        if known > required {
            return lagging(&format!("a commit waits for {required} of {known} standbys"));
        }
        if senders.hidden > 0 || (senders.is_blind && senders.waited_for < required) {
            let reason = "this role cannot see whether the standbys are synchronous";
            return Fact::unknown(CODE, reason, GRANT);
        }
        if senders.substitutes > 0 {
            return lagging("a backup or a logical consumer can confirm a commit in place of a standby");
        }
        // The setting is judged only here. Enforcing it later would stop efficiency locks too whenever a standby is
        // away, because the store does not know the purpose of its locks.
        let reason = format!(
            "{} connected, each with every commit, as long as synchronous_standby_names is unchanged; a cluster \
             manager such as Patroni or CloudNativePG can change it",
            senders.waited_for
        );
        Fact::confirmed(CODE, reason)
    }

    fn lone_fact(&self) -> Fact {
        let signs = [
            (self.was_seen, "a standby was seen before"),
            (self.senders.as_ref().is_ok_and(|senders| senders.idle_slots > 0), "a physical replication slot exists"),
            (self.hosts > 1, "the URL has several hosts"),
        ];
        let signs = signs.into_iter().filter_map(|(is_seen, sign)| is_seen.then_some(sign));
        let signs: Vec<_> = signs.chain(self.signs.iter().flatten().map(String::as_str)).collect();
        if !signs.is_empty() {
            return lagging(&signs.join(", "));
        }
        match self.senders.as_ref().err().or(self.signs.as_ref().err()) {
            Some(refusal) => refusal.unknown_fact(CODE, "cannot look for standbys", "allow it", DECLARE),
            None => Fact::confirmed(CODE, "none that could take over"),
        }
    }
}

fn lagging(sign: &str) -> Fact {
    let reason = format!("a lagging standby may be able to take over ({sign}), and could issue a token twice");
    // A manager's mode that lists exactly the connected standbys may be the one that drops an absent standby.
    let wait = "make synchronous_standby_names wait for every standby (unless a cluster manager sets it)";
    Fact::refuted(CODE, reason, format!("{wait}, or {DECLARE}"))
}

const RECORD: &str = "update {m} set standby_seen = clock_timestamp()
    where id = 1 and (standby_seen is null or standby_seen < clock_timestamp() - interval '1 day')";

/// True if `primary_conninfo` is set, and null for a role that may not read it.
const HAS_CONNINFO: &str = "case when pg_has_role('pg_read_all_settings', 'usage')
    then current_setting('primary_conninfo', true) <> '' end";

/// Records a connected standby, for processes that connect while it is disconnected.
pub(crate) async fn record_standby(client: &Client) {
    record(client, RECORD).await;
}

/// Records the sign that ordinary roles may not read, so that it counts for them too.
pub(crate) async fn record_hidden_sign(client: &Client) {
    record(client, &format!("{RECORD} and {HAS_CONNINFO}")).await;
}

async fn record(client: &Client, sql: &str) {
    let statement = Statement::new("recording a standby", client.config().table.with_names(sql));
    if let Err(failed) = client.run(&statement, &[]).await {
        let error = failed.error;
        tracing::debug!(target: "leasehold", store = "postgres", %error, "could not record that a standby exists");
    }
}

#[cfg(test)]
mod tests {
    use lock_sql::Refusal;

    use super::*;

    fn standbys(setting: &str, senders: Senders) -> Standbys {
        Standbys { setting: setting.to_owned(), hosts: 1, was_seen: false, senders: Ok(senders), signs: Ok(Vec::new()) }
    }

    fn synchronous(count: i64) -> Senders {
        Senders { connected: count, waited_for: count, candidates: count, ..Senders::default() }
    }

    #[test]
    fn lagging_or_unknown_standby_removes_failover_guarantee() {
        let lone = standbys("", Senders::default());
        for standbys in [
            standbys("", Senders { connected: 1, ..Senders::default() }),
            standbys("", Senders { idle_slots: 1, ..Senders::default() }),
            standbys("a", Senders { connected: 1, unlisted: 1, ..Senders::default() }),
            standbys("*", Senders { candidates: 1, substitutes: 1, ..Senders::default() }),
            standbys("a", Senders { connected: 2, ..synchronous(1) }),
            standbys("a", Senders { connected: 2, starting: 1, ..synchronous(1) }),
            standbys("a", Senders { idle_slots: 1, ..synchronous(1) }),
            standbys("*", Senders { candidates: 2, ..synchronous(1) }),
            standbys("*", Senders { connected: 1, hidden: 1, ..Senders::default() }),
            standbys("ANY 1 (*)", synchronous(2)),
            standbys("FIRST 1 (a, b)", synchronous(1)),
            Standbys { hosts: 3, ..standbys("*", synchronous(1)) },
            Standbys { hosts: 2, ..lone.clone() },
            Standbys { was_seen: true, ..lone.clone() },
            Standbys { senders: Err(Refusal::incomplete_reply()), ..lone.clone() },
            Standbys { signs: Err(Refusal::incomplete_reply()), ..lone.clone() },
        ] {
            assert!(!standbys.fact(None).holds(), "{standbys:?}");
            assert!(standbys.fact(Some(FailOver::Synchronous)).holds(), "{standbys:?}");
        }
    }

    #[test]
    fn unreadable_progress_advises_a_privilege_only_after_a_denial() {
        for is_denied in [false, true] {
            let senders = Err(Refusal { text: "refused".to_owned(), is_denied });
            let fact = Standbys { senders, ..standbys("*", synchronous(1)) }.fact(Some(FailOver::Synchronous));
            assert!(!fact.holds() && fact.remedy.contains("grant") == is_denied, "{fact:?}");
        }
    }

    #[test]
    fn reconnecting_synchronous_standby_keeps_guarantee() {
        for senders in [
            Senders::default(),
            Senders { idle_slots: 1, ..Senders::default() },
            Senders { connected: 1, starting: 1, idle_slots: 1, ..Senders::default() },
            Senders { connected: 1, candidates: 1, ..Senders::default() },
        ] {
            assert!(standbys("a", senders).fact(None).holds(), "{senders:?}");
            assert!(!standbys("a", Senders { is_blind: true, ..senders }).fact(None).holds(), "{senders:?}");
        }
    }

    #[test]
    fn accepted_standbys_name_the_setting_that_must_stay() {
        for declared in [None, Some(FailOver::Synchronous)] {
            let fact = standbys("a", synchronous(1)).fact(declared);
            assert!(fact.holds() && fact.reason.contains("as long as synchronous_standby_names"), "{fact:?}");
        }
    }

    #[test]
    fn lone_server_or_synchronous_standbys_keep_guarantee() {
        for standbys in
            [standbys("", Senders::default()), standbys("*", synchronous(1)), standbys("ANY 2 (a, b)", synchronous(2))]
        {
            assert!(standbys.fact(None).holds(), "{standbys:?}");
            assert!(!standbys.fact(Some(FailOver::Asynchronous)).holds(), "{standbys:?}");
        }
    }
}
