//! The cases: one file per group.

mod cancellation;
mod conversion;
mod diagnosis;
mod exclusion;
mod expiry;
mod guarantees;
mod inspection;
mod keeping;
mod linger;
mod listing;
mod loss;
mod marks;
mod names;
mod passing;
mod permits;
mod publish;
mod queue;
mod raising;
mod release;
mod renewal;
mod runs;
mod sample_names;
mod share_tokens;
mod shares;
mod tokens;
mod unknown;
mod waiters;
mod waiting;
mod withdrawal;

use crate::case::Case;

/// All cases; the groups that take no time come first.
pub(crate) fn all() -> impl Iterator<Item = &'static Case> {
    let groups = [
        guarantees::CASES,
        release::CASES,
        inspection::CASES,
        diagnosis::CASES,
        tokens::CASES,
        raising::CASES,
        keeping::CASES,
        names::CASES,
        listing::CASES,
        exclusion::CASES,
        shares::CASES,
        permits::CASES,
        share_tokens::CASES,
        conversion::CASES,
        marks::CASES,
        linger::CASES,
        publish::CASES,
        runs::CASES,
        renewal::CASES,
        expiry::CASES,
        waiting::CASES,
        queue::CASES,
        waiters::CASES,
        passing::CASES,
        withdrawal::CASES,
        unknown::CASES,
        cancellation::CASES,
        loss::CASES,
    ];
    groups.into_iter().flatten()
}
