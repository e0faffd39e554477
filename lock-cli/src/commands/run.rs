//! `leasehold run`: holds a name, or several, while a command runs.

use std::future::Future;
use std::pin::Pin;
use std::process::ExitCode;

use leasehold::{Error, Lock, LockName, Locks, Share, Start};

use super::acquire::{grace, with_terms};
use super::held_command::{HeldCommand, Outcome};
use super::lifecycle::Lifecycle;
use super::runs;
use crate::cli::{Run, StoreArgs};
use crate::failure::{Failure, status};
use crate::holding::Holding;
use crate::supervise::{Job, Leases, StopPolicy};
use crate::waiting_line::{Ahead, WaitingLine};
use crate::{environment, output, store};

/// Holds the names while the command runs.
pub(crate) async fn run(mut args: Run, store_args: &StoreArgs) -> Result<ExitCode, Failure> {
    let names = [&args.name].into_iter().chain(&args.also).chain(&args.or).map(|name| store::name(name));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    let store = store::chosen(store_args)?;
    let is_standby = args.once.retry && args.terms.wait.is_none();
    args.terms.complete(&store);
    if args.try_once {
        // The profile's wait would apply to connecting.
        args.terms.wait = None;
    }
    let held = HeldCommand {
        command: &args.command,
        store: store::describe(&store),
        grace: grace(&args.terms, args.at_most)?,
        at_most: args.at_most,
        on_failure: args.on_failure,
    };
    let (mut lifecycle, locks) = Lifecycle::connect(&mut args.terms, &store).await?;
    if is_standby {
        // A standby that ended at the profile's wait could not take over a failed run.
        args.terms.wait = None;
    }
    let ended = hold(&locks, &names, &args, &held, &mut lifecycle).await;
    lifecycle.close(&locks, &names[0], args.terms.ttl()).await;
    ended.map_err(|failure| failure.with_conflict_status(args.conflict_exit_code))
}

async fn hold(
    locks: &Locks,
    names: &[LockName],
    args: &Run,
    held: &HeldCommand<'_>,
    lifecycle: &mut Lifecycle,
) -> Result<ExitCode, Failure> {
    if args.reentrant && is_held_around(locks, &names[0], share(args), lifecycle).await? {
        // It ends with the command around it, whose variables and deadline it has.
        let policy = StopPolicy::new(args.terms.ttl(), held.grace);
        return lifecycle.run(Job::new(&args.command), &Leases::default(), policy).await?.code();
    }
    if args.hold_at_least.is_some() && locks.guarantees().limits.stretches_hold {
        output::print_advice(
            "this store can keep the lock for longer than --hold-at-least, as after a server restart; for a \
             scheduled job use --once-per",
        );
    }
    let mut line = WaitingLine::new(output::quote(names, conjunction(args))).up_to(args.terms.wait);
    let holding = match job(locks.lock(&names[0]), args, &line.ahead())? {
        Some(job) => {
            let starting = async { if args.try_once { job.try_start().await } else { job.start().await.map(Some) } };
            match lifecycle.wait_for_start(starting, (locks, &names[0]), &mut line).await? {
                Some(Start::Started(run)) => Some(Holding::one(run)),
                Some(Start::Skipped(run)) => return Err(runs::skipped(&names[0], &run)),
                None => None,
            }
        }
        None => lifecycle.wait(acquire(locks, names, args, &line.ahead()), &mut line).await??,
    };
    let Some(holding) = holding else { return Err(contended(locks, names, args).await) };
    drop(line);
    match held.run(holding, lifecycle).await {
        Outcome::Ended(ended) => ended,
        Outcome::Lost(failure) => Err(failure),
    }
}

/// The word between several names.
fn conjunction(args: &Run) -> &'static str {
    if args.or.is_empty() { "and" } else { "or" }
}

/// The part of the name that the command line asks for.
fn share(args: &Run) -> Share {
    match args.slots {
        Some(slots) => Share::Permit(slots),
        None if args.read => Share::Read,
        None if args.write => Share::Write,
        None => Share::Lock,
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

/// Sets the terms and the hold times of any kind of lock.
macro_rules! with_times {
    ($description:expr, $args:expr, $ahead:expr) => {{
        let mut description = with_terms!($description, &$args.terms, $ahead);
        if let Some(time) = $args.hold_at_least {
            description = description.hold_at_least(time);
        }
        if let Some(limit) = $args.at_most {
            description = description.at_most(limit);
        }
        description
    }};
}

/// The scheduled job that the command line asks for, if any.
fn job(lock: Lock, args: &Run, ahead: &Ahead) -> Result<Option<leasehold::Job>, Error> {
    let (lock, once) = (with_times!(lock, args, ahead), &args.once);
    let job = match (once.once_per.clone(), &once.time_zone, &once.once_for) {
        (Some(period), Some(zone), _) => lock.once_per(period.in_time_zone(zone)?),
        (Some(period), None, _) => lock.once_per(period),
        (None, _, Some(id)) => lock.once_for(id),
        (None, _, None) => return Ok(None),
    };
    Ok(Some(if once.retry { job.retry() } else { job }))
}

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
    match share(args) {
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

/// The failure of a try: names the holder, if it can be read.
async fn contended(locks: &Locks, names: &[LockName], args: &Run) -> Failure {
    for name in names {
        let holders = locks.inspect_in(share(args).space(), name).await.unwrap_or_default();
        if !holders.is_empty() {
            return Failure::new(status::NOT_FREE, format!("\"{name}\" {}", output::held_by(&holders)));
        }
    }
    Failure::new(status::NOT_FREE, format!("{} is held", output::quote(names, conjunction(args))))
}
