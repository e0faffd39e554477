//! A fleet's figures, computed from the times at which its members asked for the lock and got it.

use std::ops::Range;

use crate::contender::Reason;
use crate::turns::Turn;

/// One member's waits, each from its request to its grant, in seconds on the wall clock.
pub(crate) type Waits = Vec<Range<f64>>;

/// The grants within `window` as (time, member), in order.
pub(crate) fn grants(members: &[Waits], window: &Range<f64>) -> Vec<(f64, usize)> {
    let all = members.iter().enumerate().flat_map(|(member, waits)| waits.iter().map(move |wait| (wait.end, member)));
    let mut grants: Vec<_> = all.filter(|(time, _)| window.contains(time)).collect();
    grants.sort_by(|one, other| one.0.total_cmp(&other.0));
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
    if grants.windows(2).any(|pair| pair[1].0 - pair[0].0 < work / 2.0) {
        return Err("two processes held the lock at once".into());
    }
    let size = members.len();
    let rate = grants.len() as f64 / (window.end - window.start);

    // A wait counts with its part inside the window, so one that is still open at the end counts too.
    let inside = members.iter().flatten().map(|wait| wait.end.min(window.end) - wait.start.max(window.start));
    let mut waits: Vec<_> = inside.filter(|seconds| *seconds >= 0.0).collect();
    waits.sort_by(f64::total_cmp);
    let in_rounds = |quantile: f64| waits[(waits.len() as f64 * quantile).ceil() as usize - 1] * rate / size as f64;

    // Shares are taken over whole rounds, so that strict rotation scores exactly 1.
    let whole = if grants.len() < size { &grants[..] } else { &grants[..grants.len() / size * size] };
    let mut shares = vec![0.0; size];
    whole.iter().for_each(|(_, member)| shares[*member] += size as f64 / whole.len() as f64);

    Ok(Turn::from([
        ("rate", rate),
        ("rounds", grants.len() as f64 / size as f64),
        ("p99", in_rounds(0.99)),
        ("longest", in_rounds(1.0)),
        ("least_share", shares.iter().copied().fold(f64::MAX, f64::min)),
        ("greatest_share", shares.iter().copied().fold(0.0, f64::max)),
    ]))
}
