//! The state and settings that a server reports.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use lock_core::kit::ClockOffset;
use lock_core::{Fault, Faults, Retention};
use redis::{Pipeline, Value};

/// The state and settings of a server, as far as this user may read them. Unknown parts support no guarantee.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServerInfo {
    pub(crate) name: String,
    /// The server did not respond, so nothing else is known.
    pub(crate) is_down: bool,
    /// The version of Redis, or the one with which Valkey is compatible.
    pub(crate) version: Option<String>,
    pub(crate) valkey_version: Option<String>,
    pub(crate) kvrocks_version: Option<String>,
    pub(crate) garnet_version: Option<String>,
    /// The server is known to mark published messages as pushes, so that they cannot be taken for replies.
    pub(crate) sends_pushes: bool,
    /// The queries for which this user lacks a privilege.
    pub(crate) denied: Vec<Query>,
    /// Identifies the server's process.
    pub(crate) run_id: Option<String>,
    pub(crate) uptime: Option<Duration>,
    pub(crate) replicas: Option<u32>,
    /// The server has had replicas, which may reconnect.
    pub(crate) has_had_replicas: bool,
    pub(crate) is_replica: bool,
    pub(crate) role: Option<String>,
    /// `standalone`, `cluster` or `sentinel`.
    pub(crate) mode: Option<String>,
    pub(crate) clock: Option<ClockOffset>,
    /// The bytes that count towards `max_memory`.
    pub(crate) used_memory: Option<u64>,
    /// Zero if there is no limit.
    pub(crate) max_memory: Option<u64>,
    /// The replies to `CONFIG GET`, supplemented from `INFO`.
    pub(crate) settings: HashMap<String, String>,
}

/// A command that inspects the server, and that needs a privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Query {
    Info,
    Config,
    Time,
}

impl Query {
    pub(crate) fn command(self) -> &'static str {
        match self {
            Query::Info => "INFO",
            Query::Config => "CONFIG GET",
            Query::Time => "TIME",
        }
    }
}

pub(crate) const CRASH_AND_POWER_LOSS: Faults = Faults::of(&[Fault::Crash, Fault::PowerLoss]);

/// The sections of `INFO` that are read.
const INFO_SECTIONS: [&str; 5] = ["server", "replication", "memory", "persistence", "commandstats"];
/// The settings that are read with `CONFIG GET`.
const CONFIG_SETTINGS: [&str; 5] =
    ["maxmemory-policy", "appendonly", "appendfsync", "no-appendfsync-on-rewrite", "timeout"];

impl ServerInfo {
    /// The pipeline whose replies [`read`](ServerInfo::read) parses.
    pub(crate) fn queries(is_own_connection: bool) -> Pipeline {
        let mut queries = redis::pipe();
        for section in INFO_SECTIONS {
            queries.cmd("INFO").arg(section);
        }
        for setting in CONFIG_SETTINGS {
            queries.cmd("CONFIG").arg("GET").arg(setting);
        }
        queries.cmd("TIME");
        // The client crate discards the reply to its own `HELLO`. On the application's connection, the command could
        // switch the protocol.
        if !is_own_connection {
            queries.cmd("HELLO").arg(3);
        }
        queries
    }

    /// Parses the replies of the server `name`, including its clock offset from the time when it was `asked`.
    pub(crate) fn read(name: &str, asked: SystemTime, answers: Vec<Value>) -> ServerInfo {
        let mut answers = answers.into_iter();
        let info: Vec<_> = answers.by_ref().take(INFO_SECTIONS.len()).collect();
        let config: Vec<_> = answers.by_ref().take(CONFIG_SETTINGS.len()).collect();
        let time = answers.next();
        let hello = answers.next();

        let mut denied = Vec::new();
        for (query, replies) in [(Query::Info, &*info), (Query::Config, &*config), (Query::Time, time.as_slice())] {
            if replies.iter().any(|reply| matches!(reply, Value::ServerError(error) if error.code() == "NOPERM")) {
                denied.push(query);
            }
        }
        let time = time.and_then(|time| redis::from_redis_value::<(u64, u64)>(time).ok());
        let shown = time.map(|(seconds, micros)| Duration::from_secs(seconds) + Duration::from_micros(micros));
        let clock = shown.map(|shown| ClockOffset::of(shown, asked));
        let mut server = ServerInfo { clock, denied, ..ServerInfo::parse(name, [info, config].concat()) };
        if let Some(hello) = hello {
            server.sends_pushes = server.is_known_to_push(&hello);
            server.garnet_version = server.garnet_version.or_else(|| hello_field(&hello, "garnet_version"));
        }
        server
    }

    /// Decides from `INFO` and the reply to `HELLO 3`. Either suffices, because the other may be denied.
    fn is_known_to_push(&self, hello: &Value) -> bool {
        if self.kvrocks_version.is_some() {
            // Kvrocks accepts RESP3, but sends messages as plain arrays, whichever version of Redis it claims.
            return false;
        }
        if matches!(hello, Value::Array(_)) {
            // The connection has stayed on RESP2, which has no pushes.
            return false;
        }
        if self.version.as_deref().is_some_and(has_resp3) {
            return true;
        }
        let is_genuine = matches!(hello_field(hello, "server").as_deref(), Some("redis" | "valkey"));
        is_genuine && hello_field(hello, "version").as_deref().is_some_and(has_resp3)
    }

    /// Parses the `INFO` and `CONFIG GET` replies of the server `name`. Error replies are ignored.
    pub(crate) fn parse(name: &str, answers: Vec<Value>) -> ServerInfo {
        let mut server = ServerInfo { name: name.to_owned(), ..ServerInfo::default() };
        let mut info = String::new();
        for answer in answers {
            match answer {
                Value::Map(_) | Value::Array(_) => {
                    server
                        .settings
                        .extend(redis::from_redis_value::<HashMap<String, String>>(answer).unwrap_or_default());
                }
                answer => info.push_str(&redis::from_redis_value::<String>(answer).unwrap_or_default()),
            }
        }
        let info = Info(&info);
        server.version = info.field("redis_version").map(str::to_owned);
        server.valkey_version = info.field("valkey_version").map(str::to_owned);
        server.kvrocks_version = info.field("kvrocks_version").map(str::to_owned);
        server.garnet_version = info.field("garnet_version").map(str::to_owned);
        server.role = info.field("role").map(str::to_owned);
        server.run_id = info.field("run_id").map(str::to_owned);
        server.uptime = info.number("uptime_in_seconds").map(Duration::from_secs);
        server.replicas = info.replicas();
        server.has_had_replicas = info.has_had_replicas();
        server.is_replica = info.field("role").is_some_and(|role| role != "master");
        server.mode = info.field("redis_mode").or_else(|| info.field("server_mode")).map(str::to_owned);
        let buffers = info.number("mem_not_counted_for_evict").unwrap_or(0);
        server.used_memory = info.number("used_memory").map(|used| used.saturating_sub(buffers));
        server.max_memory = info.number("maxmemory");
        // Managed services block CONFIG.
        let appendonly = info.field("aof_enabled").map(|enabled| if enabled == "1" { "yes" } else { "no" });
        for (name, value) in [("maxmemory-policy", info.field("maxmemory_policy")), ("appendonly", appendonly)] {
            if let Some(value) = value {
                server.settings.entry(name.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        server
    }

    /// The server's retention at the time of the query. It is `None`, and stays so, if the eviction policy is unknown
    /// or can evict locks. `durable` is the operator's declaration.
    pub(crate) fn retention(&self, durable: Option<bool>) -> Option<Retention> {
        if self.setting("maxmemory-policy") != Some("noeviction") {
            return None;
        }
        if durable.unwrap_or(self.durability() == CRASH_AND_POWER_LOSS) {
            return Some(Retention::Complete);
        }
        // The uptime is in whole seconds, of which the first and the last may be partial.
        Some(Retention::Since(self.uptime.unwrap_or_default().saturating_sub(Duration::from_secs(2))))
    }

    /// The time after which the server closes an idle connection, if it is known to do so.
    pub(crate) fn idle_timeout(&self) -> Option<Duration> {
        let seconds: u64 = self.setting("timeout")?.parse().ok()?;
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// The faults that an acknowledged write survives.
    ///
    /// With `everysec`, the server may reply before writing while an earlier sync is slow, so even a process crash can
    /// lose the write. With `no`, it always writes first, but never syncs.
    pub(crate) fn durability(&self) -> Faults {
        match (self.setting("appendonly"), self.setting("appendfsync"), self.setting("no-appendfsync-on-rewrite")) {
            (Some("yes"), Some("always"), Some("no")) => CRASH_AND_POWER_LOSS,
            (Some("yes"), Some("always" | "no"), _) => Fault::Crash.into(),
            _ => Faults::NONE,
        }
    }
}

/// The text of `INFO`, with a `name:value` on each line.
struct Info<'a>(&'a str);

impl Info<'_> {
    fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    /// True if a number or a hexadecimal ID is present, and is not zero.
    fn is_set(&self, name: &str) -> bool {
        self.field(name).is_some_and(|value| value.bytes().any(|byte| !matches!(byte, b'0' | b'-')))
    }

    fn has_run(&self, command: &str) -> bool {
        self.field(&format!("cmdstat_{command}")).is_some()
    }

    /// True if only backups have replicated from this server. They use `SYNC`, and replicas use `PSYNC`.
    fn has_only_backups(&self) -> bool {
        self.has_run("sync") && !self.may_have_served_psync()
    }

    fn may_have_served_psync(&self) -> bool {
        // A reset of the statistics would hide a replica.
        let may_be_reset = self.has_run("config|resetstat") || self.has_run("config");
        self.has_run("psync") || may_be_reset
    }

    /// The number of connected replicas, without backups.
    fn replicas(&self) -> Option<u32> {
        let connected: u32 = self.field("connected_slaves")?.parse().ok()?;
        if !self.has_only_backups() {
            return Some(connected);
        }
        // A backup announces no port.
        let backups = self.0.lines().filter(|line| line.starts_with("slave") && line.contains(",port=0,")).count();
        Some(connected.saturating_sub(u32::try_from(backups).unwrap_or(0)))
    }

    fn has_had_replicas(&self) -> bool {
        if self.is_set("master_replid2") {
            // A promoted replica keeps its previous replication ID.
            return true;
        }
        if self.has_only_backups() {
            // A backup leaves the two traces below as well.
            return false;
        }
        if self.is_set("repl_backlog_active") {
            // By default, the backlog outlasts the last replica by an hour.
            return true;
        }
        if self.field("kvrocks_version").is_some() {
            // Its offset rises with every write.
            return false;
        }
        if self.is_set("rdb_last_load_keys_expired") && !self.may_have_served_psync() {
            // Redis 7.0 raises the offset for each expired key of the snapshot that it starts from.
            return false;
        }
        // From 7.2, the offset can rise without a replica.
        let is_offset_a_trace = self.field("redis_version").is_none_or(|version| is_older_than(version, 7, 2));
        is_offset_a_trace && self.is_set("master_repl_offset")
    }
}

fn hello_field(hello: &Value, name: &str) -> Option<String> {
    let text = |value: &Value| redis::from_redis_value_ref::<String>(value).ok();
    let (_, value) = hello.as_map_iter()?.find(|(key, _)| text(key).as_deref() == Some(name))?;
    text(value)
}

/// True for Redis 6 or later, and false for a version that cannot be parsed.
fn has_resp3(version: &str) -> bool {
    let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
    major.is_some_and(|major| major >= 6)
}

/// True if a version is before `major.minor`.
pub(crate) fn is_older_than(version: &str, major: u32, minor: u32) -> bool {
    let mut numbers = version.split('.').map(|number| number.trim().parse::<u32>().ok());
    let is = (numbers.next().flatten(), numbers.next().flatten().unwrap_or(0));
    is.0.is_some_and(|first| (first, is.1) < (major, minor))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A server with these settings, as it reports itself.
    pub(crate) fn server(fsync: &str, replicas: Option<u32>, policy: &str) -> ServerInfo {
        let settings = [
            ("appendonly", if fsync.is_empty() { "no" } else { "yes" }),
            ("appendfsync", fsync),
            ("no-appendfsync-on-rewrite", "no"),
            ("maxmemory-policy", policy),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        ServerInfo {
            name: "s".to_owned(),
            version: Some("7.0.15".to_owned()),
            uptime: Some(Duration::from_secs(100)),
            replicas,
            settings,
            ..ServerInfo::default()
        }
    }

    #[test]
    fn retention_is_complete_if_synced_and_uptime_otherwise() {
        assert_eq!(server("always", Some(0), "noeviction").retention(None), Some(Retention::Complete));
        for weaker in ["everysec", "no", ""] {
            let since = Retention::Since(Duration::from_secs(98));
            assert_eq!(server(weaker, Some(0), "noeviction").retention(None), Some(since), "{weaker}");
        }
        let since_now = Some(Retention::Since(Duration::ZERO));
        assert_eq!(ServerInfo { uptime: None, ..server("", Some(0), "noeviction") }.retention(None), since_now);
        assert_eq!(server("always", Some(0), "volatile-lru").retention(None), None);
        assert_eq!(ServerInfo::default().retention(None), None);
        assert_eq!(server("", Some(0), "noeviction").retention(Some(true)), Some(Retention::Complete));
        assert_ne!(server("always", Some(0), "noeviction").retention(Some(false)), Some(Retention::Complete));
    }

    #[test]
    fn only_known_servers_send_pushes() {
        let hello = |server: &str, version: &str| format!("%2\r\n+server\r\n+{server}\r\n+version\r\n+{version}\r\n");
        let denied = "-NOPERM no permissions\r\n".to_owned();
        for (info, hello, expected) in [
            ("redis_version:6.0.0", denied.clone(), true),
            ("", hello("redis", "10.0.0"), true),
            ("", hello("valkey", "9.0.0"), true),
            ("", denied, false),
            ("", hello("redis", "4.0.0"), false),
            ("", hello("miniredis", "6.0.5"), false),
            ("redis_version:unstable", hello("redis", ""), false),
            ("redis_version:7.0.0\nkvrocks_version:3.0.0", hello("redis", "7.0.0"), false),
            ("redis_version:7.0.0", hello("redis", "7.0.0").replace("%2", "*4"), false),
        ] {
            let mut answers = vec![Value::BulkString(info.into())];
            answers.resize(ServerInfo::queries(false).len() - 1, Value::Nil);
            answers.push(redis::parse_redis_value(hello.as_bytes()).unwrap());
            assert_eq!(ServerInfo::read("s", SystemTime::now(), answers).sends_pushes, expected, "{info} {hello:?}");
        }
    }

    #[test]
    fn running_backup_is_not_a_replica() {
        let replicas = |port: u16, command: &str| {
            let reply =
                format!("connected_slaves:1\r\nslave0:ip=h,port={port},state=x\r\ncmdstat_{command}:calls=1\r\n");
            ServerInfo::parse("s", vec![Value::BulkString(reply.into_bytes())]).replicas
        };
        assert_eq!([replicas(0, "sync"), replicas(6379, "sync"), replicas(0, "psync")], [Some(0), Some(1), Some(1)]);
    }

    #[test]
    fn info_and_config_replies_are_parsed() {
        let text = |text: &str| Value::BulkString(text.as_bytes().to_vec());
        let setting = Value::Map(vec![(text("appendonly"), text("yes"))]);
        let reply = "# Server\r\nredis_version:7.0.15\r\nuptime_in_seconds:7\r\n";
        let server = ServerInfo::parse(
            "s",
            vec![text(reply), text("role:slave\r\nconnected_slaves:2\r\n"), setting, Value::Nil],
        );
        assert!(server.is_replica);
        assert_eq!((server.uptime, server.replicas), (Some(Duration::from_secs(7)), Some(2)));
        assert_eq!((server.version.as_deref(), server.setting("appendonly")), (Some("7.0.15"), Some("yes")));
    }

    #[test]
    fn backup_hides_no_replica_if_the_statistics_may_have_been_reset() {
        // Redis 6 does not count subcommands separately.
        for reset in ["config|resetstat", "config"] {
            let info = format!("repl_backlog_active:1\r\ncmdstat_sync:calls=1\r\ncmdstat_{reset}:calls=1\r\n");
            assert!(Info(&info).has_had_replicas(), "{reset}");
        }
    }

    #[test]
    fn expired_keys_of_a_snapshot_hide_no_replica() {
        let restarted = "redis_version:7.0.15\r\nmaster_repl_offset:43\r\nrdb_last_load_keys_expired:1\r\n";
        assert!(!Info(restarted).has_had_replicas());
        assert!(Info(&format!("{restarted}cmdstat_psync:calls=1\r\n")).has_had_replicas());
    }

    #[test]
    fn garnet_is_recognised_without_info() {
        let mut answers = vec![Value::Nil; ServerInfo::queries(false).len() - 1];
        answers.push(redis::parse_redis_value(b"%1\r\n+garnet_version\r\n+2.0.0\r\n").unwrap());
        assert_eq!(ServerInfo::read("s", SystemTime::now(), answers).garnet_version.as_deref(), Some("2.0.0"));
    }
}
