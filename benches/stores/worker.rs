//! A worker process: runs the commands below with one client's locks. The Rust peers include this file too, and the
//! other peers follow the same protocol.
//!
//! A worker connects and prints `ready VERSION`. It then answers each input line with one output line, and exits at the
//! end of input. Fields are separated by a space. Keep the command line and `cycle` compatible, so that an older build
//! can serve as a baseline.
//!
//! | command | action | reply |
//! |---|---|---|
//! | `cycle TASKS NAMES SECONDS PREFIX` | Each task (a thread, for blocking clients) acquires and releases until the time is up, finishing its last cycle. Task *t* uses `PREFIX-n`, where *n* is *t* modulo `NAMES`. The benchmark gives each task its own name. | `cycled SECONDS CHANGES WAIT…`: elapsed time, how often a lock passed to a different task, and each wait in nanoseconds |
//! | `contend SECONDS WORK_SECONDS NAME` | Acquires, sleeps and releases until the time is up. It finishes its last cycle, without the sleep. | `contended ASKED GRANTED…`: two Unix times in seconds per grant |
//! | `connect COUNT ADDRESS` | Java only. Prepares `COUNT` independent clients, which all run the following `contend` commands and reply with one line each. | `connected` |
//! | `crowd TASKS LEAD_IN_SECONDS SECONDS WORK_SECONDS LIMIT_SECONDS NAME` | Rust only. Each task acquires, sleeps and releases until the time is up. It cancels an acquire after the limit, and calls again. | `crowded SECONDS GRANTS TIMEOUTS PAUSE FEWEST MOST`: the counts after the lead-in; and since the start, the longest time without a grant, and the fewest and most grants of a task |
//! | `hold COUNT PREFIX` | Rust only. Acquires and keeps `PREFIX-0`, `PREFIX-1` and so on. | `held` |
//! | `release` | Rust only. Releases every lock that `hold` has kept. | `released FAILURES` |
//!
//! `scripts/compare.sh --features` uses these commands. `features/workloads.rs` names the features, and the peers that
//! have each. `SIZE` is the permits of a semaphore, or the names of a set. Call *c* uses `PREFIX-n`, where *n* is *c*
//! modulo `NAMES`, and a set appends `-0`, `-1` and so on.
//!
//! | command | action | reply |
//! |---|---|---|
//! | `take FEATURE SIZE PREFIX CALLS NAMES LIMIT_SECONDS` | Starts all calls at once, and keeps what they acquire. | `done SECONDS FAILED UNFINISHED`, when all have ended or at the limit. A worker with unfinished calls is then killed. |
//! | `give LIMIT_SECONDS` | Releases what the last `take` has kept, all at once. | `done SECONDS FAILED UNFINISHED` |
//! | `block FEATURE SIZE NAME` | leasehold only. Acquires and releases through the blocking API. | `done SECONDS 0 0` |
//! | `busy FEATURE SIZE PREFIX CALLS NAMES LEAD_IN_SECONDS SECONDS WORK_SECONDS` | leasehold and Java only. Each call acquires, sleeps and releases in a loop. The worker is killed after its reply. | `counted GRANTS FAILED`: the grants after the lead-in, and all failed calls |
//!
//! A command that fails, or whose calls all fail, is answered with `failed REASON`. leasehold's worker counts the calls
//! instead if all errors are temporary. After a fatal error, the worker writes the reason to standard error and exits.
//! Its last line is shown instead of its results.

use std::error::Error;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::task::JoinSet;

pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// Number of concurrent acquires of the `hold` command.
const AT_A_TIME: usize = 256;

/// One lock of a client. Each task has its own.
pub(crate) trait Lock: Send + Sync + 'static {
    /// The client's guard for a held lock.
    type Held: Send + 'static;

    fn acquire(&self) -> impl Future<Output = Result<Self::Held>> + Send;

    fn release(&self, held: Self::Held) -> impl Future<Output = Result<()>> + Send;
}

/// Runs commands until the input ends. `lock` creates the lock with a given name.
pub(crate) async fn serve<L: Lock>(version: &str, lock: impl Fn(String) -> L) -> Result<()> {
    serve_with(version, lock, async |words| Err(format!("unknown command {:?}", words.join(" ")).into())).await
}

/// Like [`serve`], for a client with further commands, which `obey` answers.
pub(crate) async fn serve_with<L: Lock>(
    version: &str,
    lock: impl Fn(String) -> L,
    mut obey: impl AsyncFnMut(&[&str]) -> Result<String>,
) -> Result<()> {
    println!("ready {version}");
    let mut held = Vec::new();
    for line in std::io::stdin().lines() {
        let line = line?;
        let words: Vec<_> = line.split(' ').collect();
        let answer = match *words {
            ["cycle", tasks, names, duration, prefix] => {
                let names: usize = names.parse()?;
                let locks = (0..tasks.parse()?).map(|task| lock(format!("{prefix}-{}", task % names)));
                cycle(locks.collect(), names, seconds(duration)?).await
            }
            ["contend", duration, work, name] => {
                contend(lock(name.to_owned()), seconds(duration)?, seconds(work)?).await
            }
            ["crowd", tasks, lead_in, duration, work, limit, name] => {
                let locks = (0..tasks.parse::<usize>()?).map(|_| lock(name.to_owned())).collect();
                crowd(locks, seconds(lead_in)?, seconds(duration)?, seconds(work)?, seconds(limit)?).await
            }
            ["hold", count, prefix] => {
                let locks = (0..count.parse()?).map(|number| lock(format!("{prefix}-{number}"))).collect();
                hold(locks, &mut held).await
            }
            ["release"] => Ok(release(std::mem::take(&mut held)).await),
            _ => obey(&words).await,
        };
        println!("{}", answer.unwrap_or_else(|error| format!("failed {}", error.to_string().replace('\n', " "))));
    }
    Ok(())
}

/// Parses a field of a command.
pub(crate) fn seconds(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}

/// Acquires and releases repeatedly for `duration`, with one task per lock.
async fn cycle<L: Lock>(locks: Vec<L>, names: usize, duration: Duration) -> Result<String> {
    let start = Instant::now();
    let holders: Arc<[AtomicUsize]> = (0..names).map(|_| AtomicUsize::new(usize::MAX)).collect();
    let is_shared = locks.len() > names;
    let mut tasks = JoinSet::new();
    for (task, lock) in locks.into_iter().enumerate() {
        let holders = holders.clone();
        tasks.spawn(async move {
            let (mut waits, mut changes) = (Vec::new(), 0_u64);
            while start.elapsed() < duration {
                let asked = Instant::now();
                let held = lock.acquire().await?;
                waits.push(asked.elapsed().as_nanos());
                changes += u64::from(holders[task % names].swap(task, Ordering::Relaxed) != task);
                // Lets the name's other tasks start to wait. Without any, it would only wake another thread.
                if is_shared {
                    tokio::task::yield_now().await;
                }
                lock.release(held).await?;
            }
            Result::Ok((waits, changes))
        });
    }
    let ended = tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    let seconds = start.elapsed().as_secs_f64();
    let changes: u64 = ended.iter().map(|(_, changes)| changes).sum();
    let waits: Vec<_> = ended.iter().flat_map(|(waits, _)| waits).map(ToString::to_string).collect();
    Ok(format!("cycled {seconds} {changes} {}", waits.join(" ")))
}

/// Acquires, works and releases until the time is up, as one member of a fleet.
async fn contend<L: Lock>(lock: L, duration: Duration, work: Duration) -> Result<String> {
    let start = Instant::now();
    let mut answer = "contended".to_owned();
    while start.elapsed() < duration {
        let asked = now();
        let held = lock.acquire().await?;
        let granted = now();
        if start.elapsed() < duration {
            // Tokio's timer would add up to a millisecond. This blocks the main thread, not the runtime's workers.
            std::thread::sleep(work);
        }
        lock.release(held).await?;
        answer += &format!(" {asked:.6} {granted:.6}");
    }
    Ok(answer)
}

/// Acquires, works and releases until the time is up, with one task per lock. A task gives up after `limit`, and calls
/// again. Calls are counted for `duration`, after the `lead_in`; the longest pause between grants covers both.
async fn crowd<L: Lock>(
    locks: Vec<L>,
    lead_in: Duration,
    duration: Duration,
    work: Duration,
    limit: Duration,
) -> Result<String> {
    let start = Instant::now();
    let end = lead_in + duration;
    let count = locks.len() as f64;
    let mut tasks = JoinSet::new();
    for (task, lock) in locks.into_iter().enumerate() {
        tasks.spawn(async move {
            // Otherwise all would arrive and give up at the same moments.
            tokio::time::sleep(limit.min(end / 10).mul_f64(task as f64 / count)).await;
            let mut grant_times = Vec::new();
            let mut timeouts = 0_u64;
            while start.elapsed() < end {
                let Ok(held) = tokio::time::timeout(limit, lock.acquire()).await else {
                    timeouts += u64::from((lead_in..end).contains(&start.elapsed()));
                    continue;
                };
                let held = held?;
                let granted = start.elapsed();
                if granted < end {
                    grant_times.push(granted);
                    tokio::time::sleep(work).await;
                }
                lock.release(held).await?;
            }
            Result::Ok((grant_times, timeouts))
        });
    }
    let mut grant_times = Vec::new();
    let mut timeouts = 0;
    let mut fewest = usize::MAX;
    let mut most = 0;
    for ended in tasks.join_all().await {
        let (own_times, own_timeouts) = ended?;
        fewest = fewest.min(own_times.len());
        most = most.max(own_times.len());
        grant_times.extend(own_times);
        timeouts += own_timeouts;
    }
    let grants = grant_times.iter().filter(|time| **time >= lead_in).count();
    grant_times.extend([Duration::ZERO, end]);
    grant_times.sort();
    let pause = grant_times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
    Ok(format!("crowded {} {grants} {timeouts} {} {fewest} {most}", duration.as_secs_f64(), pause.as_secs_f64()))
}

/// Seconds on the wall clock, which processes in every language share.
pub(crate) fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

async fn hold<L: Lock>(locks: Vec<L>, all: &mut Vec<(L, L::Held)>) -> Result<String> {
    let locks = Arc::new(Mutex::new(locks.into_iter()));
    let tasks = (0..AT_A_TIME).map(|_| {
        let locks = locks.clone();
        async move {
            let mut acquired = Vec::new();
            loop {
                let next = locks.lock().expect("BUG: a panic with the lock").next();
                let Some(lock) = next else { return Result::Ok(acquired) };
                let held = lock.acquire().await?;
                acquired.push((lock, held));
            }
        }
    });
    for acquired in tasks.collect::<JoinSet<_>>().join_all().await {
        all.extend(acquired?);
    }
    Ok("held".to_owned())
}

async fn release<L: Lock>(all: Vec<(L, L::Held)>) -> String {
    let mut failures = 0;
    for (lock, held) in all {
        failures += usize::from(lock.release(held).await.is_err());
    }
    format!("released {failures}")
}

/// Returns a package's version from a `Cargo.lock`.
pub(crate) fn version_of<'a>(lock_file: &'a str, package: &str) -> &'a str {
    let entry = lock_file.split("[[package]]").find(|entry| entry.contains(&format!("name = \"{package}\"\n")));
    entry.and_then(|entry| entry.split("version = \"").nth(1)?.split('"').next()).unwrap_or("unknown")
}
