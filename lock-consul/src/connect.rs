//! [`connect`]: from the settings to a store that is ready.

use futures_util::future::join4;
use lock_core::{Clock, Error, Result};

use crate::agent_facts::AgentFacts;
use crate::backend::Backend;
use crate::client::{CallKind, Client};
use crate::config::ConsulConfig;
use crate::key_layout::KeyLayout;
use crate::realm_mark::RealmMark;
use crate::ttl_range::TtlRange;

pub(crate) async fn connect(config: &ConsulConfig, clock: &Clock) -> Result<Backend> {
    let client = Client::new(config)?;
    let realm_key = KeyLayout::new(config.prefix.clone()).realm_key();
    let facts =
        client.get::<AgentFacts>(CallKind::Request, "reading the agent's configuration", AgentFacts::PATH.to_owned());
    let mark = RealmMark::load_or_create(&client, &realm_key);
    let (voters, facts, ttl_range, mark) = join4(count_voters(&client), facts, TtlRange::read(&client), mark).await;
    let (voters, mark, ttl_range) = (voters?, mark?, ttl_range?);
    // Only a single server can be one in development mode. What it does not tell is not promised.
    let is_persistent = voters > 1 || facts.ok().flatten().is_some_and(|facts| facts.is_persistent_server());
    Ok(Backend::new(config, client, clock, mark, ttl_range, (voters, is_persistent)))
}

/// Number of voting servers.
pub(crate) async fn count_voters(client: &Client) -> Result<usize> {
    let path = "/v1/status/peers".to_owned();
    let peers: Option<Vec<String>> = client.get(CallKind::Request, "counting the servers", path).await?;
    match peers.map(|peers| peers.len()) {
        Some(count) if count > 0 => Ok(count),
        _ => Err(Error::refused(lock_core::ErrorKind::Unavailable, "Consul has no voting servers")),
    }
}
