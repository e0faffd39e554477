//! The findings about the collection, the server and the replica set's members.

use std::sync::Arc;

use lock_core::{ErrorKind, Finding};
use mongodb::bson::Document;

use super::{collection, guarantees};
use crate::client::{Client, Member, MemberState, reply};

/// That of MongoDB 7.0, which resumes writes sooner after a frozen primary.
const FAST_FAILOVER_WIRE_VERSION: i32 = 21;

pub(crate) async fn diagnose(client: &Arc<Client>) -> Vec<Finding> {
    // A silent member must become a finding before the whole call times out.
    let limit = client.config.response_timeout * 3 / 5;
    let (collection, members, version) = tokio::join!(collection(client), client.members(limit), version(client));
    let mut findings = vec![collection];
    findings.extend(members.iter().map(endpoint));
    let hello = client.hello();
    findings.extend([replica_set(&hello, client.accepts_standalone()), failover(&hello), version]);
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

/// This and [`failover`] only advise, because a warning would fail the health checks of working deployments.
fn replica_set(hello: &Document, accepts_standalone: bool) -> Finding {
    let text = match hello.get_str("setName") {
        Ok(name) if accepts_standalone => format!(
            "the URL names a member without its replica set, which admits a second holder if that member is restarted \
             alone; add replicaSet={name}"
        ),
        Ok(name) => format!("{name}; a member that runs alone is refused"),
        Err(_) if reply::is_router(hello) => "not visible through mongos".to_owned(),
        Err(_) => "none, because the server is standalone".to_owned(),
    };
    Finding::info("replica-set", text)
}

fn failover(hello: &Document) -> Finding {
    let text = if reply::is_standalone(hello) {
        "none, so locks are unavailable while the server is down"
    } else if hello.get_i32("maxWireVersion").unwrap_or_default() >= FAST_FAILOVER_WIRE_VERSION {
        "a frozen primary can stop writes for about 35s; leases need a TTL of at least 90s to survive that"
    } else {
        "a frozen primary can stop writes for about 45s; leases need a TTL of at least 120s to survive that"
    };
    Finding::info("failover", text)
}

async fn version(client: &Arc<Client>) -> Finding {
    match guarantees::check_server(client).await {
        Ok(build) => Finding::info("version", format!("MongoDB {}", build.get_str("version").unwrap_or("unknown"))),
        Err(error) => Finding::warning("version", format!("cannot be checked: {error}")),
    }
}
