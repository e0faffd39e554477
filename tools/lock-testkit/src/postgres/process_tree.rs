//! The child processes of a server.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use crate::process::state_in;

/// The child processes of `parent`.
pub(super) fn children_of(parent: u32) -> Vec<u32> {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.filter(|pid| parent_of(*pid) == Some(parent)).collect()
}

fn parent_of(pid: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in parentheses and may contain any character. After it come the state and the
    // parent.
    stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()
}

pub(super) fn is_gone(pid: u32) -> bool {
    state_in(format!("/proc/{pid}/stat").as_ref()).is_none_or(|state| "ZX".contains(state))
}

pub(super) fn signal_all(pids: &[u32], signal: Signal) {
    for pid in pids.iter().filter_map(|pid| Pid::from_raw(i32::try_from(*pid).ok()?)) {
        // A process that has ended needs no signal.
        let _ = kill_process(pid, signal);
    }
}
