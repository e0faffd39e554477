//! Routine operations on a cluster of three members that is in use.

use std::sync::Arc;

use lock_core::{Clock, LockStore};
use lock_etcd::{EtcdConfig, EtcdStore};
use lock_testkit::{Etcd, Maintenance, Release, Server};

use crate::fixture::ctl;

/// Runs the scenario below `prefix`, with the endpoints from before the operation.
async fn during(etcd: &mut Etcd, prefix: &str, operation: impl FnOnce(&mut Etcd) + Send) {
    println!("{prefix}");
    let config = EtcdConfig::new(etcd.endpoints()).prefix(prefix);
    let open = || async {
        let store = EtcdStore::connect(config.clone(), &Clock::system()).await?;
        Ok(Arc::new(store) as Arc<dyn LockStore>)
    };
    Maintenance::new(etcd.ports()).run(open, || operation(etcd)).await;
}

async fn run_all(mut etcd: Etcd) {
    during(&mut etcd, "move-leader/", |etcd| (0..3).for_each(|_| etcd.move_leader((etcd.leader() + 1) % 3))).await;
    during(&mut etcd, "rolling-restart/", |etcd| {
        for index in 0..3 {
            etcd.member_mut(index).stop();
            etcd.member_mut(index).start();
        }
    })
    .await;
    during(&mut etcd, "snapshot/", |etcd| {
        let dir = tempfile::tempdir().unwrap();
        etcd.back_up(&dir.path().join("backup"));
    })
    .await;
    during(&mut etcd, "compaction/", |etcd| {
        let written = ctl(etcd, "put data value -w fields");
        let revision = written.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).unwrap();
        ctl(etcd, &format!("compaction --physical --command-timeout 60s {revision}"));
        ctl(etcd, "defrag --command-timeout 60s");
    })
    .await;
    during(&mut etcd, "membership/", |etcd| {
        // Clients prefer the first member.
        etcd.move_leader(0);
        etcd.add_member();
        etcd.remove_member(0);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_routine_operations() {
    run_all(Etcd::start(3)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_routine_operations_on_a_current_server() {
    run_all(Release::Etcd37.select(|| Etcd::start(3))).await;
}
