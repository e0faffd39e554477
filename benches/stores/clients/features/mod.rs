//! The commands of leasehold's worker that use a feature; see `benches/stores/worker.rs`.

mod calls;
mod server_fence;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use leasehold::Locks;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use self::calls::{Call, Handles, Release};
use crate::worker::{Result, seconds};

pub(super) struct Features {
    handles: Arc<Handles>,
    /// What `take` has acquired.
    held: Vec<Release>,
}

impl Features {
    pub(super) fn new(locks: Locks, url: &str) -> Features {
        Features { handles: Arc::new(Handles::new(locks, url)), held: Vec::new() }
    }

    pub(super) async fn obey(&mut self, words: &[&str]) -> Result<String> {
        match *words {
            ["take", feature, size, prefix, count, names, limit] => {
                let calls = self.calls(feature, size, prefix, count, names)?;
                let acquires = calls.into_iter().map(|call| async move { call.acquire().await });
                together(acquires, seconds(limit)?, &mut self.held).await
            }
            ["give", limit] => together(self.held.drain(..), seconds(limit)?, &mut Vec::new()).await,
            ["block", feature, size, name] => {
                let call = self.call(feature, size, name.to_owned())?;
                let timed_cycle = move || {
                    let start = Instant::now();
                    call.cycle_blocking()?;
                    Ok(format!("done {} 0 0", start.elapsed().as_secs_f64()))
                };
                tokio::task::spawn_blocking(timed_cycle).await?
            }
            ["busy", feature, size, prefix, count, names, lead_in, window, work] => {
                let calls = self.calls(feature, size, prefix, count, names)?;
                Ok(busy(calls, seconds(lead_in)?, seconds(window)?, seconds(work)?).await)
            }
            _ => Err(format!("unknown command {:?}", words.join(" ")).into()),
        }
    }

    fn call(&self, feature: &str, size: &str, name: String) -> Result<Call> {
        Ok(Call { handles: self.handles.clone(), feature: feature.to_owned(), size: size.parse()?, name })
    }

    fn calls(&self, feature: &str, size: &str, prefix: &str, count: &str, names: &str) -> Result<Vec<Call>> {
        let count: usize = count.parse()?;
        let names: usize = names.parse()?;
        (0..count).map(|number| self.call(feature, size, format!("{prefix}-{}", number % names))).collect()
    }
}

/// Runs each call in a task, until all have ended or `limit` has passed, and adds their results to `results`.
async fn together<T: Send + 'static>(
    calls: impl Iterator<Item = impl Future<Output = Result<T>> + Send + 'static>,
    limit: Duration,
    results: &mut Vec<T>,
) -> Result<String> {
    let start = Instant::now();
    let mut tasks: JoinSet<_> = calls.collect();
    let count = tasks.len();
    let mut errors = Vec::new();
    while let Ok(Some(ended)) = timeout_at(start + limit, tasks.join_next()).await {
        match ended? {
            Ok(result) => results.push(result),
            Err(error) => errors.push(error),
        }
    }
    // If nothing works, the reason says more than the count. But a burst that times out as a whole is a result.
    let is_temporary = errors.iter().all(|error| error.downcast_ref().is_some_and(leasehold::Error::is_retryable));
    if errors.len() == count && !is_temporary {
        return Err(errors.remove(0));
    }
    Ok(format!("done {} {} {}", start.elapsed().as_secs_f64(), errors.len(), tasks.len()))
}

/// Acquires, works and releases in one task per call. Counts the grants after the lead-in, and all failures.
async fn busy(calls: Vec<Call>, lead_in: Duration, window: Duration, work: Duration) -> String {
    #[derive(Default)]
    struct Counts {
        grants: AtomicUsize,
        failures: AtomicUsize,
    }

    let start = Instant::now();
    let counts = Arc::new(Counts::default());
    let mut tasks = JoinSet::new();
    for call in calls {
        let counts = counts.clone();
        tasks.spawn(async move {
            loop {
                let Ok(release) = call.acquire().await else {
                    counts.failures.fetch_add(1, Ordering::Relaxed);
                    sleep(work).await;
                    continue;
                };
                counts.grants.fetch_add(1, Ordering::Relaxed);
                sleep(work).await;
                if release.await.is_err() {
                    counts.failures.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
    sleep_until(start + lead_in).await;
    counts.grants.store(0, Ordering::Relaxed);
    sleep(window).await;
    format!("counted {} {}", counts.grants.load(Ordering::Relaxed), counts.failures.load(Ordering::Relaxed))
}
