//! The conformance suite on Redis, in every topology and over a connection of the program.

mod shared;
mod single;

use std::process::ExitCode;
use std::sync::Arc;

use lock_testkit::{RedisCluster, RedisSentinels, RedisServer, redlock_url};

use self::shared::Shared;
use self::single::Single;

/// The settings of a server that syncs every write.
const SYNCED: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

fn main() -> ExitCode {
    let members: Vec<_> = (0..5).map(|_| RedisServer::start(SYNCED)).collect();
    let mut deployments =
        vec![("single", Arc::new(Single) as _), ("redlock", Shared::at(&redlock_url(&members), "member_timeout=30s&"))];
    if !lock_testkit::is_full_tier() {
        return lock_conformance::run_each(deployments);
    }
    #[cfg(feature = "redis-connection")]
    let single = RedisServer::start(SYNCED);
    let master = RedisServer::start(SYNCED);
    let _replica = RedisServer::replica_of(&master, &[]);
    let sentinels = RedisSentinels::start(&[]);
    let cluster = RedisCluster::start(&[]);
    deployments.extend([
        // The replica must acknowledge every grant and renewal.
        ("replicated", Shared::at(&master.url(), "wait=1&wait_timeout=30s&")),
        ("sentinel", Shared::at(&sentinels.url(), "")),
        ("cluster", Shared::at(&cluster.url(), "")),
        #[cfg(feature = "redis-connection")]
        ("own connection", Shared::over_connection(&single.url())),
    ]);
    lock_conformance::run_each(deployments)
}
