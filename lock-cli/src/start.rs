//! From the start of the process to its exit code.

use std::os::fd::AsFd as _;
use std::process::ExitCode;

use crate::failure::Failure;
use crate::{cli, commands, output, supervise};

/// The number of free file descriptors needed at startup. With fewer, the runtime would panic.
const MIN_FREE_DESCRIPTORS: usize = 16;

pub(crate) fn main() -> ExitCode {
    #[cfg(feature = "torture")]
    if lock_torture::is_worker() {
        return lock_torture::run_worker();
    }
    if let Err(failure) = check_descriptors() {
        return output::report(&failure);
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return output::report(&Failure::system(format!("cannot start the async runtime: {error}"))),
    };
    let result = if let Some(args) = supervise::WatchdogArgs::from_args(std::env::args_os()) {
        runtime.block_on(supervise::watch(args))
    } else {
        match cli::parse() {
            Ok(cli) => runtime.block_on(commands::run(cli)),
            Err(result) => result,
        }
    };
    // The command has already waited as long as it should for its releases. Any way to end the runtime would wait for
    // them again, and dropping it also for a store's threads, which may be stuck in an abandoned call.
    std::mem::forget(runtime);
    let code = result.unwrap_or_else(|failure| output::report(&failure));
    // For `serve`, Ctrl-C is the normal end, so its script continues.
    if code != ExitCode::SUCCESS {
        supervise::end_after_ctrl_c();
    }
    code
}

fn check_descriptors() -> Result<(), Failure> {
    let opened: Result<Vec<_>, _> =
        (0..MIN_FREE_DESCRIPTORS).map(|_| std::io::stderr().as_fd().try_clone_to_owned()).collect();
    opened.map(drop).map_err(|error| {
        Failure::system(format!(
            "cannot open {MIN_FREE_DESCRIPTORS} more files: {error}; raise the limit with `ulimit -n`"
        ))
    })
}
