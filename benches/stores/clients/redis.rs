//! `SET NX PX`, and a script that compares and deletes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::io::tcp::TcpSettings;
use redis::{IntoConnectionInfo, ProtocolVersion, Script};

use super::bare::{Bare, Requests};
use super::version;
use crate::worker::{Result, serve};

const DELETE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) else return 0 end";

/// The requests of one lock.
struct Commands {
    connection: MultiplexedConnection,
    delete: Script,
    ttl: Duration,
}

pub(super) async fn work(address: &str, ttl: Duration) -> Result<()> {
    let info = format!("redis://{address}").into_connection_info()?;
    // Use the same settings as leasehold's Redis store.
    let settings = info.redis_settings().clone().set_protocol(ProtocolVersion::RESP3);
    let info = info.set_redis_settings(settings).set_tcp_settings(TcpSettings::default().set_nodelay(true));
    let connection = redis::Client::open(info)?.get_multiplexed_async_connection().await?;
    let commands = || Commands { connection: connection.clone(), delete: Script::new(DELETE), ttl };
    serve(version("redis"), |name| Bare { requests: commands(), name }).await
}

impl Requests for Commands {
    type Held = String;

    async fn take(&self, name: &str) -> Result<Option<String>> {
        static HOLDERS: AtomicU64 = AtomicU64::new(0);
        let holder = format!("{:032x}", HOLDERS.fetch_add(1, Ordering::Relaxed));
        let mut set = redis::cmd("SET");
        set.arg(name).arg(&holder).arg("NX").arg("PX").arg(self.ttl.as_millis() as u64);
        let set: Option<String> = set.query_async(&mut self.connection.clone()).await?;
        Ok(set.map(|_| holder))
    }

    async fn unlock(&self, name: &str, holder: String) -> Result<()> {
        Ok(self.delete.key(name).arg(holder).invoke_async(&mut self.connection.clone()).await?)
    }
}
