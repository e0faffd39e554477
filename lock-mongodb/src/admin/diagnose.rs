//! The findings about the collection, the server and the replica set's members.

use std::sync::Arc;

use lock_core::{ErrorKind, Finding};

use super::{collection, guarantees};
use crate::client::{Client, Member, MemberState};

pub(crate) async fn diagnose(client: &Arc<Client>) -> Vec<Finding> {
    // A silent member must become a finding before the whole call times out.
    let limit = client.config.response_timeout * 3 / 5;
    let (collection, members, version) = tokio::join!(collection(client), client.members(limit), version(client));
    let mut findings = vec![collection];
    findings.extend(members.iter().map(endpoint));
    findings.push(version);
    findings.extend(client.config.tls_finding.clone());
    findings
}

async fn collection(client: &Arc<Client>) -> Finding {
    let namespace = client.config.namespace();
    match collection::check(client).await {
        Ok(true) => Finding::info("collection", format!("{namespace} has no cap, TTL index or collation")),
        Ok(false) => Finding::info("collection", format!("{namespace} does not exist; the first lock creates it")),
        Err(error) if error.kind() == ErrorKind::InvalidConfig => Finding::error("collection", error.to_string()),
        Err(error) => Finding::warning("collection", format!("cannot be checked: {error}")),
    }
}

fn endpoint(member: &Member) -> Finding {
    let text = format!("it {}", member.state);
    let finding = match member.state {
        MemberState::Writable | MemberState::Secondary => Finding::info("endpoint", text),
        MemberState::Arbiter => Finding::warning(
            "endpoint",
            format!("{text}, so one stopped member can block all locks; replace it with a member that stores data"),
        ),
        MemberState::Unchecked | MemberState::Failed(_) | MemberState::NotReady => {
            Finding::warning("endpoint", format!("{text}; check that server"))
        }
    };
    finding.about(&member.address)
}

async fn version(client: &Arc<Client>) -> Finding {
    match guarantees::check_server(client).await {
        Ok(build) => Finding::info("version", format!("MongoDB {}", build.get_str("version").unwrap_or("unknown"))),
        Err(error) => Finding::warning("version", format!("cannot be checked: {error}")),
    }
}
