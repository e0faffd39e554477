//! A fault that makes a deposed etcd leader revoke leases that its successor has renewed.
//!
//! A leader that resumes from a long pause lists the leases that have expired by its own count, the earliest first. It
//! proposes 16 revocations at a time. The first 16 usually go into its own log, which its successor overwrites. When
//! they have timed out, it forwards the rest, and those take effect.
//!
//! Random pauses almost never show that, so a freeze differs from them in three ways:
//!
//! - It fills the head of the list with unused leases, because the workers have too few.
//! - Its workers have a [longer TTL](freeze_ttl), so that they still use the listed leases after the election.
//! - No other fault happens during it, because that would end those leases before their revocation.
//!
//! To see the fault without leasehold, grant more than 16 leases, stop the leader with SIGSTOP for longer than their
//! TTL, and renew them at another member meanwhile. A leader that first hears of its successor revokes nothing, so it
//! can take several tries.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use lock_testkit::{Cluster, Etcd};

use super::sleep_unless;
use crate::fault::{Fault, FaultKind, Target};
use crate::time::now;

/// More than the 16 revocations that etcd proposes at a time.
const UNUSED_LEASES: usize = 20;

/// The time that a worker gets to acquire a lock, after its start or after its lease was revoked.
const RECOVERY_TIME: Duration = Duration::from_millis(1500);

/// The workers' TTL during a freeze, given that of the run.
///
/// A lease is renewed after a third of its TTL, and gets no new locks after half of it. An election delays the renewal
/// by about a second, which must fit into the sixth in between.
pub(super) fn freeze_ttl(ttl: Duration) -> Duration {
    ttl.max(Duration::from_secs(6))
}

/// Freezes the leader, and waits until its revocations have taken effect. Returns the pause, or `None` if the run ended
/// before it.
pub(super) fn freeze_leader(etcd: &mut dyn Cluster, ttl: Duration, is_over: &impl Fn() -> bool) -> Option<Fault> {
    sleep_unless(RECOVERY_TIME, is_over);
    if is_over() {
        return None;
    }
    let leader = etcd.leader();
    // If this fails, the pause is only less likely to find something.
    drop(grant_unused_leases(etcd.ports()[leader]));

    let from = now();
    etcd.pause_one(leader);
    // A TTL is rounded up to whole seconds.
    sleep_unless(freeze_ttl(ttl) + Duration::from_secs(1), is_over);
    etcd.resume_one(leader);
    let pause = Fault { kind: FaultKind::Paused, target: Target::Server(leader), from, until: now() };

    let proposal_timeout = Duration::from_secs(5) + 2 * Etcd::ELECTION_TIMEOUT;
    sleep_unless(proposal_timeout + RECOVERY_TIME, is_over);
    Some(pause)
}

/// Grants leases with the shortest TTL, so that they expire before those of the workers.
fn grant_unused_leases(port: u16) -> io::Result<()> {
    let body = r#"{"TTL": 1}"#;
    let request = format!("POST /v3/lease/grant HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    // Send all requests first. One after the other, the first leases could expire before the pause.
    let mut connections = Vec::new();
    for _ in 0..UNUSED_LEASES {
        let mut connection = TcpStream::connect(("127.0.0.1", port))?;
        connection.set_read_timeout(Some(Duration::from_secs(1)))?;
        connection.write_all(request.as_bytes())?;
        connections.push(connection);
    }
    for mut connection in connections {
        connection.read_to_end(&mut Vec::new())?;
    }
    Ok(())
}
