//! [`spawn`]: starts a command as a shell would.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command};

use super::deadline_file::DeadlineFile;
use super::program;
use super::signals::InheritedMask;

/// Starts the command in its own process group, with these streams.
pub(super) fn spawn(
    command: &[OsString],
    streams: &[OwnedFd; 3],
    inner_deadline: Option<&DeadlineFile>,
    mask: &InheritedMask,
) -> io::Result<Child> {
    let [program, args @ ..] = command else { return Err(io::ErrorKind::NotFound.into()) };
    let start = |command: &mut Command| {
        let [stdin, stdout, stderr] = streams;
        command.args(args).stdin(stdin.try_clone()?).stdout(stdout.try_clone()?).stderr(stderr.try_clone()?);
        command.envs(inner_deadline.map(DeadlineFile::variable)).process_group(0);
        mask.restored_for(|| command.spawn())
    };
    match start(&mut Command::new(program)) {
        // A script without an interpreter line is run by the shell, as shells and execvp do.
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::NOEXEC.raw_os_error()) => {
            let script = program::find(program).unwrap_or_else(|_| program.into());
            start(Command::new("/bin/sh").arg(script))
        }
        started => started,
    }
}
