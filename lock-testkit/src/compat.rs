//! Names from the first release, kept so that its programs still compile.

use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use crate::clock::WallClock;
use crate::etcd::Etcd;
use crate::postgres::{PgBouncer, PostgresServer};
use crate::process::Process;
use crate::proxy::Proxy;
use crate::redis::{RedisCluster, RedisServer, SlotMigration, unique_prefix};
use crate::until::WAIT_TIMEOUT;
use crate::zookeeper::ZooKeeper;

#[doc(hidden)]
#[deprecated(note = "use `WAIT_TIMEOUT`")]
pub const BOUND: Duration = WAIT_TIMEOUT;

#[doc(hidden)]
#[deprecated(note = "use `SlotMigration`")]
pub type MovingSlot = SlotMigration;

#[doc(hidden)]
#[deprecated(note = "use `unique_prefix`")]
pub fn fresh_prefix() -> String {
    unique_prefix()
}

#[doc(hidden)]
impl Etcd {
    #[deprecated(note = "use `ELECTION_TIMEOUT`")]
    pub const ELECTION: Duration = Etcd::ELECTION_TIMEOUT;
}

/// Defines each old method as a call of the new one.
macro_rules! renamed {
    ($($type:ident::$old:ident($($arg:ident: $arg_type:ty),*) $(-> $output:ty)? = $new:ident, $note:literal;)*) => {$(
        #[doc(hidden)]
        impl $type {
            #[deprecated(note = $note)]
            #[track_caller]
            pub fn $old($($arg: $arg_type),*) $(-> $output)? {
                $type::$new($($arg),*)
            }
        }
    )*};
}

renamed! {
    Etcd::all_follow(self: &Self) -> bool = is_healthy, "use `is_healthy`";
    Etcd::ctl(self: &Self) -> Command = etcdctl, "use `etcdctl`";
    Etcd::leader_but(self: &Self, index: usize) -> usize = leader_other_than, "use `leader_other_than`";
    Etcd::proposals(self: &Self) -> u64 = committed_proposals, "use `committed_proposals`";
    Etcd::proxied(self: &Self) -> Vec<String> = proxy_endpoints, "use `proxy_endpoints`";
    PgBouncer::start_deaf(server: &PostgresServer) -> PgBouncer = start_ignoring_options, "use `start_ignoring_options`";
    PostgresServer::give(file: &Path) = give_to_server_user, "use `give_to_server_user`";
    Process::ask_to_end(self: &Self) = terminate, "use `terminate`";
    Process::ended(self: &mut Self) -> Option<ExitStatus> = try_wait, "use `try_wait`";
    Proxy::cut_from(self: &Self, pid: u32) = block_process, "use `block_process`";
    Proxy::restore_to(self: &Self, pid: u32) = unblock_process, "use `unblock_process`";
    RedisCluster::begin_to_move(self: &Self, slot: u16) -> SlotMigration = start_slot_migration, "use `start_slot_migration`";
    RedisCluster::of_masters(settings: &[&str]) -> RedisCluster = start_without_replicas, "use `start_without_replicas`";
    RedisServer::wait_until_linked(self: &Self) = wait_until_synced, "use `wait_until_synced`";
    WallClock::give_to(self: &Self, command: &mut Command) = preload_into, "use `preload_into`";
    ZooKeeper::all_serve(self: &Self) -> bool = is_healthy, "use `is_healthy`";
    ZooKeeper::proxied(self: &Self) -> Vec<String> = proxy_endpoints, "use `proxy_endpoints`";
}
