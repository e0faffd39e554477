//! The nodes of run records. The conformance suite tests their behaviour.

use lock_core::LockName;
use lock_testkit::{ZooKeeper, equal, eventually};
use zookeeper_client::Error as ZkError;

use crate::fixture::{client, open_url};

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
