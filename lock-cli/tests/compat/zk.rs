//! ZooKeeper, in the layouts of all releases.

use lock_testkit::{WAIT_TIMEOUT, ZooKeeper};
use serde_json::json;
use tokio::runtime::Runtime;
use zookeeper_client::{Acls, Client, CreateMode, Stat};

use crate::compat::every_store::store_tests;
use crate::compat::program::Program;
use crate::compat::stored::{Store, assert_taken};
use crate::compat::text::pinned;

struct Zk {
    client: Client,
    runtime: Runtime,
    server: ZooKeeper,
}

impl Zk {
    /// All nodes below `path`, parents first.
    fn nodes(&self, path: &str) -> Vec<(String, Vec<u8>, Stat)> {
        let mut children = self.runtime.block_on(self.client.list_children(path)).unwrap_or_default();
        children.sort();
        let with_descendants = |child| {
            let path = format!("{path}/{child}");
            // The server removes empty containers and ended sessions at any time.
            let node = self.runtime.block_on(self.client.get_data(&path)).ok();
            node.map(|(data, stat)| (path.clone(), data, stat)).into_iter().chain(self.nodes(&path))
        };
        children.into_iter().flat_map(with_descendants).collect()
    }
}

impl Store for Zk {
    const NAME: &str = "zk";
    const SINCE: &str = "0.1.0a";
    // The TTL is part of the fixtures. A short grace leaves most of it for a slow renewal.
    const TTL: &str = "--ttl 10s --grace 100ms";

    fn start() -> Zk {
        let (server, runtime) = (ZooKeeper::start(1), Runtime::new().unwrap());
        let connector = Client::connector().with_session_timeout(WAIT_TIMEOUT);
        let connect = async { connector.connect(&server.endpoints()[0]).await };
        Zk { client: runtime.block_on(connect).unwrap(), runtime, server }
    }

    fn url(&self) -> String {
        format!("zk://{}/app?tick=500ms", self.server.endpoints().join(","))
    }

    /// One node per line, with its data and whether it is ephemeral. Directories are implied.
    fn dump(&self) -> String {
        // The empty child of a run record is its version.
        let is_version = |path: &str| path.strip_prefix("/app/%runs/").is_some_and(|rest| rest.split('/').count() == 3);
        let nodes = self.nodes("/app").into_iter();
        let nodes =
            nodes.filter(|(path, data, _)| (!data.is_empty() || is_version(path)) && !path.contains("%sessions"));
        let line = |(path, data, stat): (String, Vec<u8>, Stat)| {
            format!("{}\n", json!([path, pinned(&String::from_utf8(data).unwrap()), stat.ephemeral_owner != 0]))
        };
        nodes.map(line).collect()
    }

    fn load(&self, dump: &str) {
        for (path, ..) in self.nodes("/app").iter().rev() {
            let _ = self.runtime.block_on(self.client.delete(path, None));
        }
        for line in dump.lines() {
            let (path, data, is_ephemeral): (String, String, bool) = serde_json::from_str(line).unwrap();
            let [persistent, ephemeral] =
                [CreateMode::Persistent, CreateMode::Ephemeral].map(|mode| mode.with_acls(Acls::anyone_all()));
            self.runtime.block_on(self.client.mkdir(path.rsplit_once('/').unwrap().0, &persistent)).unwrap();
            let mode = if is_ephemeral { &ephemeral } else { &persistent };
            self.runtime.block_on(self.client.create(&path, data.as_bytes(), mode)).unwrap();
        }
    }

    /// A holder that queued adds its grant time at its first renewal, which may come before or after the dump.
    fn mask(dump: &str) -> String {
        dump.replace(r#"\"fixture\",\"since\":1577836800,"#, r#"\"fixture\","#)
    }

    fn last_transaction(&self) -> Option<u64> {
        self.nodes("/app").iter().map(|(.., stat)| stat.czxid.unsigned_abs()).max()
    }
}

store_tests!(Zk);

#[test]
fn an_unknown_kind_of_node_holds_the_name() {
    const GUID: &str = "3f0ff5f5-6a6a-4a5c-8a0e-7c9df5d3f3a1";
    let store = Zk::start();
    let today = Program::today(&store.url());
    let load = |node: &str| store.load(&json!([format!("/app/job/{node}"), "future", true]).to_string());
    for (node, options) in [
        (format!("_c_{GUID}-__FUTURE__0000000000"), &["--read", ""][..]),
        ("future-0000000000".to_owned(), &[""]),
        (format!("_c_{GUID}-future-__READ__0000000000"), &["--read"]),
        (format!("_c_{GUID}-future"), &[""]),
        (format!("vacant_{GUID}_future_0000000009"), &["", "--slots 2"]),
        (format!("vacant_{GUID}_lock_0000000000"), &[""]),
        (format!("leases/_c_{GUID}-future-0000000000"), &["--slots 2"]),
    ] {
        load(&node);
        assert_taken(&store, "job", options);
        let holder =
            if node.starts_with("vacant") { format!("--holder {}", GUID.replace('-', "")) } else { String::new() };
        today.ok(&format!("break --now {holder} job"));
        today.ok(&format!("run --try {} job -- true", options[0]));
    }
    // The directories of Curator's semaphore, and a lock that another program has nested in this one.
    for node in ["leases", "locks/lock-0000000000", "nested/lock-0000000000"] {
        load(node);
        today.ok("run --try job -- true");
    }
}
