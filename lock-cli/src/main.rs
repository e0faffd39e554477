//! `leasehold`: runs commands under a distributed lock, and inspects or breaks locks.
//!
//! | file | content |
//! |---|---|
//! | `cli/` | the command line |
//! | `commands/` | one file for each command |
//! | `supervise/` | running a command under a lease: supervisor and watchdog |
//! | `serve/` | the HTTP server and page of `leasehold serve` |
//! | `holding.rs`, `environment.rs` | a command's locks, and the variables that describe them |
//! | `store.rs` | store selection and lock names |
//! | `wait_progress.rs` | the progress line during a wait |
//! | `output.rs`, `failure.rs` | results, notices, exit codes |
//! | `layout.rs`, `secrets.rs` | tables that fit the terminal; redaction of all output |
//! | `logs.rs`, `weakened.rs` | logging; warnings about weakened protections |

#![warn(clippy::match_bool)]

mod cli;
mod commands;
mod environment;
mod failure;
mod holding;
mod layout;
mod logs;
mod output;
mod retry_notices;
mod secrets;
#[cfg(feature = "serve")]
mod serve;
mod store;
mod supervise;
mod wait_progress;
mod weakened;

use std::os::fd::AsFd as _;
use std::process::ExitCode;

use crate::failure::Failure;

/// The number of free file descriptors needed at startup. With fewer, the runtime would panic.
const MIN_FREE_DESCRIPTORS: usize = 16;

fn main() -> ExitCode {
    #[cfg(feature = "torture")]
    if lock_torture::is_worker() {
        return lock_torture::run_worker();
    }
    secrets::remember_process();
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
    // Do not wait for a store's threads, which may be stuck in an abandoned call.
    runtime.shutdown_background();
    match result {
        Ok(code) => code,
        Err(failure) => output::report(&failure),
    }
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
