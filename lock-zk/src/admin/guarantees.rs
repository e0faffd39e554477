//! [`Ensemble`]: what is known about the servers, and the guarantees that follow from it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use lock_core::kit::is_interruption;
use lock_core::{Fact, Fault, Guarantees, LeaseLimits, Offers, Result};
use zookeeper_client::{Client as ZkClient, Error as ZkError};

use crate::client::connect::BELOW_USUAL_MIN_TTL;
use crate::client::heartbeat::MIN_TICKS;
use crate::client::{Client, retry_unavailable};
use crate::error::{CallResult, Reply as _};

/// ZooKeeper's `tickTime` if none is configured, and in its sample configuration.
const DEFAULT_TICK: Duration = Duration::from_secs(3);
const SAMPLE_TICK: Duration = Duration::from_secs(2);
/// The shortest TTL that is requested. A busy machine cannot open a shorter session in time.
const MIN_REQUESTED_TTL: Duration = Duration::from_secs(1);

/// What is known about the servers.
#[derive(Clone, Debug)]
pub(crate) struct Ensemble {
    pub(crate) voters: Voters,
    pub(crate) tick: Duration,
    /// `maxSessionTimeout`, if it is known.
    pub(crate) longest_session: Option<Duration>,
    /// The operator's declaration.
    pub(crate) durable: Option<bool>,
}

/// The number of voting servers.
#[derive(Clone, Debug)]
pub(crate) enum Voters {
    Counted(usize),
    /// The reason why they cannot be counted.
    Unknown(String),
}

/// The servers that the ensemble's configuration lists.
pub(super) struct Members {
    voters: Voters,
    is_standalone: bool,
}

impl Members {
    /// A refused probe leaves its part unknown, and an interrupted one fails.
    pub(super) async fn probe(client: &Arc<Client>) -> Result<Members> {
        let (voters, standalone) = join(client.read_retrying(read_voters), client.read_retrying(is_standalone)).await;
        let voters = match voters {
            Ok(voters) => voters,
            Err(error) if is_interruption(&error) => return Err(error),
            Err(refusal) => Voters::Unknown(refusal.to_string()),
        };
        let is_standalone = match standalone {
            Ok(is_standalone) => is_standalone,
            Err(error) if is_interruption(&error) => return Err(error),
            Err(_) => false,
        };
        Ok(Members { voters, is_standalone })
    }
}

impl Ensemble {
    /// Completes what the earlier sessions have shown. `short` was granted for [`BELOW_USUAL_MIN_TTL`], if that has been
    /// requested.
    pub(super) async fn probe(
        client: &Arc<Client>,
        members: Members,
        longest: Duration,
        short: Option<Duration>,
    ) -> Result<Ensemble> {
        let config = client.config();
        let tick = match config.tick {
            Some(tick) => tick,
            None => {
                let shortest = probe_shortest_session(client, longest, short).await?;
                choose_tick(shortest, Some(longest), members.is_standalone)
            }
        };
        Ok(Ensemble { voters: members.voters, tick, longest_session: Some(longest), durable: config.durable })
    }

    /// Without a declaration there is no fact about `forceSync`: the client protocol does not show it, so its
    /// default is assumed.
    pub(crate) fn facts(&self) -> Vec<Fact> {
        let mut facts = vec![self.quorum()];
        if self.durable.is_some() {
            let sync = Fact::unknown("sync", "clients cannot read forceSync", "declare durable=true or durable=false");
            facts.push(sync.protects(Fault::PowerLoss).declared_durable(self.durable));
        }
        facts
    }

    pub(crate) fn quorum(&self) -> Fact {
        let count = |voters: usize| format!("voting servers: {voters}, required: {}", voters / 2 + 1);
        match self.voters {
            Voters::Counted(voters) if voters.is_multiple_of(2) => {
                let remedy = "use an odd number, since an even one tolerates no more failures than one server fewer";
                Fact::refuted("quorum", count(voters), remedy)
            }
            Voters::Counted(voters) => Fact::confirmed("quorum", count(voters)),
            Voters::Unknown(ref reason) => {
                Fact::unknown("quorum", reason, "let this user read /zookeeper/config, and use a majority quorum")
                    .protects(Fault::MinorityLoss)
            }
        }
    }

    pub(crate) fn guarantees(&self) -> Guarantees {
        let mut limits = LeaseLimits::NONE.shortest_ttl(self.tick * MIN_TICKS);
        limits.longest_ttl = self.longest_session;
        let voters = match self.voters {
            Voters::Counted(voters) => voters,
            // The fact `quorum` then removes the guarantee that needs several voters.
            Voters::Unknown(_) => usize::MAX,
        };
        let at_best = Guarantees::of_consensus(voters);
        at_best.offers(Offers::ALL).run_records(true).limits(limits).given(&self.facts())
    }
}

/// Returns `minSessionTimeout`. It opens a session only if `short` does not show that.
async fn probe_shortest_session(
    client: &Arc<Client>,
    longest: Duration,
    mut short: Option<Duration>,
) -> Result<Duration> {
    let request = |ttl| retry_unavailable(client.config().connect_timeout / 2, move || client.shortest_session(ttl));
    let has_usual_maximum = longest == SAMPLE_TICK * 20 || longest == DEFAULT_TICK * 20;
    if short.is_none() && has_usual_maximum {
        short = Some(request(BELOW_USUAL_MIN_TTL).await?);
    }
    match short {
        Some(raised) if raised > BELOW_USUAL_MIN_TTL => Ok(raised),
        _ => request(MIN_REQUESTED_TTL).await,
    }
}

fn choose_tick(shortest: Duration, longest: Option<Duration>, is_standalone: bool) -> Duration {
    let tick = estimate_tick(shortest, longest);
    let standalone = estimate_standalone_tick(shortest, longest);
    if tick != standalone && is_standalone {
        return standalone;
    }
    if is_tick_doubtful(shortest, longest) {
        tracing::warn!(
            target: lock_core::kit::MISTAKE_TARGET,
            may_not_exclude = true,
            "cannot derive ZooKeeper's tickTime from its session timeouts, and assuming {tick:?} is unsafe if it is \
             more than twice that; set tick= in the URL"
        );
    }
    tick
}

/// Estimates `tickTime` from the session timeouts, which default to 2 and 20 ticks.
///
/// An estimate above the real tick only slows heartbeats, and one of at least half of it is safe. Either timeout
/// may have been changed, so the one that implies the longer tick decides. The longest is often raised by far,
/// and implies no more than the default tick. The result leaves room for a lease in the longest session, and
/// is even then at least a quarter of the shortest.
///
/// So the estimate is safe if `minSessionTimeout` is at least two ticks, or if `tickTime` is at most 6 s and
/// `maxSessionTimeout` at least ten ticks.
fn estimate_tick(shortest: Duration, longest: Option<Duration>) -> Duration {
    let longest = longest.unwrap_or(Duration::MAX);
    (shortest / 2).max((longest / 20).min(DEFAULT_TICK)).min(longest / MIN_TICKS)
}

/// Estimates the tick of a standalone server. It sees every request itself, so any estimate is safe, and a short
/// one allows short leases.
fn estimate_standalone_tick(shortest: Duration, longest: Option<Duration>) -> Duration {
    let plausible = longest.map_or(Duration::MAX, |longest| (longest / 20).max(DEFAULT_TICK));
    estimate_tick(shortest, longest).min(shortest / 2).min(plausible)
}

/// Returns true if the timeouts may be a lowered minimum beside the default maximum of a tick too long for the
/// estimate. The minimum of the sample configuration, or more, is taken to be unchanged.
fn is_tick_doubtful(shortest: Duration, longest: Option<Duration>) -> bool {
    shortest < SAMPLE_TICK * 2 && longest.is_some_and(|longest| longest / 20 > DEFAULT_TICK * 2)
}

/// Returns true if the server is known to have no peers, not even observers.
async fn is_standalone(client: ZkClient) -> CallResult<bool> {
    Ok(client.get_config().await.reading("reading the ensemble")?.0.is_empty())
}

/// Counts the voting servers in the ensemble's configuration.
pub(super) async fn read_voters(client: ZkClient) -> CallResult<Voters> {
    match client.get_config().await {
        Err(failure @ (ZkError::NoNode | ZkError::NoAuth)) => {
            Ok(Voters::Unknown(format!("cannot count the voters: {failure}")))
        }
        config => Ok(count_voters(&String::from_utf8_lossy(&config.reading("reading the ensemble")?.0))),
    }
}

fn count_voters(config: &str) -> Voters {
    if config.lines().any(|line| line.starts_with("group.")) {
        return Voters::Unknown("the quorum is hierarchical, so it may depend on a minority of the servers".to_owned());
    }
    let listed = config.lines().filter(|line| line.starts_with("server.") && !line.contains(":observer")).count();
    // A standalone server lists none.
    Voters::Counted(listed.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standalone_tick_is_estimated_from_both_session_timeouts() {
        for (shortest, longest, tick) in [
            (4, Some(40), 2_000),
            (20, Some(200), 10_000),
            (4, Some(3_600), 2_000),
            (4, Some(10), 2_000),
            (30, Some(40), 3_000),
            (10, Some(10), 2_500),
            (4, None, 2_000),
        ] {
            let estimate = estimate_standalone_tick(Duration::from_secs(shortest), longest.map(Duration::from_secs));
            assert_eq!(estimate, Duration::from_millis(tick), "{shortest} {longest:?}");
        }
    }

    #[test]
    fn tick_estimate_is_safe_or_flagged_as_doubtful() {
        let secs = Duration::from_secs;
        for tick in [1, 2, 3, 6, 7, 10, 60].map(secs) {
            assert_eq!(estimate_tick(tick * 2, Some(tick * 20)), tick);
            assert!(!is_tick_doubtful(tick * 2, Some(tick * 20)));
            for (shortest, longest) in [(2, 2), (2, 4), (2, 9), (2, 1_000), (15, 20), (20, 20)] {
                let estimate = estimate_tick(tick * shortest, Some(tick * longest));
                assert!(estimate >= tick.min(tick * longest / MIN_TICKS), "{tick:?} {shortest} {longest}");
                assert!(estimate * MIN_TICKS <= tick * longest, "{tick:?} {shortest} {longest}");
            }
            for longest in [Some(tick * 20), Some(tick * 1_000)] {
                assert!(estimate_tick(secs(1), longest) >= tick / 2 || is_tick_doubtful(secs(1), longest), "{tick:?}");
            }
        }
    }

    #[test]
    fn minority_loss_guarantee_needs_three_counted_voters() {
        let two = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\n";
        for (rest, survives) in [
            ("server.3=c:1:2:participant", true),
            ("server.3=c:1:2:observer", false),
            ("server.3=c:1:2:participant\ngroup.1=1:2:3\nweight.1=5", false),
        ] {
            let voters = count_voters(&format!("{two}{rest}"));
            let ensemble = Ensemble { voters, tick: DEFAULT_TICK, longest_session: None, durable: None };
            assert_eq!(ensemble.guarantees().records_survive.contains(Fault::MinorityLoss.into()), survives, "{rest}");
            assert_eq!(ensemble.guarantees().shortfalls(&Guarantees::FOR_CORRECTNESS), []);
        }
    }
}
