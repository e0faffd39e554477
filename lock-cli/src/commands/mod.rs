//! One file per command, and shared code: `acquire`, `lifecycle` and `held_command` for `run` and `elect`, `holders`
//! for `status`, `list` and `break`, and `changes` for `status` and `wait`.

mod acquire;
mod activity;
mod boxed;
mod break_lock;
mod changes;
mod doctor;
mod elect;
mod fence;
mod generate;
mod held_command;
mod holders;
mod init;
mod jobs;
mod leader;
mod lifecycle;
mod list;
mod move_store;
mod name_status;
mod obstacle;
mod outage;
mod period_zone;
mod prune;
mod realm;
mod run;
mod run_job;
mod runs;
#[cfg(feature = "serve")]
mod serve;
mod status;
mod steps;
mod stores;
#[cfg(feature = "torture")]
mod torture;
mod wait;

use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::Duration;

use leasehold::Locks;

use self::boxed::{Boxed, boxed};
use crate::cli::{Cli, Command, StoreArgs};
use crate::failure::Failure;
use crate::{logs, output, store};

/// The store that an administrative command has opened.
static OPENED: OnceLock<Locks> = OnceLock::new();

/// Runs the subcommand, and closes its store.
pub(crate) async fn run(cli: Cli) -> Result<ExitCode, Failure> {
    let ended = dispatch(cli).await;
    if let Some(locks) = OPENED.get() {
        // Closing leaves an SQLite store complete in its main file.
        locks.close().await;
    }
    ended
}

async fn dispatch(cli: Cli) -> Result<ExitCode, Failure> {
    logs::init(cli.verbose)?;
    if cli.quiet {
        output::set_quiet();
    }
    for mistake in &cli.likely_mistakes {
        output::print_mistake(mistake);
    }
    let store = &cli.store;
    match cli.command {
        Command::Run(args) => return boxed(run::run(args, store)).await,
        Command::Elect(args) => return boxed(elect::run(args, store)).await,
        Command::Leader(args) => return boxed(leader::run(args, store)).await,
        Command::Status(args) => boxed(status::run(args, store)).await?,
        Command::List(args) => activity::show("listing locks", boxed(list::run(args, store))).await?,
        Command::Jobs(args) => return boxed(jobs::run(args, store)).await,
        #[cfg(feature = "serve")]
        Command::Serve(args) => boxed(serve::run(args, store)).await?,
        Command::Wait(args) => boxed(wait::run(args, store)).await?,
        Command::Acquire(args) => boxed(steps::acquire(args, store)).await?,
        Command::Extend(args) => boxed(steps::extend(args, store)).await?,
        Command::Release(args) => boxed(steps::release(args, store)).await?,
        Command::Completions(args) => generate::completions(&args)?,
        Command::Generate(args) => generate::run(&args)?,
        Command::Break(args) => return boxed(break_lock::run(args, store)).await,
        Command::Clear(args) => return boxed(runs::clear(args, store)).await,
        Command::Stores(args) => stores::run(args)?,
        Command::Doctor(args) => return boxed(doctor::run(args, store)).await,
        #[cfg(feature = "torture")]
        Command::Torture(args) => return boxed(torture::run(args, store)).await,
        Command::Fence(command) => return boxed(fence::run(command)).await,
        Command::Init(args) => boxed(init::run(args, store)).await?,
        Command::Move(args) => boxed(move_store::run(args, store)).await?,
        Command::Prune(args) => activity::show("pruning", boxed(prune::run(args, store))).await?,
        Command::Realm(args) => boxed(realm::run(args, store)).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Opens the selected store for an administrative command.
async fn locks(store: &StoreArgs) -> Result<Locks, Failure> {
    locks_within(store, &mut Some(Duration::ZERO)).await
}

/// Like [`locks`], but waits for a store that is unavailable.
async fn locks_within(store: &StoreArgs, wait: &mut Option<Duration>) -> Result<Locks, Failure> {
    // A mistyped path would create an empty store, where every lock is free.
    open(store, wait, true).await
}

/// Like [`locks`], but an unused bucket or namespace gets its realm and its test of conditional writes.
async fn prepared_locks(store: &StoreArgs) -> Result<Locks, Failure> {
    let chosen = store::chosen(store)?;
    // The new store of a move may not exist yet.
    if chosen.store_url()?.scheme() == "sqlite" && chosen.move_from.is_none() {
        locks(store).await
    } else {
        open(store, &mut Some(Duration::ZERO), false).await
    }
}

fn open<'a>(
    store: &'a StoreArgs,
    wait: &'a mut Option<Duration>,
    must_exist: bool,
) -> Boxed<'a, Result<Locks, Failure>> {
    boxed(async move {
        let chosen = store::chosen(store)?;
        let locks = outage::retry(wait, async || {
            let connect = chosen.connect(&leasehold::registry())?.for_command();
            if must_exist { connect.existing() } else { connect }.await
        })
        .await?;
        store::require_persistent(&chosen)?;
        Ok(close_at_exit(locks))
    })
}

/// Leaves it to [`run`] to close this store. Returns the handle to use, which is the first one that was opened.
fn close_at_exit(locks: Locks) -> Locks {
    OPENED.get_or_init(|| locks).clone()
}
