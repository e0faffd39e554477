//! [`ServerCpu`]: the CPU time of a server's processes, from `/proc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The processes of one server.
pub(crate) struct ServerCpu {
    roots: BTreeSet<u32>,
}

/// The nanoseconds that each of a server's threads has run for.
pub(crate) struct Sample(BTreeMap<u32, u64>);

impl ServerCpu {
    /// Takes all current children of this process to be the server. Call it before any worker starts.
    pub(crate) fn of_children() -> ServerCpu {
        let children = parents().into_iter().filter(|(_, parent)| *parent == std::process::id());
        ServerCpu { roots: children.map(|(process, _)| process).collect() }
    }

    /// Includes the processes that the server has started since, such as PostgreSQL's backends.
    pub(crate) fn sample(&self) -> Sample {
        let parents = parents();
        let is_server = |process: &&u32| {
            std::iter::successors(Some(*process), |process| parents.get(*process)).any(|one| self.roots.contains(one))
        };
        let threads = parents.keys().filter(is_server).flat_map(|process| numbered(format!("/proc/{process}/task")));
        // `stat` counts in ticks of 10 ms, which is more than some backends use in a turn.
        let time = |(thread, directory): (u32, PathBuf)| {
            Some((thread, fs::read_to_string(directory.join("schedstat")).ok()?.split(' ').next()?.parse().ok()?))
        };
        Sample(threads.filter_map(time).collect())
    }
}

impl Sample {
    /// The milliseconds used since `earlier` by the threads that still exist. `None` if there is no server.
    pub(crate) fn millis_since(&self, earlier: &Sample) -> Option<f64> {
        let used = self.0.iter().map(|(thread, time)| time.saturating_sub(*earlier.0.get(thread).unwrap_or(&0)));
        used.reduce(|sum, time| sum + time).map(|nanos| nanos as f64 / 1e6)
    }
}

/// The parent of every process.
fn parents() -> BTreeMap<u32, u32> {
    let parent = |(process, directory): (u32, PathBuf)| {
        let stat = fs::read_to_string(directory.join("stat")).ok()?;
        Some((process, stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()?))
    };
    numbered("/proc").filter_map(parent).collect()
}

/// The entries of a directory whose names are numbers.
fn numbered(directory: impl AsRef<Path>) -> impl Iterator<Item = (u32, PathBuf)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
}
