//! The diagnosis: the current state and settings of the servers.

use futures_util::future::join3;
use lock_core::kit::{MISTAKE_TARGET, erased};
use lock_core::{Fact, Finding, Guarantees, Result, Severity, WaitStyle};

use super::guarantees::{Access, REPLICAS, assess};
use super::sentinels::sentinels_finding;
use crate::config::RedisConfig;
use crate::layout::server_info::{Query, ServerInfo, is_older_than};
use crate::protocol::tokens::realm_from_id;
use crate::protocol::{Context, realm};

/// The percentage of `maxmemory` from which a server counts as nearly full.
const NEARLY_FULL_PERCENT: u64 = 90;

/// Returns the findings, or the first server's error if none answers. `declared` is what the store promises.
pub(crate) async fn diagnose(cx: &Context, declared: &Guarantees) -> Result<Vec<Finding>> {
    let nodes = cx.client()?.masters().await?;
    let answers = erased::join_all(nodes.iter().map(|node| node.server_info()));
    // The check of privileges needs the realm key, which reading the realm creates.
    let of_data = async { (realm_finding(cx).await, Access::probe(cx).await) };
    let (answers, (realm, access), sentinels) = join3(answers, of_data, sentinels_finding(&cx.config)).await;
    let mut servers = Vec::new();
    let mut findings = Vec::new();
    let is_any_up = answers.iter().any(Result::is_ok);
    for (node, answer) in nodes.iter().zip(answers) {
        match answer {
            Ok(server) => servers.push(server),
            Err(error) if !is_any_up => return Err(error),
            Err(error) => {
                let text = format!("unreachable, so locks in its slots cannot be acquired: {error}");
                findings.push(Finding::error("server", text).about(&node.name));
            }
        }
    }
    for server in &servers {
        findings.extend(server.findings(&cx.config));
        findings.push(server.memory_finding().about(&server.name));
    }
    let has_queue = access.as_ref().map_or(declared.waiting == WaitStyle::Queued, Access::allows_queue);
    let guarantees = Finding::guarantees(declared, &assess(&servers, &cx.config, has_queue).1);
    findings.extend([guarantees, realm]);
    findings.extend(match access {
        Ok(access) if access.is_read_only => {
            ["shares", "queue"].map(|code| Finding::info(code, "not checked: this user may only read"))
        }
        Ok(access) => [shares_finding(&access), queue_finding(&access, &cx.config)],
        Err(error) => ["shares", "queue"]
            .map(|code| Finding::warning(code, format!("cannot check this user's privileges: {error}"))),
    });
    findings.push(sentinels);
    Ok(findings)
}

/// Logs what endangers locks on the servers of a new store.
pub(crate) fn log_warnings(servers: &[ServerInfo], config: &RedisConfig) {
    for server in servers {
        let garnet = server.garnet_fact();
        for finding in server.warnings(config) {
            if garnet.as_ref().is_some_and(|fact| fact.code == finding.code) {
                // It takes no fault to go wrong, so the command prints this warning even without a log.
                let text = format!("{}: {}", server.name, finding.text);
                tracing::warn!(target: MISTAKE_TARGET, store = "redis", may_not_exclude = true, "{text}");
            } else {
                tracing::warn!(target: "leasehold", store = "redis", "{finding}");
            }
        }
    }
}

async fn realm_finding(cx: &Context) -> Finding {
    let known = cx.tokens.realm();
    match realm::read(cx).await.map(|id| realm_from_id(&id)) {
        Ok(now) if now == known => Finding::info("realm", known.to_string()),
        Ok(now) => {
            let text = format!(
                "the store has realm {now}, but this process expects {known}: the data was lost or replaced, or \
                 a new realm was started; new tokens are not comparable with earlier ones"
            );
            Finding::error("realm", text)
        }
        Err(error) => Finding::error("realm", format!("cannot read the realm: {error}")),
    }
}

/// Whether this user has the extra privileges that shared locks need.
fn shares_finding(access: &Access) -> Finding {
    let text = match &*access.missing_commands.join(" ") {
        "" => "this user may use read locks, semaphores and lease conversion".to_owned(),
        missing => format!("this user may use exclusive locks only; read locks and semaphores need {missing}"),
    };
    Finding::info("shares", text)
}

fn queue_finding(access: &Access, config: &RedisConfig) -> Finding {
    const CODE: &str = "queue";
    const UNORDERED: &str = "waiters are served in order within a process only";
    if access.lacks_inbox
        && let Some(error) = &access.inbox_error
    {
        Finding::warning(CODE, format!("{UNORDERED}, because the server rejected PUBLISH in a script: {error}"))
    } else if !access.allows_queue() {
        let channels = access.lacks_inbox.then(|| format!("+publish &{}*", config.prefix));
        let missing: Vec<_> = access.missing_commands.iter().cloned().chain(channels).collect();
        Finding::warning(CODE, format!("{UNORDERED}; to use the queue, grant {} and reconnect", missing.join(" ")))
    } else if access.is_out_of_memory {
        let text =
            "the server is out of memory, so it refuses queue entries and grants; free memory or raise maxmemory";
        Finding::warning(CODE, text)
    } else {
        Finding::info(CODE, "this user may use the queue, which orders waiters across processes")
    }
}

impl ServerInfo {
    /// The findings about this server.
    pub(crate) fn findings(&self, config: &RedisConfig) -> Vec<Finding> {
        let about = |finding: Finding| finding.about(&self.name);
        let state = [self.server_finding(), self.version_finding(), self.role_finding()].map(about);
        let facts = self.facts(config).map(|fact| self.fact_finding(&fact, config.wait));
        let unknown_clock = || Finding::info("clock", format!("unknown: {}", self.why_unknown(Query::Time)));
        let clock = self.clock.map_or_else(unknown_clock, |clock| clock.finding());
        state.into_iter().chain(facts).chain([about(clock)]).collect()
    }

    /// The findings that are warnings or errors.
    pub(crate) fn warnings(&self, config: &RedisConfig) -> impl Iterator<Item = Finding> + use<> {
        self.findings(config).into_iter().filter(|finding| finding.severity > Severity::Info)
    }

    fn server_finding(&self) -> Finding {
        let uptime = self.uptime.map_or_else(String::new, |uptime| format!(", up for {uptime:?}"));
        let mode = self.mode.as_deref().map_or_else(String::new, |mode| format!(", in {mode} mode"));
        Finding::info("server", format!("reachable{uptime}{mode}"))
    }

    fn memory_finding(&self) -> Finding {
        const CODE: &str = "memory";
        const REMEDY: &str = "free memory or raise maxmemory";
        let (Some(used), Some(limit)) = (self.used_memory, self.max_memory) else {
            let reason = self.why_unknown(Query::Info);
            return Finding::warning(CODE, format!("unknown: {reason}, so a full server goes unnoticed"));
        };
        if limit == 0 {
            return Finding::info(CODE, format!("{used} bytes, without a limit"));
        }
        let usage = format!("{used} of {limit} bytes");
        if used < limit / 100 * NEARLY_FULL_PERCENT {
            Finding::info(CODE, usage)
        } else if self.setting("maxmemory-policy") != Some("noeviction") {
            Finding::warning(CODE, format!("{usage}: at the limit, the server may evict held locks; {REMEDY}"))
        } else if used < limit {
            Finding::warning(CODE, format!("{usage}: at the limit, locks cannot be acquired; {REMEDY}"))
        } else {
            Finding::error(CODE, format!("{usage}: the server is full, so locks cannot be acquired; {REMEDY}"))
        }
    }

    fn version_finding(&self) -> Finding {
        if let Some(fact) = self.garnet_fact() {
            return fact.finding();
        }
        if let Some(version) = &self.kvrocks_version {
            return Finding::info("version", format!("Kvrocks {version}, on which waiters poll"));
        }
        if let Some(version) = &self.valkey_version {
            return Finding::info("version", format!("Valkey {version}"));
        }
        match self.version.as_deref() {
            None => Finding::info("version", format!("unknown: {}", self.why_unknown(Query::Info))),
            Some(version) if is_older_than(version, 7, 0) => {
                Finding::warning("version", format!("{version} is older than 7.0, the oldest tested version"))
            }
            Some(version) => Finding::info("version", version),
        }
    }

    fn role_finding(&self) -> Finding {
        match self.replicas {
            None => Finding::warning("role", format!("unknown: {}", self.why_unknown(Query::Info))),
            Some(_) if self.is_replica => {
                Finding::error("role", "the server is now a read-only replica; use the address of its master")
            }
            Some(_) => Finding::info("role", "master"),
        }
    }

    /// Converts a fact to a finding. The severity of the `replicas` finding also depends on `wait`.
    fn fact_finding(&self, fact: &Fact, wait: u32) -> Finding {
        let mut finding = fact.finding();
        if fact.code != REPLICAS || wait == 0 {
            return finding;
        }
        match self.replicas {
            Some(replicas) if replicas < wait => {
                finding.severity = Severity::Error;
                finding.text =
                    format!("{replicas} connected, but wait={wait} must acknowledge, so locks cannot be acquired");
            }
            // No other setting would help.
            Some(_) => finding.severity = Severity::Info,
            None => {}
        }
        finding
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RedisStore;
    use crate::layout::server_info::tests::server;

    #[test]
    fn every_fact_has_a_finding() {
        let silent = ServerInfo { name: "s".to_owned(), ..ServerInfo::default() };
        for server in [server("always", Some(0), "noeviction"), server("", Some(2), "allkeys-lru"), silent] {
            let codes: Vec<_> = server.findings(&RedisConfig::default()).iter().map(|finding| finding.code).collect();
            assert_eq!(codes, RedisStore::FINDING_CODES[..codes.len()], "{server:?}");
        }
    }

    #[test]
    fn fewer_replicas_than_wait_is_an_error() {
        let server = server("always", Some(1), "noeviction");
        let severity = |wait| {
            let findings = server.findings(&RedisConfig { wait, ..RedisConfig::default() });
            findings.iter().find(|finding| finding.code == REPLICAS).unwrap().severity
        };
        assert_eq!([severity(0), severity(1), severity(2)], [Severity::Warning, Severity::Info, Severity::Error]);
    }

    #[test]
    fn memory_is_a_warning_near_its_limit_and_an_error_once_grants_fail() {
        for (used, limit, policy, expected) in [
            (5_000, 0, "noeviction", Severity::Info),
            (899, 1_000, "noeviction", Severity::Info),
            (900, 1_000, "noeviction", Severity::Warning),
            (1_001, 1_000, "noeviction", Severity::Error),
            (1_001, 1_000, "allkeys-lru", Severity::Warning),
        ] {
            let server = ServerInfo { used_memory: Some(used), max_memory: Some(limit), ..server("", Some(0), policy) };
            assert_eq!(server.memory_finding().severity, expected, "{used} of {limit} with {policy}");
        }
    }

    #[test]
    fn unknown_memory_is_a_warning() {
        let server = ServerInfo { used_memory: None, max_memory: None, ..server("", Some(0), "noeviction") };
        assert_eq!(server.memory_finding().severity, Severity::Warning);
    }

    #[test]
    fn demoted_master_is_an_error() {
        let demoted = ServerInfo { is_replica: true, ..server("always", Some(0), "noeviction") };
        let warnings: Vec<_> =
            demoted.warnings(&RedisConfig::default()).map(|finding| (finding.severity, finding.code)).collect();
        assert_eq!(warnings, [(Severity::Error, "role"), (Severity::Warning, "replicas")]);
    }
}
