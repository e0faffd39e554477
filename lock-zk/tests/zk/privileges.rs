//! Users who own only their prefix, as on a shared or managed ensemble.

use lock_core::{ErrorKind, Locks, Result};
use lock_testkit::ZooKeeper;
use zookeeper_client::{Acls, CreateMode, Error as ZkError, Permission};

use crate::fixture::{SUPERUSER, administrator, client, for_app, open_url, shared_server};

async fn lock_once(url: String) -> Result<()> {
    Locks::builder_of(open_url(&url).await?).build().lock("job").acquire().await?.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn user_needs_no_permission_above_an_existing_prefix() {
    let zookeeper = ZooKeeper::start_stock(1, &[], &[SUPERUSER]);
    let (admin, own) = (administrator(&zookeeper).await, for_app(Permission::ALL));
    admin.create("/team", b"", &CreateMode::Persistent.with_acls(Acls::new(&own))).await.unwrap();
    for path in ["/", "/zookeeper/config"] {
        admin.set_acl(path, &Acls::creator_all(), None).await.unwrap();
    }
    // One address in front of the servers, as with a managed service.
    let url = |prefix: &str| format!("zk://app:secret@{}{prefix}", zookeeper.proxy_endpoints()[0]);
    lock_once(url("/team")).await.unwrap();
    lock_once(url("/team/a/locks")).await.unwrap();
    let anyone = CreateMode::Persistent.with_acls(Acls::anyone_all());
    assert_eq!(client(&zookeeper).await.create("/team/a/x", b"", &anyone).await.unwrap_err(), ZkError::NoAuth);
    let error = lock_once(url("/other/locks")).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("/other"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn first_user_does_not_lock_others_out_of_a_common_parent() {
    let endpoint = &shared_server().endpoints()[0];
    for user in ["a", "b"] {
        lock_once(format!("zk://{user}:secret@{endpoint}/common/locks/{user}?tick=500ms")).await.unwrap();
    }
    let error = lock_once(format!("zk://b:secret@{endpoint}/common/locks/a?tick=500ms")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Denied, "{error}");
}
