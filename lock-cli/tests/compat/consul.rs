//! Consul (0.1.0b and later).

use std::collections::BTreeSet;

use lock_testkit::Consul;
use serde_json::{Value, json};

use crate::compat::every_store::store_tests;
use crate::compat::stored::{Store, assert_taken};
use crate::compat::text::{pinned, replace};

fn call(consul: &Consul, method: &str, path: &str, body: &str) -> String {
    let (status, reply) = consul.server(0).http(method, &format!("/v1/{}", path.replace('%', "%25")), body).unwrap();
    assert_eq!(status, 200, "{method} {path}: {reply}");
    reply
}

fn get(consul: &Consul, path: &str) -> Vec<Value> {
    serde_json::from_str(&call(consul, "GET", path, "")).unwrap()
}

impl Store for Consul {
    const NAME: &str = "consul";
    const SINCE: &str = "0.1.0b";
    const HAS_READERS: bool = false;
    const QUEUE_SINCE: Option<&str> = Some("0.1.1");

    fn start() -> Consul {
        Consul::start_in_memory()
    }

    fn url(&self) -> String {
        format!("consul://{}/app?connect_timeout=30s&response_timeout=30s", self.endpoints().join(","))
    }

    /// One session per line, and then one key per line with its value, flags and session.
    fn dump(&self) -> String {
        let (pairs, mut lines) = (get(self, "kv/app?recurse"), Vec::new());
        for id in pairs.iter().filter_map(|pair| pair["Session"].as_str()).collect::<BTreeSet<_>>() {
            let info = &get(self, &format!("session/info/{id}"))[0];
            let name = pinned(info["Name"].as_str().unwrap());
            lines.push(json!({ "ID": id, "Name": name, "Behavior": info["Behavior"], "TTL": info["TTL"] }));
        }
        for pair in &pairs {
            let value = call(self, "GET", &format!("kv/{}?raw", pair["Key"].as_str().unwrap()), "");
            lines.push(json!([pair["Key"], pinned(&value), pair["Flags"], pair["Session"]]));
        }
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    fn load(&self, dump: &str) {
        call(self, "DELETE", "kv/app?recurse", "");
        let (sessions, keys): (Vec<_>, Vec<_>) = dump.lines().partition(|line| line.starts_with('{'));
        // A ticket counts for only a minute after it was written.
        let now = jiff::Timestamp::now().as_millisecond();
        let mut keys = replace(&keys.join("\n"), r#"\\"at\\":\d+"#, |_| format!(r#"\"at\":{now}"#));
        for session in sessions {
            // Consul chooses the ID.
            let mut session: serde_json::Map<String, Value> = serde_json::from_str(session).unwrap();
            let recorded = session.remove("ID").unwrap();
            let created = call(self, "PUT", "session/create", &json!(session).to_string());
            let created: Value = serde_json::from_str(&created).unwrap();
            keys = keys.replace(recorded.as_str().unwrap(), created["ID"].as_str().unwrap());
        }
        for line in keys.lines() {
            let (key, value, flags, session): (String, String, u64, Option<String>) =
                serde_json::from_str(line).unwrap();
            let acquire = session.map(|id| format!("&acquire={id}")).unwrap_or_default();
            assert_eq!(call(self, "PUT", &format!("kv/{key}?flags={flags}{acquire}"), &value).trim(), "true");
        }
    }

    fn last_transaction(&self) -> Option<u64> {
        get(self, "kv/app?recurse").iter().filter_map(|pair| pair["ModifyIndex"].as_u64()).max()
    }
}

store_tests!(Consul);

#[test]
fn an_unknown_kind_of_key_holds_the_name() {
    let store = <Consul as Store>::start();
    store.load(&format!("{}\n{}", json!({ "ID": "SESSION" }), json!(["app/job", "future", 42, "SESSION"])));
    assert_taken(&store, "job", &[""]);
}
