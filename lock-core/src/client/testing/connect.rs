//! [`Connect::faulty`]: fault injection on the store at a URL.

use std::sync::Arc;

use super::faulty::Faulty;
use crate::client::connect::Connect;
use crate::client::locks::{Guard, Locks};
use crate::support::runtime;
use crate::types::Result;

impl<G: Guard> Connect<G> {
    /// Connects through a [`Faulty`] store. Returns the handle, and the store that injects faults into its calls.
    ///
    /// ```
    /// # use lock_core as leasehold;
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold::Result<()> {
    /// use leasehold::testing::{Call, Disturbance};
    ///
    /// # let registry = leasehold::Registry::new().with(leasehold::MemoryDriver);
    /// let (locks, faults) = registry.connect("memory:").faulty().await?;
    /// faults.script(Call::Request, [Disturbance::Fail]);
    /// assert!(locks.lock("report").try_acquire().await.is_err());
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// As [`Connect`].
    ///
    /// # Cancel safety
    ///
    /// As [`Connect`].
    pub async fn faulty(self) -> Result<(Locks<G>, Arc<Faulty>)> {
        let (store, settings) = runtime::on_any_runtime(self.open_store()).await?;
        let faults = Faulty::new(store);
        let locks = Locks::of(faults.clone(), settings);
        Ok((locks, faults))
    }
}
