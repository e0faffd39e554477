//! The routine operations of ZooKeeper's administrator's guide, on an ensemble with the vendor's settings.

use lock_testkit::{Maintenance, Release, Server, ZooKeeper, eventually};
use tokio::runtime::Handle;
use zookeeper_client::{Acls, CreateMode, EnsembleUpdate};

use crate::fixture::{SUPERUSER, administrator, open_url, secs};

/// Runs the scenario under its own prefix, during `operation`.
async fn during(prefix: &str, zookeeper: &mut ZooKeeper, operation: impl FnOnce(&mut ZooKeeper) + Send) {
    let url = format!("zk://app:secret@{}/{prefix}", zookeeper.endpoints().join(","));
    Maintenance::new(zookeeper.ports()).ttl(secs(30)).run(|| open_url(&url), || operation(zookeeper)).await;
}

/// The followers, and then the leader.
fn leader_last(zookeeper: &ZooKeeper) -> [usize; 3] {
    let leader = zookeeper.leader();
    [1, 2, 3].map(|offset| (leader + offset) % 3)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_purge_rolling_restart_and_upgrade() {
    // Snapshots are taken every 100,000 writes by default.
    let (mut zookeeper, runtime) = (ZooKeeper::start_stock(3, &["snapCount=100"], &[]), Handle::current());
    during("purge", &mut zookeeper, |zookeeper| {
        let oldest = |index| {
            let files = std::fs::read_dir(zookeeper.server(index).data()).unwrap().flatten();
            let zxid = |name: String| u64::from_str_radix(name.strip_prefix("snapshot.")?, 16).ok();
            files.filter_map(|file| zxid(file.file_name().into_string().ok()?)).min()
        };
        runtime.block_on(async {
            let admin = administrator(zookeeper).await;
            admin.create("/filler", b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
            for _ in 0..600 {
                admin.set_data("/filler", b"", None).await.unwrap();
            }
        });
        for index in 0..3 {
            let before = oldest(index);
            zookeeper.server(index).purge();
            assert!(oldest(index) > before, "nothing was purged");
        }
    })
    .await;
    during("restart", &mut zookeeper, |zookeeper| {
        for index in leader_last(zookeeper) {
            zookeeper.server_mut(index).stop();
            zookeeper.start_all();
        }
    })
    .await;
    during("upgrade", &mut zookeeper, |zookeeper| {
        for index in leader_last(zookeeper) {
            zookeeper.server_mut(index).upgrade(Release::ZooKeeper39);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn locks_survive_removing_the_leader_and_adding_a_server() {
    let mut zookeeper = ZooKeeper::start_stock(3, &["reconfigEnabled=true", "standaloneEnabled=false"], &[SUPERUSER]);
    let runtime = Handle::current();
    during("reconfig", &mut zookeeper, |zookeeper| {
        let (leader, member) = (zookeeper.leader(), zookeeper.member(zookeeper.leader()));
        let (id, line) = ((leader + 1).to_string(), format!("server.{}=", leader + 1));
        // The removed leader keeps running, as a follower without a vote.
        for (joining, leaving) in [(None, Some(id.as_str())), (Some(member.as_str()), None)] {
            runtime.block_on(eventually("the new membership", async || {
                let admin = administrator(zookeeper).await;
                let update =
                    EnsembleUpdate::Incremental { joinings: joining.into_iter(), leavings: leaving.into_iter() };
                // A leader change loses the reply, and a server cannot join before it has caught up.
                drop(admin.update_ensemble(update, None).await);
                let is_done = |config: &[u8]| String::from_utf8_lossy(config).contains(&line) == joining.is_some();
                admin.get_config().await.is_ok_and(|(config, _)| is_done(&config))
            }));
        }
        assert_ne!(zookeeper.leader(), leader);
    })
    .await;
}
