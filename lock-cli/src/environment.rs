//! Environment variables that tell a command which locks it holds.

use std::env::var_os;

use leasehold::{Holder, LockName, Run, Sequencer};

use crate::failure::Failure;
use crate::holding::Holding;
use crate::output;
use crate::supervise::Job;

/// The lock name, or the first of several.
pub(crate) const NAME: &str = "LEASEHOLD_NAME";
/// The holder ID.
pub(crate) const HOLDER: &str = "LEASEHOLD_HOLDER";
/// The fencing token's number. It is unset for a shared lease, so that it is not mistaken for an exclusive token.
pub(crate) const TOKEN: &str = "LEASEHOLD_TOKEN";
/// The realm of the token.
pub(crate) const REALM: &str = "LEASEHOLD_REALM";
/// The sequencer, which combines the name, token and holder.
pub(crate) const SEQUENCER: &str = "LEASEHOLD_SEQUENCER";
/// The store's URL, without secrets. It does not select the store: a nested command uses it only to warn when it falls
/// back to a different one.
pub(crate) const OUTER_STORE: &str = "LEASEHOLD_OUTER_STORE";
/// The move of an enclosing run: its new store without secrets, and the URL of its old store. A nested
/// command on that store takes part in the move.
pub(crate) const OUTER_MOVE_TO: &str = "LEASEHOLD_OUTER_MOVE_TO";
pub(crate) const OUTER_MOVE_FROM: &str = "LEASEHOLD_OUTER_MOVE_FROM";
/// The same for a move that a profile names: a JSON array of the new store, the file and the profile. The old store's
/// URL would put the file's passwords into the environment.
pub(crate) const OUTER_MOVE_PROFILE: &str = "LEASEHOLD_OUTER_MOVE_PROFILE";
/// The period of a scheduled job, its planned time and the number of its attempt. Nested commands inherit them.
const PERIOD: &str = "LEASEHOLD_PERIOD";
const SCHEDULED_TIME: &str = "LEASEHOLD_SCHEDULED_TIME";
const ATTEMPT: &str = "LEASEHOLD_ATTEMPT";
/// The previous holder, if it ended without a release. With several names, the first abandoned one is used.
const ABANDONED_BY: &str = "LEASEHOLD_ABANDONED_BY";
/// The space-separated sequencers of all leases that the command runs under, including those of enclosing runs.
const HELD: &str = "LEASEHOLD_HELD";

/// Adds the variables that describe the held locks to the job's environment.
pub(crate) fn describe(holding: &Holding, job: Job) -> Job {
    let (lease, own) = (holding.first(), holding.sequencers());
    let job = job.env(NAME, lease.name().as_str()).env(HOLDER, lease.holder().to_string());
    let of_run = holding.run().map(Run::record).into_iter().flat_map(|run| {
        let planned = run.scheduled_time().map(|time| output::format_time(time, run.time_zone.as_deref()));
        [(PERIOD, Some(run.period.clone())), (SCHEDULED_TIME, planned), (ATTEMPT, Some(run.attempt.to_string()))]
    });
    let first = own.first();
    let exclusive = first.map(Sequencer::token).filter(|token| !token.is_shared());
    let variables = [
        (TOKEN, exclusive.map(|token| token.number().to_string())),
        (REALM, exclusive.map(|token| token.realm().as_str().to_owned())),
        (SEQUENCER, first.map(Sequencer::to_string)),
        (ABANDONED_BY, holding.abandoned().first().map(|(_, by)| output::escape(&by.to_string()))),
        (HELD, Some(join(own.iter().chain(&held())))),
    ];
    // Remove variables without a value, because an enclosing run may have set them for another lock.
    variables.into_iter().chain(of_run).fold(job, |job, (variable, value)| {
        match value.filter(|value| !value.is_empty()) {
            Some(value) => job.env(variable, value),
            None => job.env_remove(variable),
        }
    })
}

fn join<'a>(sequencers: impl Iterator<Item = &'a Sequencer>) -> String {
    sequencers.map(Sequencer::to_string).collect::<Vec<_>>().join(" ")
}

/// Returns the sequencers of the leases that this process runs under, innermost first.
fn held() -> Vec<Sequencer> {
    let held = std::env::var(HELD).unwrap_or_default();
    held.split_whitespace().filter_map(|sequencer| sequencer.parse().ok()).collect()
}

/// Returns the sequencers for `name` that this process runs under, innermost first. The default name is that of the
/// innermost run.
///
/// Returns none if [`NAME`], [`TOKEN`] or [`REALM`] was changed after the innermost command set it,
/// by hand or by release df70faf: those variables then describe the lease that is meant.
pub(crate) fn sequencers(name: Option<LockName>) -> Result<Vec<Sequencer>, Failure> {
    let first = std::env::var(SEQUENCER).ok().filter(|text| !text.is_empty());
    let first = first.map(|text| text.parse::<Sequencer>()).transpose();
    let first = first.map_err(|error| Failure::usage(format!("invalid {SEQUENCER}: {error}")))?;
    let is_named = name.is_some();
    let Some(name) = name.or_else(|| Some(first.as_ref()?.name().clone())) else { return Ok(Vec::new()) };
    let held = held();
    let innermost = held.first();
    let parts_are_inherited = innermost.is_some_and(agrees_with_parts);
    match first.as_ref().filter(|first| Some(*first) != innermost && *first.name() == name) {
        Some(explicit) if var_os(TOKEN).is_some() && !parts_are_inherited && !agrees_with_parts(explicit) => {
            return Err(Failure::usage(format!(
                "{SEQUENCER}={explicit} contradicts {NAME}, {TOKEN} or {REALM}; unset the wrong ones, or use --sequencer"
            )));
        }
        None if !parts_are_inherited => {
            // With a name, the parts may instead describe an inner lock on another one.
            let is_meant = |name: &LockName| is_unset_or(NAME, name.as_str());
            if !is_named || is_meant(&name) || innermost.is_some_and(|innermost| is_meant(innermost.name())) {
                return Ok(Vec::new());
            }
        }
        _ => {}
    }
    Ok(first.into_iter().chain(held).filter(|sequencer| *sequencer.name() == name).collect())
}

/// True if [`NAME`], [`TOKEN`] and [`REALM`], as far as they are set, describe this lease.
fn agrees_with_parts(sequencer: &Sequencer) -> bool {
    is_unset_or(NAME, sequencer.name().as_str())
        && is_unset_or(TOKEN, &sequencer.token().number().to_string())
        && is_unset_or(REALM, sequencer.token().realm().as_str())
}

fn is_unset_or(variable: &str, value: &str) -> bool {
    var_os(variable).is_none_or(|set| set.is_empty() || set == value)
}

/// The holders of this name that this process may run under, the innermost first.
pub(crate) fn holders(name: &LockName) -> Vec<Holder> {
    // A store without tokens has no sequencers, so only the innermost holder is known.
    let innermost = std::env::var(NAME).is_ok_and(|innermost| innermost == name.as_str());
    let innermost = innermost.then(|| std::env::var(HOLDER).ok()?.parse().ok()).flatten();
    let others = held().into_iter().filter(|sequencer| sequencer.name() == name).map(|sequencer| sequencer.holder());
    innermost.into_iter().chain(others).collect()
}
