//! [`InheritedMask`]: the signals that were blocked when this process was started.

use std::io;

use nix::sys::signal::{SigSet, SigmaskHow};

/// The signal mask inherited from the parent. It is restored for the command, but cleared for `leasehold`, which needs
/// SIGCHLD to notice the command's exit.
#[derive(Debug)]
pub(crate) struct InheritedMask(SigSet);

impl InheritedMask {
    /// Unblocks all signals in this thread and in the threads that it spawns.
    pub(crate) fn unblock() -> io::Result<InheritedMask> {
        Ok(InheritedMask(SigSet::empty().thread_swap_mask(SigmaskHow::SIG_SETMASK)?))
    }

    /// Spawns a process with the inherited mask.
    pub(crate) fn restored_for<T>(&self, start: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let ours = self.0.thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let started = start();
        ours.thread_set_mask()?;
        started
    }
}
