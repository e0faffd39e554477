//! The conformance suite on Redis, in every topology and over the application's connection, and on Kvrocks.

mod settings;
mod shared;
mod single;

use std::process::ExitCode;
use std::sync::Arc;

use lock_testkit::{RedisCluster, RedisSentinels, RedisServer, RedisUser, Release, redlock_url};

use self::settings::synced_for_user;
use self::shared::Shared;
use self::single::Single;

fn main() -> ExitCode {
    let members: Vec<_> = (0..5).map(|_| RedisServer::start(&synced_for_user(&[]))).collect();
    let mut deployments = vec![
        ("single", Arc::new(Single) as _),
        ("redlock", Shared::at(&redlock_url(&members), "member_timeout=30s&longest_ttl=10m&")),
    ];
    if !lock_testkit::is_full_tier() {
        return lock_conformance::run_each(deployments);
    }
    #[cfg(feature = "redis-connection")]
    let single = RedisServer::start(&synced_for_user(&[]));
    let master = RedisServer::start(&synced_for_user(&["+wait"]));
    let _replica = RedisServer::replica_of(&master, &[]);
    let sentinels = RedisSentinels::start(&RedisUser::settings(&["+role"]));
    let cluster = RedisCluster::start(&RedisUser::settings(&["+cluster|slots", "+cluster|info", "+asking"]));
    deployments.extend([
        // The replica must acknowledge every grant and renewal.
        ("replicated", Shared::at(&master.url(), "wait=1&wait_timeout=30s&")),
        ("sentinel", Shared::at(&sentinels.url(), "")),
        ("cluster", Shared::at(&cluster.url(), "")),
        #[cfg(feature = "redis-connection")]
        ("own connection", Shared::over_connection(&single.url())),
    ]);
    // This program runs again for each current release, and Kvrocks needs only one run.
    let kvrocks = Release::selected(&[Release::Redis8, Release::Valkey9]).is_none().then(RedisServer::kvrocks);
    if let Some(kvrocks) = &kvrocks {
        // The cases that inflict a fault do not apply, because the store promises to survive none there.
        deployments.push(("kvrocks", Shared::without_login(&kvrocks.url())));
    }
    lock_conformance::run_each(deployments)
}
