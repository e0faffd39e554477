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
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DebugConfig {
    dev_mode: bool,
    leave_on_term: bool,
}

impl AgentFacts {
    /// The path at which it says them.
    pub(crate) const PATH: &str = "/v1/agent/self";

    pub(crate) fn parse(body: &[u8]) -> Result<AgentFacts> {
        serde_json::from_slice(body).map_err(|error| {
            Error::unexpected_reply("cannot parse the Consul agent's configuration").with_source(error)
        })
    }

    /// True if it is a server that writes its data to a disk.
    pub(crate) fn is_persistent_server(&self) -> bool {
        self.config.server && !self.debug_config.dev_mode
    }

    /// True if it is a server in development mode, whose data is in its memory.
    pub(crate) fn is_in_memory(&self) -> bool {
        self.config.server && self.debug_config.dev_mode
    }

    /// True if it leaves the cluster when it is stopped, which ends the sessions that were opened
    /// through it.
    pub(crate) fn leaves_when_stopped(&self) -> bool {
        self.debug_config.leave_on_term
    }
}
