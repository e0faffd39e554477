//! [`Gate`]: admits requests through a fence.

use std::fmt;
use std::sync::Arc;

use ::http::request::Parts;
use lock_core::{Fence, LockName, Pass, Sequencer};

use super::refusal::Refusal;
use super::request::sequencer;

/// A fence, and the mapping from requests to lock names.
#[derive(Clone)]
pub(super) struct Gate {
    fence: Fence,
    name_of: Arc<dyn Fn(&Parts) -> String + Send + Sync>,
}

impl Gate {
    pub(super) fn new(fence: Fence, name_of: impl Fn(&Parts) -> String + Send + Sync + 'static) -> Gate {
        Gate { fence, name_of: Arc::new(name_of) }
    }

    /// Returns the request's sequencer, after checking that it is for the required lock.
    pub(super) fn sequencer(&self, request: &Parts) -> Result<Sequencer, Refusal> {
        let name = LockName::new((self.name_of)(request)).map_err(|error| Refusal::no_name(&error))?;
        let sequencer = sequencer(&request.headers).map_err(Refusal::malformed)?;
        let sequencer = sequencer.ok_or_else(|| Refusal::missing(&name))?;
        if *sequencer.name() != name {
            let why = format!("it is for the lock {:?}, but this write requires the lock {name:?}", sequencer.name());
            return Err(Refusal::malformed(why));
        }
        Ok(sequencer)
    }

    /// Admits a write, waiting for any conflicting write in progress.
    pub(super) async fn enter(&self, sequencer: &Sequencer) -> Result<Pass, Refusal> {
        self.fence.admit(sequencer).await.map_err(|error| Refusal::of_fence(&error))
    }
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.fence, f)
    }
}
