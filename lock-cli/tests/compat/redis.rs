//! Redis, in the layouts of all releases.

use lock_testkit::RedisServer;
use serde_json::json;

use crate::compat::every_store::store_tests;
use crate::compat::stored::{Store, assert_taken};
use crate::compat::text::{fixture, pinned};

pub(crate) struct Redis(pub(crate) RedisServer);

impl Store for Redis {
    const NAME: &str = "redis";
    const SINCE: &str = "0.1.0a";

    fn start() -> Redis {
        Redis(RedisServer::start(&["--appendonly", "yes", "--appendfsync", "always"]))
    }

    fn url(&self) -> String {
        format!("{}?connect_timeout=30s&response_timeout=30s", self.0.url())
    }

    fn can_load_waiters(_release: &str) -> bool {
        false
    }

    /// One command per line, as a JSON array.
    fn dump(&self) -> String {
        let mut commands = Vec::new();
        let keys = self.0.cli(&["KEYS", "*"]);
        let mut keys: Vec<_> = keys.lines().collect();
        keys.sort_unstable();
        for key in keys {
            let pairs = |command: &[&str]| {
                let reply: Vec<_> = pinned(&self.0.cli(command)).lines().map(str::to_owned).collect();
                reply.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect::<Vec<_>>()
            };
            match &*self.0.cli(&["TYPE", key]) {
                "string" => commands.push(json!(["SET", key, pinned(&self.0.cli(&["GET", key]))])),
                "hash" => {
                    let fields = self.0.cli(&["--json", "-3", "HGETALL", key]);
                    let fields: std::collections::BTreeMap<String, String> = serde_json::from_str(&fields).unwrap();
                    commands.extend(fields.iter().map(|(field, value)| json!(["HSET", key, field, pinned(value)])));
                }
                "zset" => {
                    let members = pairs(&["ZRANGE", key, "0", "-1", "WITHSCORES"]);
                    commands.extend(members.iter().map(|(member, score)| json!(["ZADD", key, score, member])));
                }
                other => panic!("{key:?} is a {other}"),
            }
            if self.0.cli(&["PTTL", key]) != "-1" {
                commands.push(json!(["EXPIRE", key, "600"]));
            }
        }
        commands.iter().map(|command| format!("{command}\n")).collect()
    }

    fn load(&self, dump: &str) {
        self.0.cli(&["FLUSHALL"]);
        for line in dump.lines() {
            let command: Vec<String> = serde_json::from_str(line).unwrap();
            self.0.cli(&command.iter().map(String::as_str).collect::<Vec<_>>());
        }
    }
}

store_tests!(Redis);

#[test]
fn an_unknown_kind_of_value_holds_the_name() {
    let store = Redis::start();
    for command in [
        &["SET", "lock:text", "future"][..],
        &["HSET", "lock:hash", "future", "1"],
        &["ZADD", "lock:set", "1", "future"],
    ] {
        store.0.cli(command);
        assert_taken(&store, command[1].strip_prefix("lock:").unwrap(), &["--read", "", "--write"]);
    }
    assert_eq!(store.0.cli(&["ZCARD", "lock:set"]), "1");
}

#[test]
fn fence_marks_are_kept() {
    let store = Redis::start();
    let script = leasehold::redis::FENCE_SCRIPT;
    let enter = |token: &str| store.0.cli(&["EVAL", script, "2", "a", "a:fence", token, "SET", "1"]) == "OK";
    store.load(&fixture("fence-marks-redis-13a0f63.txt"));
    crate::compat::fence::check_marks(enter, || store.dump(), || store.load(""));

    store.0.cli(&["SET", "a:fence", "f.900.test:one"]);
    assert!(!enter("x.9.test:one"), "an unknown mark counts as no mark");
}
