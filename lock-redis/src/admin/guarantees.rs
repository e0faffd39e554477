//! The facts about the servers, and the guarantees that follow from them.

use lock_core::kit::{FailOver, erased};
use lock_core::{ClockKind, Error, ErrorKind, Expiry, Fact, Fault, Faults, Guarantees, Offers, Result, WaitStyle};

use crate::config::{RedisConfig, Topology};
use crate::layout::script::{self, Call};
use crate::layout::server_info::{CRASH_AND_POWER_LOSS, Query, ServerInfo};
use crate::protocol::{Context, Rights};

/// The guarantees of a single server that syncs every write before it replies and has no replica. Keys expire by its
/// wall clock, so a clock step shortens or extends leases, but does not affect counters.
pub(crate) const BEST_GUARANTEES: Guarantees = Guarantees::NONE
    .records_survive(CRASH_AND_POWER_LOSS)
    .tokens_survive(Faults::of(&[Fault::Crash, Fault::PowerLoss, Fault::FailOver, Fault::ClockStep, Fault::Pause]))
    .expiry(Expiry::Ttl(ClockKind::Wall))
    .waiting(WaitStyle::Queued)
    .offers(Offers::ALL)
    .run_records(true);

/// The facts about all these servers, and the guarantees that follow from them.
pub(crate) fn assess(servers: &[ServerInfo], config: &RedisConfig, has_queue: bool) -> (Vec<Fact>, Guarantees) {
    let mut facts: Vec<_> = match servers {
        [] => ServerInfo::default().facts(config).into(),
        _ => servers.iter().flat_map(|server| server.facts(config)).collect(),
    };
    facts.extend(servers.iter().filter_map(|server| Some(server.garnet_fact()?.about(&server.name))));
    let waiting = if has_queue {
        WaitStyle::Queued
    } else if servers.iter().all(|server| server.sends_pushes || server.is_down) {
        WaitStyle::Notified
    } else {
        WaitStyle::Polled
    };
    let guarantees = BEST_GUARANTEES.given(&facts).waiting(waiting);
    (facts, guarantees)
}

/// What this user can do beyond exclusive locks.
#[derive(Default)]
pub(crate) struct Access {
    /// The ACL rules that shares and the queue lack.
    pub(super) missing_commands: Vec<String>,
    pub(super) lacks_inbox: bool,
    /// The server's words, if it refuses the inbox for another reason than a privilege.
    pub(super) inbox_error: Option<String>,
    pub(super) is_out_of_memory: bool,
    /// The user cannot take any lock.
    pub(crate) is_read_only: bool,
}

impl Access {
    /// Needs the realm key, which reading the realm creates.
    pub(crate) async fn probe(cx: &Context) -> Result<Access> {
        if cx.rights() == Rights::ReadWithoutScripts {
            return Ok(Access { is_read_only: true, ..Access::default() });
        }
        Access::ask(cx).await
    }

    async fn ask(cx: &Context) -> Result<Access> {
        Ok(Access::decode(cx, cx.client()?.run(Access::call(cx)).await?.parse()?))
    }

    pub(super) fn call(cx: &Context) -> Call {
        let key = cx.keys.realm();
        Call::new(&script::MISSING_PRIVILEGES, cx.keys.slot(&key), &[&key], &cx.queue.inbox)
    }

    pub(super) fn decode(cx: &Context, reply: (Vec<String>, bool, bool, Option<String>)) -> Access {
        let (missing_commands, has_inbox, is_out_of_memory, inbox_error) = reply;
        let is_read_only = missing_commands.iter().any(|command| command == "+set");
        let lacks_inbox = !has_inbox && cx.is_notified();
        Access { missing_commands, lacks_inbox, inbox_error, is_out_of_memory, is_read_only }
    }

    /// A read-only user never waits, so its privileges do not weaken the store's guarantees.
    pub(crate) fn allows_queue(&self) -> bool {
        self.is_read_only || (self.missing_commands.is_empty() && !self.lacks_inbox)
    }
}

/// Probes a user again who could only read so far, and fails unless it may take locks now.
pub(crate) async fn require_write_access(cx: &Context) -> Result<()> {
    match Access::ask(cx).await {
        Ok(access) if !access.is_read_only => {
            cx.queue.set_enabled(access.allows_queue());
            cx.promote();
            Ok(())
        }
        Err(error) if error.kind() != ErrorKind::Denied => Err(error),
        _ => {
            let text = format!(
                "permission denied: this Redis user may not run scripts that write the keys {}*, so it can only \
                 inspect locks; grant +evalsha +eval and write access",
                cx.config.prefix
            );
            Err(Error::refused(ErrorKind::Denied, text))
        }
    }
}

enum Probe {
    /// An error means that the probe was interrupted. A refused query only leaves its part unknown.
    Reached(Result<Box<ServerInfo>>),
    Down(Error),
}

/// Queries all masters. A cluster node that is down affects only the locks in its slots, and confirms no fact.
pub(crate) async fn probe(cx: &Context) -> Result<Vec<ServerInfo>> {
    let nodes = cx.client()?.masters().await?;
    let answers = erased::join_all(nodes.iter().map(|node| async move {
        match node.connection().await {
            Ok(_) => Probe::Reached(node.server_info().await.map(Box::new)),
            Err(error) => Probe::Down(error),
        }
    }))
    .await;
    let is_any_up = answers.iter().any(|answer| matches!(answer, Probe::Reached(_)));
    let mut servers = Vec::new();
    for (node, answer) in nodes.iter().zip(answers) {
        match answer {
            Probe::Reached(server) => servers.push(*server?),
            Probe::Down(error) if !is_any_up || !error.is_retryable() => return Err(error),
            Probe::Down(_) => {
                let mut server = ServerInfo::parse(&node.name, Vec::new());
                server.is_down = true;
                servers.push(server);
            }
        }
    }
    refuse_replicas(&servers)?;
    Ok(servers)
}

pub(super) fn refuse_replicas(servers: &[ServerInfo]) -> Result<()> {
    if let Some(replica) = servers.iter().find(|server| server.is_replica) {
        // During a failover, an address leads to the demoted master for a while.
        let name = &replica.name;
        let text = match replica.role.as_deref() {
            None | Some("slave" | "replica") => format!("{name} is a read-only replica; use the address of its master"),
            // KeyDB's active replicas accept writes, so each of them would grant the same lock.
            Some(role) => {
                format!("{name} has the role {role}, but leasehold needs a single master; use another server")
            }
        };
        return Err(Error::refused(ErrorKind::Unavailable, text));
    }
    Ok(())
}

/// The code of the fact that no server can take over without the last writes.
pub(crate) const REPLICAS: &str = "replicas";

impl ServerInfo {
    /// The facts about this server, with the operator's declarations.
    pub(crate) fn facts(&self, config: &RedisConfig) -> [Fact; 3] {
        let replicas = self.replicas_fact(config).protects(Fault::FailOver);
        let replicas = FailOver::declare(config.failover, replicas);
        let facts = [self.eviction_fact(), self.persistence_fact(config.durable), replicas];
        let facts = facts.map(|fact| fact.about(&self.name));
        if self.is_down { facts.map(Fact::unanswered) } else { facts }
    }

    /// On Garnet, the fact that rules out correctness. No declaration overrides it.
    pub(super) fn garnet_fact(&self) -> Option<Fact> {
        let version = self.garnet_version.as_ref()?;
        let reason = format!(
            "Garnet {version} can admit two holders: its scripts are not atomic by default, and a writer can replace \
             readers"
        );
        let remedy = "use Redis or Valkey, or start Garnet with --lua-transaction-mode and take only exclusive \
            efficiency locks";
        let mut fact = Fact::refuted("version", reason, remedy).protects_records(CRASH_AND_POWER_LOSS);
        // Not all faults for the records too: to a quorum, that means a member that can never vote.
        fact.tokens = Faults::ALL;
        Some(fact)
    }

    /// Why something that `query` usually reports is unknown.
    pub(super) fn why_unknown(&self, query: Query) -> String {
        if self.is_down {
            "the server did not respond".to_owned()
        } else if self.denied.contains(&query) {
            format!("this user may not run {}", query.command())
        } else {
            format!("the server does not report it through {}", query.command())
        }
    }

    /// A fact that `query` did not report. A privilege is advised only if one was denied.
    fn unknown_fact(&self, code: &'static str, query: Query, alternative: &str) -> Fact {
        let remedy = if self.is_down {
            format!("start it, or {alternative}")
        } else if self.denied.contains(&query) {
            let privilege = query.command().to_lowercase().replace(' ', "|");
            format!("grant +{privilege}, or {alternative}")
        } else {
            alternative.to_owned()
        };
        Fact::unknown(code, self.why_unknown(query), remedy)
    }

    fn eviction_fact(&self) -> Fact {
        const CODE: &str = "maxmemory-policy";
        let Some(policy) = self.setting(CODE) else {
            let alternative = "use this server only for efficiency locks, and not in a quorum";
            return self.unknown_fact(CODE, Query::Info, alternative).protects(Faults::ALL);
        };
        let evicts = Fact::refuted(CODE, format!("{policy} may evict held locks"), "set it to noeviction");
        match policy {
            "noeviction" => Fact::confirmed(CODE, policy).protects(Faults::ALL),
            // Locks have an expiry, and counters have none.
            _ if policy.starts_with("volatile") => evicts.protects_records(Faults::ALL),
            _ => evicts.protects(Faults::ALL),
        }
    }

    fn persistence_fact(&self, durable: Option<bool>) -> Fact {
        const CODE: &str = "persistence";
        const DECLARE: &str = "declare durable=true if the service makes every write durable";
        let names = ["appendonly", "appendfsync", "no-appendfsync-on-rewrite"];
        let known: Vec<_> = names.iter().filter_map(|name| Some(format!("{name} {}", self.setting(name)?))).collect();
        let seen = known.join(", ");
        let lost = CRASH_AND_POWER_LOSS - self.durability();
        let fact = if lost.is_empty() {
            Fact::confirmed(CODE, seen)
        } else if known.len() < names.len() && self.setting("appendonly") != Some("no") {
            self.unknown_fact(CODE, Query::Config, DECLARE)
        } else {
            let faults = if lost == CRASH_AND_POWER_LOSS { "a crash or a power loss" } else { "a power loss" };
            let remedy =
                format!("set appendonly yes, appendfsync always and no-appendfsync-on-rewrite no, or {DECLARE}");
            Fact::refuted(CODE, format!("{seen}: locks and tokens may not survive {faults}"), remedy)
        };
        let protected = if durable.is_some() || lost.is_empty() { CRASH_AND_POWER_LOSS } else { lost };
        fact.protects(protected).declared_durable(durable)
    }

    fn replicas_fact(&self, config: &RedisConfig) -> Fact {
        const LOSS: &str = "a failover can lose the last locks and tokens, even without lag";
        const NARROW: &str = "wait=1 in the URL, or min-replicas-to-write 1 on the servers, makes that less likely";
        let remedy = match config.topology {
            Topology::Sentinels { .. } => NARROW.to_owned(),
            _ => format!("{NARROW}; declare failover=none or failover=synchronous if that is how the service works"),
        };
        match self.replicas {
            None => self.unknown_fact(REPLICAS, Query::Info, "declare failover="),
            Some(replicas @ 1..) if config.wait > 0 => {
                let reason = format!("{replicas} connected, {} must acknowledge", config.wait);
                Fact::refuted(REPLICAS, reason, "a failover can still lose locks, so use them for efficiency only")
            }
            Some(replicas @ 1..) => Fact::refuted(REPLICAS, format!("{replicas} connected: {LOSS}"), remedy),
            Some(0) if self.is_replica || config.topology.may_fail_over() => {
                Fact::refuted(REPLICAS, format!("none connected, but this deployment can fail over: {LOSS}"), remedy)
            }
            Some(0) if self.has_had_replicas => Fact::refuted(
                REPLICAS,
                format!("replicas were connected earlier: {LOSS}"),
                "if they are gone for good, restart the server or declare failover=none",
            ),
            Some(0) => Fact::confirmed(REPLICAS, "none, so no failover is possible"),
        }
    }
}

#[cfg(test)]
mod tests {
    use redis::Value;

    use super::*;
    use crate::layout::server_info::tests::server;

    fn guarantees(servers: &[ServerInfo], may_fail_over: bool) -> Guarantees {
        let topology = if may_fail_over { Topology::Cluster(Vec::new()) } else { Topology::Socket("s".into()) };
        assess(servers, &RedisConfig::new(topology), true).1
    }

    fn tokens(servers: &[ServerInfo]) -> Faults {
        guarantees(servers, false).tokens_survive.unwrap()
    }

    /// The codes of the server's warnings and errors.
    fn codes(server: &ServerInfo) -> Vec<&'static str> {
        server.warnings(&RedisConfig::default()).map(|finding| finding.code).collect()
    }

    fn is_for_correctness(servers: &[ServerInfo]) -> bool {
        guarantees(servers, false).shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty()
    }

    #[test]
    fn only_a_single_synced_server_is_for_correctness() {
        let best = server("always", Some(0), "noeviction");
        assert_eq!(guarantees(std::slice::from_ref(&best), false), BEST_GUARANTEES);
        assert!(is_for_correctness(std::slice::from_ref(&best)) && codes(&best).is_empty());
        for weaker in [
            server("everysec", Some(0), "noeviction"),
            server("no", Some(0), "noeviction"),
            server("", Some(0), "noeviction"),
            server("always", Some(1), "noeviction"),
            server("always", None, "noeviction"),
            server("always", Some(0), "allkeys-lru"),
        ] {
            assert!(!is_for_correctness(std::slice::from_ref(&weaker)), "{weaker:?}");
            assert!(!codes(&weaker).is_empty(), "{weaker:?}");
            assert!(!is_for_correctness(&[best.clone(), weaker]));
        }
        assert!(guarantees(std::slice::from_ref(&best), true).shortfalls(&Guarantees::FOR_CORRECTNESS).len() == 1);
    }

    #[test]
    fn unknown_settings_give_no_guarantees() {
        let silent = ServerInfo { name: "s".to_owned(), ..ServerInfo::default() };
        assert_eq!(guarantees(&[], false).records_survive, Faults::NONE);
        assert_eq!(guarantees(std::slice::from_ref(&silent), false).records_survive, Faults::NONE);
        assert_eq!(tokens(std::slice::from_ref(&silent)), Faults::NONE);
        assert_eq!(codes(&silent), ["role", "maxmemory-policy", "persistence", "replicas"]);
    }

    #[test]
    fn garnet_is_never_for_correctness() {
        let parsed = ServerInfo::parse("s", vec![Value::BulkString(b"garnet_version:2.0.0".into())]);
        let garnet = ServerInfo { garnet_version: parsed.garnet_version, ..server("always", Some(0), "noeviction") };
        assert_eq!(codes(&garnet), ["version"]);
        let declared = RedisConfig { durable: Some(true), failover: Some(FailOver::None), ..RedisConfig::default() };
        let (_, guarantees) = assess(&[garnet], &declared, true);
        assert!(!guarantees.shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
    }

    #[test]
    fn active_replica_is_refused_by_its_role() {
        let server = ServerInfo::parse("s", vec![Value::BulkString(b"role:active-replica".into())]);
        let text = refuse_replicas(&[server]).unwrap_err().to_string();
        assert!(text.contains("active-replica") && !text.contains("read-only"), "{text}");
    }

    #[test]
    fn former_replicas_are_detected() {
        let none = "role:master\r\nconnected_slaves:0\r\nmaster_replid2:0000000000000000000000000000000000000000\r\nmaster_repl_offset:0\r\nsecond_repl_offset:-1\r\nrepl_backlog_active:0\r\n";
        let server = |version: &str, replication: &str| {
            let reply = format!("redis_version:{version}\r\n{replication}");
            let parsed = ServerInfo::parse("s", vec![Value::BulkString(reply.into_bytes())]);
            ServerInfo {
                settings: crate::layout::server_info::tests::server("always", Some(0), "noeviction").settings,
                ..parsed
            }
        };
        assert!(is_for_correctness(&[server("7.0.15", none)]));
        // From 7.2 on, the offset also advances without replicas.
        assert!(is_for_correctness(&[server("7.2.4", &none.replace("repl_offset:0", "repl_offset:9"))]));
        for left in [
            none.replace("active:0", "active:1"),
            none.replace("replid2:0", "replid2:a"),
            none.replace("repl_offset:0", "repl_offset:9"),
        ] {
            let server = server("7.0.15", &left);
            assert!(!is_for_correctness(std::slice::from_ref(&server)), "{left}");
            assert_eq!(codes(&server), ["replicas"]);
        }
    }

    #[test]
    fn appendfsync_no_survives_a_crash_but_everysec_does_not() {
        assert_eq!(guarantees(&[server("everysec", Some(0), "noeviction")], false).records_survive, Faults::NONE);
        assert_eq!(guarantees(&[server("no", Some(0), "noeviction")], false).records_survive, Fault::Crash.into());
    }

    #[test]
    fn volatile_eviction_spares_the_counters() {
        let evicting = guarantees(&[server("always", Some(0), "volatile-lru")], false);
        assert_eq!(evicting.records_survive, Faults::NONE);
        assert_eq!(evicting.tokens_survive, BEST_GUARANTEES.tokens_survive);
    }

    #[test]
    fn neither_wait_nor_absent_replicas_make_a_failover_safe() {
        let sentinels = RedisConfig::new(Topology::Sentinels { hosts: Vec::new(), service: "s".to_owned() });
        let waiting = RedisConfig { wait: 1, ..RedisConfig::default() };
        for (config, replicas) in [(sentinels, 0), (waiting, 1)] {
            let (_, guarantees) = assess(&[server("always", Some(replicas), "noeviction")], &config, true);
            assert!(!guarantees.shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty(), "{config:?}");
        }
    }
}
