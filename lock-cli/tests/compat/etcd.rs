//! etcd, without a realm mark (0.1.0a) and with one (later releases).

use lock_testkit::Etcd;
use serde_json::{Value, json};

use crate::compat::every_store::store_tests;
use crate::compat::program::{Program, stdout};
use crate::compat::stored::{Store, assert_taken};
use crate::compat::text::{pinned, replace};

fn etcdctl(etcd: &Etcd, args: &[&str]) -> String {
    stdout(etcd.etcdctl().arg("--command-timeout=30s").args(args))
}

fn header(etcd: &Etcd, field: &str) -> u64 {
    let reply: Value = serde_json::from_str(&etcdctl(etcd, &["get", "none", "-w", "json"])).unwrap();
    reply["header"][field].as_u64().unwrap()
}

impl Store for Etcd {
    const NAME: &str = "etcd";
    const SINCE: &str = "0.1.0a";

    fn start() -> Etcd {
        Etcd::start(1)
    }

    fn url(&self) -> String {
        format!("etcd://{}/app", self.endpoints().join(","))
    }

    /// One key per line in the order of creation, with its value and whether it has a lease.
    fn dump(&self) -> String {
        let fields = etcdctl(self, &["get", "--prefix", "", "--sort-by=CREATE", "-w", "fields"]);
        let all = |name: &'static str| fields.lines().filter_map(move |line| line.strip_prefix(name));
        let text = |quoted| pinned(&serde_json::from_str::<String>(quoted).unwrap());
        let keys = all("\"Key\" : ").zip(all("\"Value\" : ")).zip(all("\"Lease\" : "));
        keys.map(|((key, value), lease)| format!("{}\n", json!([text(key), text(value), lease != "0"]))).collect()
    }

    fn load(&self, dump: &str) {
        etcdctl(self, &["del", "--prefix", ""]);
        let granted = etcdctl(self, &["lease", "grant", "600"]);
        for line in dump.lines() {
            let (key, value, is_leased): (String, String, bool) = serde_json::from_str(line).unwrap();
            let lease = if is_leased { granted.split(' ').nth(1).unwrap() } else { "0" };
            etcdctl(self, &["put", "--lease", lease, &key, &value]);
        }
    }

    fn server_id(&self) -> Option<String> {
        Some(format!("{:x}", header(self, "cluster_id")))
    }

    fn last_transaction(&self) -> Option<u64> {
        Some(header(self, "revision"))
    }

    fn check_upgraded_realm(first: &str, today: &str) {
        assert!(today.starts_with(&format!("{first}-")), "{today} after {first}");
    }

    fn mask(dump: &str) -> String {
        replace(dump, r"/[0-9a-f]{12,16}\b", |_| "/LEASE".to_owned())
    }
}

store_tests!(Etcd);

#[test]
fn an_unknown_kind_of_key_holds_the_name() {
    let store = <Etcd as Store>::start();
    let record = r#"{"holder":"000000000000000000000000000000ab","share":"future"}"#;
    let keys = ["app/folder/future/1", "app/record/1", "app/%permits/pool/future/1"];
    store.load(&keys.map(|key| json!([key, record, true]).to_string()).join("\n"));
    assert_taken(&store, "folder", &["--read", ""]);
    assert_taken(&store, "record", &["--read", ""]);
    assert_taken(&store, "pool", &["--slots 2"]);
}

/// Checks that `program` finds the epoch that 0.1.8 appends to a leader's record when it moves that to another lease.
fn check_moved_leader(program: impl FnOnce(&str) -> Program) {
    let store = <Etcd as Store>::start();
    let record =
        r#"{"holder":"000000000000000000000000000000ab","host":"host","pid":1,"text":"fixture","queued":true}"#;
    let candidate = json!([format!("app/leader/{record}"), "10.0.0.7", true]);
    let leader = json!(["app/%leader/leader/", format!("{record}\n0000000000000000777"), true]);
    store.load(&format!("{candidate}\n{leader}\n"));
    let shown: Value = serde_json::from_str(&program(&store.url()).ok("leader --json leader")).unwrap();
    assert_eq!(shown["value"], "10.0.0.7", "{shown}");
    assert_eq!(shown["token"], 777, "{shown}");
}

#[test]
fn moved_leader_keeps_its_epoch() {
    check_moved_leader(Program::today);
}

#[test]
#[ignore = "full tier"]
fn last_release_reads_a_moved_leader() {
    check_moved_leader(Program::released);
}
