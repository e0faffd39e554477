//! Checks whether the sentinels can fail over, even after losing one of them.

use std::collections::HashMap;
use std::sync::Arc;

use lock_core::Finding;
use lock_core::kit::erased;

use crate::client::connect::Connector;
use crate::config::{RedisConfig, Topology};

/// One sentinel's view of the group that monitors the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Group {
    /// The number of sentinels that it knows, including itself.
    sentinels: u32,
    /// The number of sentinels that must agree that the master is down.
    quorum: u32,
}

/// Builds the `sentinels` finding from the views of all sentinels in the URL.
pub(crate) async fn sentinels_finding(config: &Arc<RedisConfig>) -> Finding {
    let Topology::Sentinels { hosts, service } = &config.topology else {
        return Finding::info(CODE, "not using sentinels");
    };
    let connector = match Connector::new(config.clone()) {
        Ok(connector) => connector,
        Err(error) => return Finding::warning(CODE, format!("cannot query the sentinels: {error}")),
    };
    let groups = erased::join_all(hosts.iter().map(|(host, port)| {
        let sentinel = connector.for_address(host, *port);
        async move { tokio::time::timeout(config.connect_timeout, ask(&sentinel, service)).await.ok().flatten() }
    }));
    finding_of(&groups.await)
}

const CODE: &str = "sentinels";

async fn ask(sentinel: &Connector, service: &str) -> Option<Group> {
    let mut query = redis::cmd("SENTINEL");
    let master: HashMap<String, String> = sentinel.ask_sentinel(query.arg("master").arg(service)).await.ok()?;
    let number = |name: &str| master.get(name)?.parse::<u32>().ok();
    Some(Group { sentinels: number("num-other-sentinels")? + 1, quorum: number("quorum")? })
}

fn finding_of(groups: &[Option<Group>]) -> Finding {
    let answers = groups.iter().flatten().count();
    // A newly started sentinel knows fewer peers than the others.
    let Some(group) = groups.iter().flatten().max_by_key(|group| group.sentinels) else {
        return Finding::warning(CODE, "no sentinel reported the number of sentinels");
    };
    let needed = (group.sentinels / 2 + 1).max(group.quorum);
    let text = format!("{} monitor the master, and {needed} must agree on a failover", group.sentinels);
    let weakness = match group.sentinels {
        count if count < needed => "failover is impossible: lower the quorum of `sentinel monitor`",
        count if count == needed => {
            "failover is impossible once one sentinel is lost: run three or more, with a quorum of 2"
        }
        _ if answers < groups.len() => "some sentinels in the URL are unreachable: start them, or correct the URL",
        count if count.is_multiple_of(2) => {
            "use an odd number, since an even one tolerates no more failures than one sentinel fewer"
        }
        _ => return Finding::info(CODE, text),
    };
    Finding::warning(CODE, format!("{text}; {weakness}"))
}

#[cfg(test)]
mod tests {
    use lock_core::Severity;

    use super::*;

    #[test]
    fn too_few_or_unreachable_sentinels_are_a_warning() {
        let severity = |sentinels, quorum, silent: usize| {
            let mut groups = vec![Some(Group { sentinels, quorum }); 3];
            groups.extend(vec![None; silent]);
            finding_of(&groups).severity
        };
        assert_eq!([severity(3, 2, 0), severity(5, 2, 0), severity(5, 4, 0)], [Severity::Info; 3]);
        for (sentinels, quorum, silent) in [(1, 1, 0), (2, 1, 0), (3, 3, 0), (3, 4, 0), (4, 2, 0), (3, 2, 1)] {
            assert_eq!(severity(sentinels, quorum, silent), Severity::Warning, "{sentinels} {quorum} {silent}");
        }
        assert_eq!(finding_of(&[None]).severity, Severity::Warning);
    }
}
