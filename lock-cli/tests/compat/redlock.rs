//! Redlock, without a membership record (0.1.0a) and with one (later releases).

use std::collections::BTreeSet;

use crate::compat::every_store::store_tests;
use crate::compat::redis::Redis;
use crate::compat::stored::{Store, assert_taken};
use crate::compat::text::replace;

struct Redlock([Redis; 3]);

impl Store for Redlock {
    const NAME: &str = "redlock";
    const SINCE: &str = "0.1.0a";
    const HAS_PERMITS: bool = false;
    const HAS_ELECTIONS: bool = false;
    const HAS_RUNS: bool = false;
    const QUEUE_SINCE: Option<&str> = None;

    fn start() -> Redlock {
        Redlock([(); 3].map(|()| Redis::start()))
    }

    fn url(&self) -> String {
        let hosts = self.0.each_ref().map(|member| format!("127.0.0.1:{}", member.0.port())).join(",");
        format!("redlock://{hosts}?longest_ttl=10m&member_timeout=4s&connect_timeout=30s&response_timeout=30s")
    }

    fn dump(&self) -> String {
        self.0.iter().map(|member| format!("-- member\n{}", member.dump())).collect()
    }

    fn load(&self, dump: &str) {
        let mut dumps = dump.split("-- member\n").skip(1);
        self.0.iter().for_each(|member| member.load(dumps.next().unwrap_or_default()));
    }

    /// A majority is enough for each step, so members may differ in their keys and tokens.
    fn mask(dump: &str) -> String {
        let dump = replace(dump, r#"\.\d+\.|ID","\d+""#, |token| replace(token, r"\d+", |_| "N".to_owned()));
        let lines: BTreeSet<_> = dump.lines().filter(|line| !line.contains("withdrawn:")).collect();
        Vec::from_iter(lines).join("\n")
    }

    fn check_upgraded_realm(first: &str, today: &str) {
        assert!(today.starts_with("quorum:") && today != first, "{today} after {first}");
    }
}

store_tests!(Redlock);

#[test]
fn an_unknown_kind_of_value_holds_the_name() {
    let store = Redlock::start();
    for member in &store.0 {
        member.0.cli(&["ZADD", "lock:set", "1", "future"]);
    }
    assert_taken(&store, "set", &["--read", ""]);
}
