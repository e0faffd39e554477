//! Renewals that a deposed leader answers: no guard may rely on them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lock_conformance::Random;
use lock_consul::{ConsulConfig, ConsulStore};
use lock_core::{Clock, Locks};
use lock_testkit::{Consul, until};

use crate::fixture::{secs, unique_name};

const TTL: Duration = secs(1);

/// The number of times that the leader is paused: 3, or `LEASEHOLD_CUTS`.
fn cuts() -> usize {
    std::env::var("LEASEHOLD_CUTS").ok().and_then(|cuts| cuts.parse().ok()).unwrap_or(3)
}

/// Connects without a lock-delay, so that only the guard's own deadline protects the holder.
async fn locks(endpoints: Vec<String>, ttl: Duration) -> Locks {
    let mut config = ConsulConfig::new(endpoints);
    config.lock_delay = Some(Duration::ZERO);
    config.response_timeout = secs(10);
    Locks::builder(ConsulStore::connect(config, &Clock::system()).await.unwrap()).ttl(ttl).build()
}

/// A lock that a naive client acquires and renews with raw requests to one server.
struct Plain {
    consul: Arc<Consul>,
    server: usize,
    key: String,
    session: String,
}

impl Plain {
    fn acquire(consul: &Arc<Consul>, server: usize, key: String) -> Plain {
        let session = until("a session", || open_session(consul, server, "1s"));
        until("a plain lock", || take(consul, server, &key, &session).then_some(()));
        Plain { consul: consul.clone(), server, key, session }
    }

    /// Renews once. On success, returns when the client expects the lease to end.
    fn renew(&self) -> Option<Instant> {
        let path = format!("/v1/session/renew/{}", self.session);
        let reply = self.consul.server(self.server).http("PUT", &path, "");
        reply.is_some_and(|(status, _)| status == 200).then(|| Instant::now() + TTL)
    }

    /// Waits until another client can take the lock at this server.
    fn wait_until_free(&self, server: usize) -> Instant {
        // This session must outlast the wait.
        let session = until("a session", || open_session(&self.consul, server, "60s"));
        until("the expiry of the plain lock", || take(&self.consul, server, &self.key, &session).then(Instant::now))
    }
}

fn open_session(consul: &Consul, server: usize, ttl: &str) -> Option<String> {
    let settings = format!(r#"{{"TTL": "{ttl}", "LockDelay": "0s", "Behavior": "delete"}}"#);
    let (status, body) = consul.server(server).http("PUT", "/v1/session/create", &settings)?;
    (status == 200).then(|| body.split('"').nth(3).unwrap().to_owned())
}

fn take(consul: &Consul, server: usize, key: &str, session: &str) -> bool {
    let reply = consul.server(server).http("PUT", &format!("/v1/kv/{key}?acquire={session}"), "x");
    reply.is_some_and(|(_, body)| body.trim() == "true")
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn stale_leader_keeps_no_guard_valid_past_the_next_grant() {
    let (consul, mut random) = (Arc::new(Consul::start(3)), Random::new(7));
    let (mut answered, mut fooled, mut latest) = (0, 0, Duration::ZERO);
    for cut in 0..cuts() {
        // The last cut's leader must vote again, or this pause would leave no majority to elect another.
        consul.wait_for_voters();
        let (stale, endpoints) = (consul.leader(), consul.endpoints());
        let others = endpoints.iter().enumerate().filter(|(at, _)| *at != stale).map(|(_, e)| e.clone()).collect();
        // A grant of the next holder may take as long as an election.
        let (name, next) = (unique_name("job"), locks(others, 30 * TTL).await);
        // Both holders get all their replies from the server that will be stale.
        let holder = locks(vec![endpoints[stale].clone()], TTL).await.lock(&name).acquire().await.unwrap();
        let (cluster, key) = (consul.clone(), format!("plain-{cut}"));
        let plain = Arc::new(blocking(move || Plain::acquire(&cluster, stale, key)).await);
        tokio::time::sleep(random.duration_below(TTL)).await;

        consul.server(stale).process().pause();
        // These renewals queue up at the paused server, which answers them when it resumes.
        let renewals: Vec<_> = (0..8).map(|_| plain.clone()).map(|plain| blocking(move || plain.renew())).collect();
        let renewals = tokio::spawn(futures_util::future::join_all(renewals));
        let waiter = tokio::spawn(async move { next.lock(&name).acquire().await });
        let cluster = consul.clone();
        let successor = blocking(move || cluster.leader_other_than(stale)).await;
        let freed = tokio::spawn(blocking({
            let plain = plain.clone();
            move || plain.wait_until_free(successor)
        }));
        tokio::time::sleep(random.duration_below(TTL * 3)).await;
        consul.server(stale).process().resume();

        let granted = waiter.await.unwrap().unwrap();
        assert!(!holder.is_valid(), "cut {cut}: the guard was valid for {:?} after the next grant", holder.remaining());
        let (freed, renewals) = (freed.await.unwrap(), renewals.await.unwrap());
        answered += renewals.iter().flatten().count();
        let past = renewals.into_iter().flatten().max().unwrap_or(freed).saturating_duration_since(freed);
        fooled += usize::from(!past.is_zero());
        latest = latest.max(past);
        granted.release().await.unwrap();
        drop(holder);
    }
    println!("{} cuts: deposed leaders confirmed {answered} renewals of a plain client, whose lease outlasted", cuts());
    println!("the next grant in {fooled} cuts, by up to {latest:.1?}; no guard did");
}
