//! [`Verdict`]: the outcome of a run.

use std::fmt;

use leasehold::guarantees::{Fault as Survivable, Guarantees};

use crate::fault::FaultKind;
use crate::figures::Figures;

/// The outcome of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No violation was found.
    Kept,
    /// A violation was found, such as conflicting leases or a decreasing token.
    Broken,
    /// There were too few leases or faults for a conclusion.
    Void,
}

/// The minimum number of leases for a conclusive run.
const MIN_LEASES: usize = 50;

impl Verdict {
    pub(crate) fn of(figures: &Figures, violation: Option<&String>) -> Verdict {
        match () {
            () if violation.is_some() || figures.double_holds + figures.fence_failures > 0 => Verdict::Broken,
            () if figures.leases < MIN_LEASES || figures.faults() == 0 => Verdict::Void,
            () => Verdict::Kept,
        }
    }

    /// Explains the verdict in a few sentences.
    pub(crate) fn conclusion(self, figures: &Figures, guarantees: &Guarantees, known_bug: Option<&str>) -> String {
        let mut text = match self {
            Verdict::Void => {
                return "The run had too few leases or faults to draw a conclusion. Increase --for, or check why \
                     the workers cannot acquire locks."
                    .to_owned();
            }
            Verdict::Kept => format!(
                "No conflicting leases overlapped in {} leases and {} faults. This is not a proof: with 95% \
                 confidence, the rate is below 1 in {} leases.",
                figures.leases,
                figures.faults(),
                figures.leases / 3
            ),
            Verdict::Broken if figures.double_holds == 0 => {
                "No leases overlapped, but tokens or renewals were out of order under these faults.".to_owned()
            }
            Verdict::Broken => "The store granted conflicting leases under these faults.".to_owned(),
        };
        if self == Verdict::Broken {
            let happened = |what| figures.faults.contains_key(&("servers", what));
            let is_exempt =
                |what, fault: Survivable| happened(what) && !guarantees.records_survive.contains(fault.into());
            text += match () {
                () if is_exempt(FaultKind::FailOver, Survivable::FailOver) => {
                    " This is within its guarantees: a failover loses the writes that the replica had not received. \
                     Use this store for efficiency locks only."
                }
                () if is_exempt(FaultKind::ClockSet, Survivable::ClockStep) => {
                    " This is within its guarantees: leases expire by the server's wall clock, so they end early \
                     when it jumps forward."
                }
                () if known_bug.is_some() => "",
                () => " This violates its guarantees, and indicates a bug in the store or in leasehold.",
            };
            if let Some(bug) = known_bug {
                text += &format!(" The server has a known bug that may be the cause: {bug}.");
            }
        }
        text + match (figures.lost_updates, figures.fence_failures) {
            (0, 0) => " No updates were lost, with or without the fence.",
            (_, 0) => {
                " With any lock, a holder that is paused beyond its lease can write late. The fence rejected these \
                 writes; without it, updates were lost."
            }
            _ => " The fence could not prevent lost updates, because the store issued duplicate tokens.",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Kept => "no lock violations found",
            Verdict::Broken => "locks were held twice",
            Verdict::Void => "inconclusive run",
        })
    }
}
