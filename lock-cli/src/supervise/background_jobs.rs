//! [`BackgroundJobs`]: stops the parallel steps of an interrupted script.
//!
//! A shell without job control makes every `&` ignore SIGINT and SIGQUIT. Such a job would keep working beside the next
//! holder, and only waiting for it would block the terminal, where Ctrl-C cannot end it. A process that also ignores
//! SIGHUP, as under `nohup`, is meant to outlive the script.

use std::collections::HashSet;

use rustix::process::Signal;

use super::descendants::{Member, ProcessId};
use super::signals::KEYBOARD_SIGNALS;

/// The background jobs that were sent SIGTERM. Each gets it once.
#[derive(Debug, Default)]
pub(super) struct BackgroundJobs {
    terminated: HashSet<ProcessId>,
}

impl BackgroundJobs {
    /// Terminates the background jobs among `members`, if the signal that ended the command is one that they ignore.
    /// Call it until they are gone, because a job can start another process just before its SIGTERM.
    pub(super) fn terminate(&mut self, members: &[Member], cause: Signal) {
        if !KEYBOARD_SIGNALS.contains(&cause) {
            return;
        }
        let mut just_terminated: Vec<&Member> = Vec::new();
        for member in members {
            if !member.ignores(cause) || member.ignores(Signal::HUP) {
                continue;
            }
            // A parent that handles the interrupt or an earlier SIGTERM may need its workers to finish. They are
            // terminated once it has gone.
            let has_parent = members.iter().any(|other| other.is_parent_of(member));
            let ends_with_parent = just_terminated.iter().any(|other| other.is_parent_of(member));
            if has_parent && !ends_with_parent {
                continue;
            }
            if self.terminated.insert(member.id()) {
                member.terminate();
                just_terminated.push(member);
            }
        }
    }

    /// Returns true if the lock is kept until this process exits.
    pub(super) fn awaits(&self, member: &Member) -> bool {
        self.terminated.contains(&member.id())
    }
}
