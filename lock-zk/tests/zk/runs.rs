//! The nodes of run records, and who may write them. The conformance suite tests the rest of their behaviour.

use lock_core::{BreakMode, Converter, LockName, RunStore, Share};
use lock_testkit::{ZooKeeper, equal, eventually};
use zookeeper_client::Error as ZkError;

use crate::fixture::{client, open_url, unique_name};
use crate::rivals::{Rivals, break_lease, claim, hold, permit, token_of};

#[tokio::test(flavor = "multi_thread")]
async fn run_record_is_private_durable_and_fully_deleted() {
    let mut zookeeper = ZooKeeper::start_configured(&[], &["znode.container.checkIntervalMs=200"]);
    let url = format!("zk://app:secret@{}/app?tick=500ms", zookeeper.endpoints()[0]);
    let (store, name) = (open_url(&url).await.unwrap(), LockName::new("job").unwrap());
    let (runs, anonymous) = (store.run_store().unwrap(), client(&zookeeper).await);
    assert_eq!((runs.read_runs(&name).await.unwrap(), runs.list_runs(None, 9).await.unwrap()), (None, vec![]));
    assert_eq!(anonymous.list_children("/app/%runs").await, Err(ZkError::NoNode), "a read created a node");

    assert!(runs.replace_runs(&name, None, None, Some("text")).await.unwrap());
    let record = format!("/app/%runs/bd/job/{:016x}", runs.read_runs(&name).await.unwrap().unwrap().version);
    for path in ["/app/%runs", "/app/%runs/bd", "/app/%runs/bd/job", &record] {
        assert_eq!(anonymous.get_data(path).await, Err(ZkError::NoAuth), "{path}");
    }

    zookeeper.kill_all();
    zookeeper.start_all();
    let (store, anonymous) = (open_url(&url).await.unwrap(), client(&zookeeper).await);
    let runs = store.run_store().unwrap();
    let stored = runs.read_runs(&name).await.unwrap().unwrap();
    assert_eq!(stored.text, "text");
    assert!(runs.replace_runs(&name, None, Some(&stored), None).await.unwrap());
    eventually("the sweep", async || equal(anonymous.list_children("/app/%runs").await, Err(ZkError::NoNode))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_exclusive_holder_of_the_name_writes_its_record() {
    let Rivals { ours, .. } = Rivals::connect().await;
    let name = unique_name("job");
    let downgraded = claim(&name, Share::Write);
    ours.convert(&downgraded, token_of(&ours, &downgraded).await, Share::Read).await.unwrap().unwrap();
    let reader = hold(&ours, &name, Share::Read).await;
    let only_permit = hold(&ours, &name, permit(1)).await;
    let other_lock = hold(&ours, &unique_name("other"), Share::Lock).await;
    for claim in [downgraded, reader, only_permit, other_lock] {
        assert!(!ours.replace_runs(&name, Some(&claim), None, Some("text")).await.unwrap(), "{claim:?} wrote");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn holder_that_is_broken_during_a_write_changes_no_record() {
    let Rivals { relay, ours, theirs } = Rivals::connect().await;
    for (old, new) in [(None, Some("new")), (Some("old"), Some("new")), (Some("old"), None)] {
        for step in 0.. {
            let name = unique_name("job");
            if old.is_some() {
                assert!(theirs.replace_runs(&name, None, None, old).await.unwrap());
            }
            let before = theirs.read_runs(&name).await.unwrap();
            let holder = hold(&ours, &name, Share::Lock).await;
            let write = ours.replace_runs(&name, Some(&holder), before.as_ref(), new);
            let breaking = break_lease(&theirs, &holder, BreakMode::Now);
            let Some((written, _)) = relay.interrupt(step, write, breaking).await else { break };
            assert!(!written.unwrap(), "step {step}: a broken lease replaced {old:?} with {new:?}");
            assert_eq!(theirs.read_runs(&name).await.unwrap(), before);
        }
    }
}
