//! Record format 1 on NATS (0.1.3).

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jiff::Timestamp;
use lock_testkit::Nats;
use serde_json::{Value, json};

use crate::compat::every_store::store_tests;
use crate::compat::stored::Store;

fn call(server: &Nats, operation: &str, request: &Value) -> Value {
    let reply = server.request(&format!("$JS.API.STREAM.{operation}.KV_locks"), &request.to_string());
    serde_json::from_str(&reply).unwrap()
}

/// The bucket's creation time, as a realm includes it.
fn creation_time(server: &Nats) -> String {
    let created: Timestamp = call(server, "INFO", &json!({}))["created"].as_str().unwrap().parse().unwrap();
    format!("{:x}", created.as_microsecond())
}

impl Store for Nats {
    const NAME: &str = "nats";
    const SINCE: &str = "0.1.3";

    fn start() -> Nats {
        let server = Nats::start(1);
        server.create_bucket("locks");
        server
    }

    fn url(&self) -> String {
        format!("{}&connect_timeout=30s&response_timeout=30s", Nats::url(self, "locks"))
    }

    /// One key per line: its subject, a space, and its value.
    fn dump(&self) -> String {
        let info = call(self, "INFO", &json!({ "subjects_filter": ">" }));
        let mut dump = String::new();
        for subject in info["state"]["subjects"].as_object().unwrap().keys() {
            let reply = call(self, "MSG.GET", &json!({ "last_by_subj": subject }));
            // A deleted key has no value.
            let Some(encoded) = reply["message"]["data"].as_str() else { continue };
            let value = String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).unwrap();
            dump += &format!("{subject} {value}\n");
        }
        dump.replace(&creation_time(self), "SERVER")
    }

    fn load(&self, dump: &str) {
        call(self, "PURGE", &json!({}));
        for line in dump.replace("SERVER", &creation_time(self)).lines() {
            let (subject, value) = line.split_once(' ').unwrap();
            self.request(subject, value);
        }
    }

    fn server_id(&self) -> Option<String> {
        Some(creation_time(self))
    }

    fn mask(dump: &str) -> String {
        super::cloud::mask_record(dump)
    }
}

store_tests!(Nats);
