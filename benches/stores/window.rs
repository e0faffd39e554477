//! A fleet's figures, computed from the times at which its members asked for the lock and got it.

use std::ops::Range;

use crate::contender::Reason;
use crate::turns::Turn;

/// One member's waits, each from its request to its grant, in seconds on the wall clock.
pub(crate) type Waits = Vec<Range<f64>>;

/// The times of the grants within `window`, in order.
pub(crate) fn grants(members: &[Waits], window: &Range<f64>) -> Vec<f64> {
    let mut grants: Vec<_> =
        members.iter().flatten().map(|wait| wait.end).filter(|time| window.contains(time)).collect();
    grants.sort_by(f64::total_cmp);
    grants
}

/// The figures for the part of `window` in which all members were running. Each ran for `duration` seconds from its
/// first request, and held the lock for `work` seconds at a time.
pub(crate) fn figures(members: &[Waits], mut window: Range<f64>, duration: f64, work: f64) -> Result<Turn, Reason> {
    for waits in members {
        let began = waits.first().ok_or("a process never asked for the lock")?.start;
        window = window.start.max(began)..window.end.min(began + duration - work);
    }
    let grants = grants(members, &window);
    if grants.is_empty() {
        return Err("the lock was not granted while all processes were running".into());
    }
    if grants.windows(2).any(|pair| pair[1] - pair[0] < work / 2.0) {
        return Err("two processes held the lock at once".into());
    }
    // A wait counts with the grants that passed it inside the window, so one that is still open at the end counts too.
    let before = |time: f64| grants.partition_point(|grant| *grant < time);
    let longest = members.iter().flatten().map(|wait| before(wait.end).saturating_sub(before(wait.start))).max();
    let size = members.len() as f64;
    Ok(Turn::from([
        ("rate", grants.len() as f64 / (window.end - window.start)),
        ("seconds", window.end - window.start),
        ("rounds", grants.len() as f64 / size),
        ("longest", longest.unwrap_or(0) as f64 / size),
    ]))
}
