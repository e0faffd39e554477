//! [`AgentFacts`]: what an agent says of itself.

use lock_core::{Error, Result};
use serde::Deserialize;

/// What an agent says of itself, to a token with `agent:read`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AgentFacts {
    pub(crate) config: Config,
    #[serde(default)]
    debug_config: DebugConfig,
}

/// Its identity.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Config {
    pub(crate) version: String,
    /// It is a server, and no client agent.
    pub(crate) server: bool,
    #[serde(default)]
    datacenter: String,
}

/// Consul does not promise to keep these fields.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DebugConfig {
    dev_mode: Option<bool>,
}

impl AgentFacts {
    /// The path at which it says them.
    pub(crate) const PATH: &str = "/v1/agent/self";

    pub(crate) fn parse(body: &[u8]) -> Result<AgentFacts> {
        serde_json::from_slice(body).map_err(|error| {
            Error::unexpected_reply("cannot parse the Consul agent's configuration").with_source(error)
        })
    }

    pub(crate) fn is_in(&self, datacenter: &str) -> bool {
        self.config.datacenter.eq_ignore_ascii_case(datacenter)
    }

    /// True if it is a server in development mode, whose data is in its memory. `None` if it is no server,
    /// or does not say.
    pub(crate) fn is_in_memory(&self) -> Option<bool> {
        self.debug_config.dev_mode.filter(|_| self.config.server)
    }
}
