//! [`BackgroundJobs`]: stops the parallel steps of an interrupted script.
//!
//! A shell without job control makes every `&` ignore SIGINT and SIGQUIT. Such a job would keep working beside the next
//! holder, and only waiting for it would block the terminal, where Ctrl-C cannot end it. A process that also ignores
//! SIGHUP, as under `nohup`, is meant to outlive the script.
//!
//! A process that ignores only one of the two signals, such as `tee -i`, has asked to finish its work. It is *spared*, and
//! so are its descendants: they keep the lock, and get SIGTERM only if they outlast the rest by the grace period.
//! A descendant that is handling the interrupt belongs to the rest, so its cleanup has no time limit.

use std::collections::HashSet;
use std::time::Duration;

use rustix::process::Signal;

use super::boot_time;
use super::descendants::{Member, ProcessId};
use super::signals::KEYBOARD_SIGNALS;
use super::stop_policy::nanos;

/// The processes that have outlived an interrupted command.
#[derive(Debug, Default)]
pub(super) struct BackgroundJobs {
    /// Those that were running when it ended, and do not ignore the signal. `None` until then.
    interrupted: Option<HashSet<ProcessId>>,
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
        if self.interrupted.is_none() {
            let interrupted = members.iter().filter(|member| !member.ignores(cause));
            self.interrupted = Some(interrupted.map(Member::id).collect());
        }
        self.spare(members, cause);
        self.terminate_jobs(members, cause);
        if self.grace_end.is_some_and(|at| boot_time::until(at).is_zero()) {
            self.terminate_spared(members);
        }
    }

    fn spare(&mut self, members: &[Member], cause: Signal) {
        for member in members {
            // If a handler begins to ignore the signal, its process keeps the lock only by being spared.
            let was_interrupted = self.interrupted.as_ref().is_some_and(|ids| ids.contains(&member.id()));
            let is_handling = was_interrupted && !member.ignores(cause);
            if is_handling || member.ignores(Signal::HUP) || self.has_terminated(member) {
                continue;
            }
            let is_spared = match members.iter().find(|other| other.is_parent_of(member)) {
                // A child that starts after its parent's SIGTERM is part of the cleanup, and is left to that parent.
                Some(parent) => self.has_spared(parent) && !self.has_terminated(parent),
                None => member.ignores(cause) && wants_to_finish(member),
            };
            if is_spared {
                self.spared.insert(member.id());
            }
        }
    }

    fn terminate_jobs(&mut self, members: &[Member], cause: Signal) {
        let mut just_terminated: Vec<&Member> = Vec::new();
        for member in members {
            if !member.ignores(cause) || member.ignores(Signal::HUP) || self.has_spared(member) {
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

    fn terminate_spared(&mut self, members: &[Member]) {
        for member in members {
            if self.has_spared(member) && self.terminated.insert(member.id()) {
                member.terminate();
            }
        }
    }

    pub(super) fn has_terminated(&self, member: &Member) -> bool {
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
