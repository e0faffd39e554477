//! Record format 1 on MongoDB (0.1.5).

use lock_testkit::MongoDb;
use serde_json::{Value, json};

use crate::compat::every_store::store_tests;
use crate::compat::stored::Store;

/// Runs a command on the store's collection. It is written as text, because the verb must be its first field.
fn call(server: &MongoDb, verb: &str, field: &str, value: &Value) -> Value {
    let reply = server.command("app", &format!(r#"{{"{verb}": "leasehold", "{field}": {value}}}"#));
    let reply: Value = serde_json::from_str(&reply).unwrap();
    assert!(reply["writeErrors"].is_null(), "{verb}: {reply}");
    reply
}

impl Store for MongoDb {
    const NAME: &str = "mongodb";
    const SINCE: &str = "0.1.5";

    fn start() -> MongoDb {
        MongoDb::start(1)
    }

    fn url(&self) -> String {
        format!("{}?connect_timeout=30s&response_timeout=30s", MongoDb::url(self, "app"))
    }

    /// One document per line.
    fn dump(&self) -> String {
        let reply = call(self, "find", "sort", &json!({ "_id": 1 }));
        reply["cursor"]["firstBatch"].as_array().unwrap().iter().map(|document| format!("{document}\n")).collect()
    }

    fn load(&self, dump: &str) {
        call(self, "delete", "deletes", &json!([{ "q": {}, "limit": 0 }]));
        let documents: Vec<Value> = dump.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        if !documents.is_empty() {
            call(self, "insert", "documents", &Value::Array(documents));
        }
    }

    /// `lh-probe` is only a scratch record. A version that tests the server creates it if it is missing.
    fn mask(dump: &str) -> String {
        let kept: Vec<_> = dump.lines().filter(|line| !line.contains(r#""_id":"lh-probe""#)).collect();
        super::cloud::mask_record(&kept.join("\n"))
    }
}

store_tests!(MongoDb);
