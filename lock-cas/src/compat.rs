//! What released programs still name.

use lock_core::{Claim, HandOver, Lease, Result, async_trait};

use crate::backend::Backend;
use crate::store::CasStore;

/// It always declines, because the queue decides who is next.
#[async_trait]
impl<B: Backend> HandOver for CasStore<B> {
    async fn pass(&self, _from: &Claim, _to: &Claim) -> Result<Option<Lease>> {
        Ok(None)
    }
}
