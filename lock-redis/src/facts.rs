//! The facts about a server on which the guarantees depend.

use lock_core::kit::sql::FailOver;
use lock_core::{Fact, Fault, Faults};

use crate::config::RedisConfig;
use crate::server_info::{CRASH_AND_POWER_LOSS, ServerInfo};
use crate::topology::Topology;

/// The code of the fact that no server can take over without the last writes.
pub(crate) const REPLICAS: &str = "replicas";

const NO_INFO: &str = "the server did not respond, or this user may not run INFO";

impl ServerInfo {
    /// The facts about this server, with the operator's declarations.
    pub(crate) fn facts(&self, config: &RedisConfig) -> [Fact; 3] {
        let replicas = self.replicas_fact(config).protects(Fault::FailOver);
        let replicas = FailOver::declare(config.failover, replicas);
        [self.eviction_fact(), self.persistence_fact(config.durable), replicas].map(|fact| fact.about(&self.name))
    }

    fn eviction_fact(&self) -> Fact {
        const CODE: &str = "maxmemory-policy";
        let Some(policy) = self.setting(CODE) else {
            return Fact::unknown(CODE, NO_INFO, "grant +info").protects(Faults::ALL);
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
        const DECLARE: &str = "or declare durable=true if the service makes every write durable";
        let names = ["appendonly", "appendfsync", "no-appendfsync-on-rewrite"];
        let known: Vec<_> = names.iter().filter_map(|name| Some(format!("{name} {}", self.setting(name)?))).collect();
        let (seen, lost) = (known.join(", "), CRASH_AND_POWER_LOSS - self.durability());
        let fact = if lost.is_empty() {
            Fact::confirmed(CODE, seen)
        } else if known.len() < names.len() && self.setting("appendonly") != Some("no") {
            let reason = "the server did not respond, or this user may not run CONFIG GET";
            Fact::unknown(CODE, reason, format!("grant +config|get, {DECLARE}"))
        } else {
            let faults = if lost == CRASH_AND_POWER_LOSS { "a crash or a power loss" } else { "a power loss" };
            let remedy = format!("set appendonly yes, appendfsync always and no-appendfsync-on-rewrite no, {DECLARE}");
            Fact::refuted(CODE, format!("{seen}: locks and tokens may not survive {faults}"), remedy)
        };
        let at_stake = if durable.is_some() || lost.is_empty() { CRASH_AND_POWER_LOSS } else { lost };
        fact.protects(at_stake).declared_durable(durable)
    }

    fn replicas_fact(&self, config: &RedisConfig) -> Fact {
        const LOSS: &str = "a failover can lose the last locks and tokens, even without lag";
        const NARROW: &str = "wait=1 in the URL, or min-replicas-to-write 1 on the servers, makes that less likely";
        let remedy = match config.topology {
            Topology::Sentinels { .. } => NARROW.to_owned(),
            _ => format!("{NARROW}; declare failover=none or failover=synchronous if that is how the service works"),
        };
        match self.replicas {
            None => Fact::unknown(REPLICAS, NO_INFO, "grant +info, or declare failover="),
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
