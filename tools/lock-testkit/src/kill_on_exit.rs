//! [`KillOnExit`]: kills a server that outlives its test.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::process::Process;

/// Kills a server when this process exits for any reason, since a test program may exit without running destructors.
/// Dropping the guard disarms it. Drop it before reaping the server, whose process id can then be reused.
///
/// It is a shell that reads a pipe which only this process holds open.
#[derive(Debug)]
pub(crate) struct KillOnExit {
    _shell: Process,
}

impl KillOnExit {
    /// Kills the process with this id (`kill -9`).
    pub(crate) fn kill(pid: u32) -> KillOnExit {
        KillOnExit::start(&["read _; kill -9 \"$1\"", "kill-on-exit", &pid.to_string()], None)
    }

    /// Kills the guarded process, and waits until it has ended.
    ///
    /// The signal is sent while it is still guarded, because the program may exit while another thread
    /// drops a server. It is reaped last, because its id can then be reused.
    pub(crate) fn kill_now(self, mut process: Process) {
        drop(process.child().kill());
        drop(self);
        process.wait();
    }

    /// Asks the process with this id to quit, and removes its directory a second later.
    #[track_caller]
    pub(crate) fn quit_and_remove(pid: u32, folder: &Path) -> KillOnExit {
        let script = "read -r _; kill -QUIT \"$1\"; sleep 1; rm -rf \"$2\"";
        KillOnExit::start(&[script, "kill-on-exit", &pid.to_string()], Some(folder))
    }

    /// Kills the process with this id (`kill -9`), and removes its directory.
    #[track_caller]
    pub(crate) fn kill_and_remove(pid: u32, folder: &Path) -> KillOnExit {
        let script = "read -r _; kill -9 \"$1\"; sleep 1; rm -rf \"$2\"";
        KillOnExit::start(&[script, "kill-on-exit", &pid.to_string()], Some(folder))
    }

    /// Removes a directory a second later, when the servers that write to it have been killed.
    #[track_caller]
    pub(crate) fn remove(folder: &Path) -> KillOnExit {
        KillOnExit::start(&["read -r _; sleep 1; rm -rf \"$1\"", "kill-on-exit"], Some(folder))
    }

    /// Unmounts this mount point.
    #[track_caller]
    pub(crate) fn unmount(at: &Path) -> KillOnExit {
        KillOnExit::start(&["read -r _; umount -l \"$1\"", "kill-on-exit"], Some(at))
    }

    #[track_caller]
    fn start(script: &[&str], folder: Option<&Path>) -> KillOnExit {
        let mut command = Command::new("sh");
        command.arg("-c").args(script).args(folder);
        // Ctrl-C signals the whole foreground process group, and the shell must survive it to clean up.
        command.process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        KillOnExit { _shell: Process::start(&mut command) }
    }
}
