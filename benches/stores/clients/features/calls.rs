//! [`Call`]: one use of a feature, through the async or the blocking API.

use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use leasehold::fencing::Sequencer;
use leasehold::scheduling::Start;
use leasehold::{Fence, LockGuard, Locks};
use tempfile::TempDir;
use tokio::sync::OnceCell;

use super::server_fence::ServerFence;
use crate::worker::Result;

/// So long that no hold ends during a later workload.
const MINIMUM_HOLD: Duration = Duration::from_secs(10 * 60);
const JOB_ID: &str = "once";
const LEADER_VALUE: &str = "leader";
const REFUSED: &str = "a try for a free name was refused";

/// Owns a guard, and releases it when awaited.
pub(super) type Release = Pin<Box<dyn Future<Output = Result<()>> + Send>>;

/// What the calls of a worker share. The fences are opened when they are first used.
pub(super) struct Handles {
    locks: Locks,
    url: String,
    file_fence: LazyLock<FileFence>,
    server_fence: OnceCell<ServerFence>,
}

struct FileFence {
    fence: Fence,
    _directory: TempDir,
}

impl Handles {
    pub(super) fn new(locks: Locks, url: &str) -> Handles {
        Handles {
            locks,
            url: url.to_owned(),
            file_fence: LazyLock::new(open_file_fence),
            server_fence: OnceCell::new(),
        }
    }
}

fn open_file_fence() -> FileFence {
    let directory = tempfile::tempdir().expect("a directory");
    FileFence { fence: Fence::open(directory.path().join("fence")).expect("a fence file"), _directory: directory }
}

pub(super) struct Call {
    pub(super) handles: Arc<Handles>,
    pub(super) feature: String,
    /// The permits of a semaphore, or the names of a set.
    pub(super) size: u32,
    pub(super) name: String,
}

impl Call {
    pub(super) async fn acquire(&self) -> Result<Release> {
        let locks = &self.handles.locks;
        let name = &self.name;
        Ok(match &*self.feature {
            "lock" => later(locks.lock(name).acquire().await?.release()),
            "semaphore" | "known-semaphore" => later(locks.semaphore(name, self.size).acquire().await?.release()),
            "read" => later(locks.rw_lock(name).read().await?.release()),
            "write" => later(locks.rw_lock(name).write().await?.release()),
            "try-lock" => later(locks.lock(name).try_acquire().await?.ok_or(REFUSED)?.release()),
            "try-read" => later(locks.rw_lock(name).try_read().await?.ok_or(REFUSED)?.release()),
            "try-semaphore" => later(locks.semaphore(name, self.size).try_acquire().await?.ok_or(REFUSED)?.release()),
            "all" => later(locks.all(self.set()).acquire().await?.release()),
            "any-of" => later(locks.any_of(self.set()).acquire().await?.release()),
            "election" => later(locks.election(name).campaign(LEADER_VALUE).await?.resign()),
            "hold" => later(locks.lock(name).hold_at_least(MINIMUM_HOLD).acquire().await?.release()),
            "abandonment" => later(locks.lock(name).detect_abandonment().acquire().await?.release()),
            "job" => match locks.lock(name).once_for(JOB_ID).start().await? {
                Start::Started(run) => later(run.succeed()),
                _ => return Err("the job was skipped".into()),
            },
            "file-fence" => {
                let guard = locks.lock(name).acquire().await?;
                drop(self.handles.file_fence.fence.admit(&sequencer(&guard)?).await?);
                later(guard.release())
            }
            "server-fence" => {
                let fence =
                    self.handles.server_fence.get_or_try_init(|| ServerFence::install(&self.handles.url)).await?;
                let guard = locks.lock(name).acquire().await?;
                fence.enter(name, &sequencer(&guard)?.to_string()).await?;
                later(guard.release())
            }
            "status" => {
                locks.inspect(name).await?;
                locks.job_health(name, None).await?;
                later(async { Ok(()) })
            }
            unknown => return Err(format!("there is no feature {unknown:?}").into()),
        })
    }

    /// Acquires and releases.
    pub(super) fn cycle_blocking(&self) -> Result<()> {
        let locks = self.handles.locks.blocking();
        let name = &self.name;
        match &*self.feature {
            "lock" => locks.lock(name).acquire()?.release()?,
            "semaphore" | "known-semaphore" => locks.semaphore(name, self.size).acquire()?.release()?,
            "read" => locks.rw_lock(name).read()?.release()?,
            "write" => locks.rw_lock(name).write()?.release()?,
            "all" => locks.all(self.set()).acquire()?.release()?,
            "any-of" => locks.any_of(self.set()).acquire()?.release()?,
            "election" => locks.election(name).campaign(LEADER_VALUE)?.resign()?,
            "hold" => locks.lock(name).hold_at_least(MINIMUM_HOLD).acquire()?.release()?,
            "abandonment" => locks.lock(name).detect_abandonment().acquire()?.release()?,
            "job" => {
                let ran = locks.lock(name).once_for(JOB_ID).run_once(|_| Ok::<(), String>(()))?;
                ran.into_option().ok_or("the job was skipped")??;
            }
            "file-fence" => {
                let guard = locks.lock(name).acquire()?;
                let sequencer = sequencer(&guard)?;
                drop(self.handles.file_fence.fence.enter_blocking(sequencer.name(), sequencer.token())?);
                guard.release()?;
            }
            "status" => {
                locks.inspect(name)?;
                locks.job_health(name, None)?;
            }
            unknown => return Err(format!("the blocking API has no feature {unknown:?}").into()),
        }
        Ok(())
    }

    fn set(&self) -> Vec<String> {
        (0..self.size).map(|number| format!("{}-{number}", self.name)).collect()
    }
}

fn later(release: impl Future<Output = leasehold::Result<()>> + Send + 'static) -> Release {
    Box::pin(async move { Ok(release.await?) })
}

/// A fence costs the same whether or not the store is durable, so this does not need `for_correctness`.
fn sequencer(guard: &LockGuard) -> Result<Sequencer> {
    let token = guard.token_if_any().ok_or("the store has no tokens")?;
    Ok(Sequencer::new(guard.name().clone(), token.clone(), guard.holder()))
}
