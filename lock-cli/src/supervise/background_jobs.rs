//! [`BackgroundJobs`]: stops the parallel steps of an interrupted script.
//!
//! A shell without job control makes every `&` ignore SIGINT and SIGQUIT. Such a job would keep working beside the next
//! holder, and only waiting for it would block the terminal, where Ctrl-C cannot end it. A process that also ignores
//! SIGHUP, as under `nohup`, is meant to outlive the script.
//!
//! A process that ignores only one of the two signals, such as `tee -i`, has asked to finish its work. It is *spared*:
//! it keeps the lock, and gets SIGTERM only if it outlasts the rest of the group by the grace period.

use std::collections::HashSet;
use std::time::Duration;

use rustix::process::Signal;

use super::boot_time;
use super::descendants::{Member, ProcessId};
use super::signals::KEYBOARD_SIGNALS;
use super::stop_policy::nanos;

/// The processes that have ignored the interrupt.
#[derive(Debug, Default)]
pub(super) struct BackgroundJobs {
    /// Those that were sent SIGTERM. Each gets it once.
    terminated: HashSet<ProcessId>,
    spared: HashSet<ProcessId>,
    /// When the spared processes get SIGTERM, once the others have exited.
    grace_end: Option<u64>,
}

impl BackgroundJobs {
    /// Terminates the background jobs among `members`, if the signal that ended the command is one that they ignore.
    /// Call it until they are gone, because a job can start another process just before its SIGTERM.
    pub(super) fn terminate(&mut self, members: &[Member], cause: Signal) {
        if !KEYBOARD_SIGNALS.contains(&cause) {
            return;
        }
        let is_grace_over = self.grace_end.is_some_and(|at| boot_time::until(at).is_zero());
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
            if !has_parent && !is_grace_over && wants_to_finish(member) {
                self.spared.insert(member.id());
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

    pub(super) fn has_spared(&self, member: &Member) -> bool {
        self.spared.contains(&member.id())
    }

    /// Starts the grace period of the spared processes, unless it has started already.
    pub(super) fn start_grace(&mut self, grace: Duration) {
        self.grace_end.get_or_insert(boot_time::now().saturating_add(nanos(grace)));
    }
}

/// Returns true if a keyboard signal still has its default action, which `&` would have changed. A handler proves
/// nothing, because Java and Go install one for SIGQUIT even in a background job.
fn wants_to_finish(member: &Member) -> bool {
    KEYBOARD_SIGNALS.into_iter().any(|signal| !member.ignores(signal) && !member.handles(signal))
}
