//! The simulator in paused time, on simulated stores.

use std::process::ExitCode;

use tokio::runtime::Builder;

fn main() -> ExitCode {
    lock_simulator::run_in_paused_time(|| Builder::new_current_thread().enable_time().start_paused(true).build())
}
