//! [`GrantsTwiceUnderLoad`]: a store that is only broken while the machine is loaded.

use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use lock_conformance::{Deployment, Factory, Failure, async_trait};

use super::factory::Mutants;
use super::flaw::Flaw;

const LOAD_DURATION: Duration = Duration::from_millis(600);

/// Loads the machine during the first attempt of a case, and grants held locks then. A suite that repeated the case
/// would find a correct store.
#[derive(Default)]
pub(crate) struct GrantsTwiceUnderLoad {
    deployments: AtomicU32,
}

#[async_trait]
impl Factory for GrantsTwiceUnderLoad {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        // The first deployment is the suite's probe.
        if self.deployments.fetch_add(1, Ordering::SeqCst) != 1 {
            return Mutants(Flaw::None).deploy().await;
        }
        let end = Instant::now() + LOAD_DURATION;
        for _ in 0..5 * std::thread::available_parallelism().map_or(1, NonZero::get) {
            std::thread::spawn(move || {
                while Instant::now() < end {
                    std::hint::spin_loop();
                }
            });
        }
        // Gives the suite time to measure the load.
        tokio::time::sleep(LOAD_DURATION / 2).await;
        Mutants(Flaw::GrantsHeldLock).deploy().await
    }

    fn ttl(&self) -> Duration {
        Mutants(Flaw::None).ttl()
    }
}
