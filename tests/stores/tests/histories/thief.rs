//! [`Thief`]: an operator who breaks locks while their holders are working.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold::{BreakMode, Locks, Space};

/// Breaks every lease on some names as soon as it appears, until dropped. A holder notices only at its next renewal, so
/// other holders can overlap with it.
pub(crate) struct Thief {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// Time between two attempts to open a store that is not ready.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

impl Thief {
    pub(crate) fn start(url: &str, names: Vec<String>) -> Thief {
        let (is_over, url) = (Arc::new(AtomicBool::new(false)), url.to_owned());
        let thread = std::thread::spawn({
            let is_over = is_over.clone();
            move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
                runtime.block_on(steal(&url, &names, &is_over));
            }
        });
        Thief { is_over, thread: Some(thread) }
    }
}

async fn steal(url: &str, names: &[String], is_over: &AtomicBool) {
    let is_over = || is_over.load(Ordering::Relaxed);
    let mut locks: Option<Locks> = None;
    while !is_over() {
        let Some(locks) = &locks else {
            locks = leasehold::connect(url).await.ok();
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        };
        for name in names {
            for held in locks.inspect_in(Space::Locks, name).await.unwrap_or_default() {
                drop(locks.break_lock(name, &held, BreakMode::Now).await);
            }
        }
    }
}

impl Drop for Thief {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        drop(self.thread.take().map(JoinHandle::join));
    }
}
