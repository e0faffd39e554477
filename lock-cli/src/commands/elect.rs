//! `leasehold elect`: runs a command as the leader of an election.

use std::process::ExitCode;
use std::time::Duration;

use leasehold::{Error, ErrorKind, HolderInfo, Leader, LockName, Locks};

use super::acquire::{close, connect, grace, wait, with_terms};
use super::held_command::{HeldCommand, Outcome};
use crate::cli::{Elect, OnFailure, StoreArgs};
use crate::failure::{self, Failure};
use crate::holding::Holding;
use crate::supervise::Signals;
use crate::waiting_line::WaitingLine;
use crate::{output, store};

/// Delay before the next campaign after one that failed.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Runs the command as the leader, each time that this process is elected, until it ends by itself.
pub(crate) async fn run(mut args: Elect, store_args: &StoreArgs) -> Result<ExitCode, Failure> {
    let name = store::name(&args.name)?;
    args.check_value()?;
    let store = store::chosen(store_args)?;
    args.terms.complete(&store);
    let command = HeldCommand {
        command: &args.command,
        store: store::describe(&store),
        grace: grace(&args.terms, None)?,
        at_most: None,
        on_failure: OnFailure::Keep,
    };
    let mut signals = Signals::new()?;
    let locks = connect(&mut args.terms, &store, &mut signals).await?;
    let ended = lead(&locks, &name, &args, &command, &mut signals).await;
    close(&locks, &name, args.terms.ttl()).await;
    ended
}

async fn lead(
    locks: &Locks,
    name: &LockName,
    args: &Elect,
    command: &HeldCommand<'_>,
    signals: &mut Signals,
) -> Result<ExitCode, Failure> {
    loop {
        let mut line = WaitingLine::new(format!("\"{name}\"")).up_to(args.terms.wait);
        let election = with_terms!(locks.election(name), &args.terms, line.ahead());
        let value = args.value.clone().unwrap_or_else(|| HolderInfo::of_this_process("").host);
        let leader = wait(campaign(&election, &value), &mut line, signals).await?;
        drop(line);
        match command.run(Holding::one(leader), signals).await {
            Outcome::Ended(ended) => return ended,
            Outcome::Lost(failure) => output::print_warning(&format!("{}; campaigning again", failure.message())),
        }
        if let Some(signal) = signals.end_request() {
            return Err(Failure::ended_by(signal));
        }
    }
}

/// Campaigns until it is elected. A store that does not answer is waited for: a candidate that ended
/// then would be missing after the outage.
async fn campaign(election: &leasehold::Election, value: &str) -> Result<Leader, Error> {
    let mut is_told = false;
    loop {
        match election.campaign(value).await {
            Err(error) if error.is_retryable() && error.kind() != ErrorKind::Contended => {
                if !std::mem::replace(&mut is_told, true) {
                    output::print_notice(&format!("waiting for the store: {}", failure::with_causes(&error)));
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
            answer => return answer,
        }
    }
}
