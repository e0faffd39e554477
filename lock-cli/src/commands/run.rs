//! `leasehold run`: holds a name, or several, while a command runs.

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;

use leasehold::{Error, LockName, Locks, Share};

use super::acquire::{grace, with_times};
use super::held_command::{HeldCommand, Outcome};
use super::holders;
use super::lifecycle::Lifecycle;
use crate::cli::{Run, StoreArgs};
use crate::failure::Failure;
use crate::holding::Holding;
use crate::supervise::{Job, Leases, StopPolicy};
use crate::waiting_line::{Ahead, WaitingLine};
use crate::{environment, output, store};

/// Holds the names while the command runs.
pub(crate) async fn run(mut args: Run, store_args: &StoreArgs) -> Result<ExitCode, Failure> {
    let names = [&args.name].into_iter().chain(&args.also).chain(&args.or).map(|name| store::name(name));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    if args.once.is_job() {
        return super::run_job::run(args, &names, store_args).await;
    }
    let store = store::chosen(store_args)?;
    args.terms.complete(&store);
    if args.try_once {
        // The profile's wait would apply to connecting.
        args.terms.wait = None;
    }
    let grace = grace(&args.terms, args.at_most)?;
    let (mut lifecycle, locks) = Lifecycle::connect(&mut args.terms, &store).await?;
    let held = HeldCommand::of_run(&args, &store, grace);
    let ended = hold(&locks, &names, &args, &held, &mut lifecycle).await;
    lifecycle.close(&locks, &names[0], args.terms.ttl()).await;
    ended.map_err(|failure| failure.with_conflict_status(args.conflict_exit_code()))
}

async fn hold(
    locks: &Locks,
    names: &[LockName],
    args: &Run,
    held: &HeldCommand<'_>,
    lifecycle: &mut Lifecycle,
) -> Result<ExitCode, Failure> {
    if args.reentrant && is_held_around(locks, &names[0], args.share(), lifecycle).await? {
        // It ends with the command around it, whose variables and deadline it has.
        let policy = StopPolicy::new(args.terms.ttl(), held.grace);
        return lifecycle.run(Job::new(&args.command), &Leases::default(), policy).await?.code();
    }
    if args.hold_at_least.is_some() && locks.guarantees().limits.stretches_hold {
        output::print_advice(
            "this store can keep the lock for longer than --hold-at-least, as after a server restart; for a \
             scheduled job use --schedule",
        );
    }
    let mut line = WaitingLine::new(output::quote(names, args.conjunction())).up_to(args.terms.wait);
    let holding = lifecycle.wait(acquire(locks, names, args, &line.ahead()), &mut line).await??;
    let Some(holding) = holding else { return Err(holders::contended(locks, names, args).await) };
    drop(line);
    match held.run(holding, lifecycle).await {
        Outcome::Ended(ended) => ended,
        Outcome::Lost(failure) => Err(failure),
    }
}

/// Asks the store if a command around this one holds the name, and no less of it than is wanted.
async fn is_held_around(
    locks: &Locks,
    name: &LockName,
    wanted: Share,
    lifecycle: &mut Lifecycle,
) -> Result<bool, Failure> {
    let around = environment::holders(name);
    if around.is_empty() {
        return Ok(false);
    }
    let holders = lifecycle.or_signal(locks.inspect_in(wanted.space(), name)).await??;
    let is_around = |holder| around.contains(&holder);
    let Some(by) = holders.iter().find(|by| !by.vacant && by.holder.is_some_and(is_around)) else { return Ok(false) };
    if by.share.limit() <= wanted.limit() {
        return Ok(true);
    }
    // Waiting would never end: the command around this one waits for it.
    Err(Failure::usage(format!(
        "cannot use --reentrant: the enclosing run holds \"{name}\" as \"{}\", which is weaker than \"{wanted}\"; \
         take a stronger lock there or a weaker one here",
        by.share
    )))
}

type Acquiring = Pin<Box<dyn Future<Output = Result<Option<Holding>, Error>> + Send>>;

/// Acquires what the command line asks for; `None` if it is held, and not waited for.
fn acquire(locks: &Locks, names: &[LockName], args: &Run, ahead: &Ahead) -> Acquiring {
    macro_rules! acquire {
        ($description:expr, $acquire:ident or $try_acquire:ident, $holding:expr) => {{
            let (description, holding) = ($description, $holding);
            match args.try_once {
                true => Box::pin(async move { Ok(description.$try_acquire().await?.map(holding)) }),
                false => Box::pin(async move { Ok(Some(holding(description.$acquire().await?))) }),
            }
        }};
    }
    let name = names[0].as_str();
    match args.share() {
        Share::Permit(slots) => {
            acquire!(with_times!(locks.semaphore(name, slots.get()), args, ahead), acquire or try_acquire, Holding::one)
        }
        Share::Read => acquire!(with_times!(locks.rw_lock(name), args, ahead), read or try_read, Holding::one),
        Share::Write => acquire!(with_times!(locks.rw_lock(name), args, ahead), write or try_write, Holding::one),
        _ if names.len() == 1 => {
            acquire!(with_times!(locks.lock(name), args, ahead), acquire or try_acquire, Holding::one)
        }
        _ if !args.or.is_empty() => {
            let any = locks.any_of(names).each(|lock| with_times!(lock, args, ahead));
            acquire!(any, acquire or try_acquire, Holding::one)
        }
        _ => {
            let all = locks.all(names).each(|lock| with_times!(lock, args, ahead));
            let name = name.to_owned();
            let several = move |all: leasehold::MultiGuard| Holding::several(all.into_guards(), &name);
            acquire!(all, acquire or try_acquire, several)
        }
    }
}
