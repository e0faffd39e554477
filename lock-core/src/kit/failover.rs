//! [`FailOver`]: the URL parameter `failover`.

use crate::contract::Fact;
use crate::open::StoreUrl;
use crate::types::{Error, Result};

/// The kind of failover of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailOver {
    /// No other server ever takes the place of this one.
    None,
    /// Only to a server that has every acknowledged commit.
    Synchronous,
    /// To a server that may lag, or to another writer of a cluster.
    Asynchronous,
}

impl FailOver {
    /// Applies the operator's declaration, if there is one, to the fact that no lagging server can take over.
    pub fn declare(declared: Option<FailOver>, fact: Fact) -> Fact {
        match declared {
            None => fact,
            Some(FailOver::None) => fact.declared("failover=none", true),
            Some(FailOver::Synchronous) => fact.declared("failover=synchronous", true),
            Some(FailOver::Asynchronous) => fact.declared("failover=asynchronous", false),
        }
    }

    /// The kind that the URL declares by `failover=`.
    ///
    /// # Errors
    ///
    /// Invalid configuration for another value.
    pub fn from_url(url: &StoreUrl) -> Result<Option<FailOver>> {
        match url.value("failover") {
            None => Ok(None),
            Some("none") => Ok(Some(FailOver::None)),
            Some("synchronous") => Ok(Some(FailOver::Synchronous)),
            Some("asynchronous") => Ok(Some(FailOver::Asynchronous)),
            Some(other) => {
                let text = format!("failover={other} is invalid: expected none, synchronous or asynchronous");
                Err(Error::invalid_config(text))
            }
        }
    }
}
