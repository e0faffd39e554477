//! [`Report`]: the results of a run.

use std::fmt;
use std::time::Duration;

/// The results of a run, case by case.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub(crate) outcomes: Vec<Outcome>,
}

/// The result of one case.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The case, as `group::case`.
    pub case: &'static str,
    /// Its verdict.
    pub verdict: Verdict,
    /// Its duration.
    pub took: Duration,
    /// The missed precondition of each inconclusive attempt. A case fails after four of them.
    pub inconclusive: Vec<String>,
    /// The longest time for which the machine was overloaded during the last attempt.
    pub longest_stall: Duration,
}

impl Outcome {
    /// A line for each inconclusive attempt.
    pub(crate) fn inconclusive_lines(&self, name: &str) -> String {
        self.inconclusive.iter().map(|reason| format!("INCONCLUSIVE {name}: {reason}\n")).collect()
    }
}

/// The verdict of a case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The store passed the case.
    Passed,
    /// The store failed the case, for this reason.
    Failed(String),
    /// The case does not apply to the store's guarantees or its deployments, for this reason.
    Ignored(String),
}

impl Report {
    /// The outcome of every case that ran or was ignored.
    pub fn outcomes(&self) -> &[Outcome] {
        &self.outcomes
    }

    /// The names of the cases that failed.
    pub fn failed(&self) -> Vec<&'static str> {
        let failed = |outcome: &&Outcome| matches!(outcome.verdict, Verdict::Failed(_));
        self.outcomes.iter().filter(failed).map(|outcome| outcome.case).collect()
    }

    /// True if at least one case passed and none failed.
    pub fn is_clean(&self) -> bool {
        self.failed().is_empty() && self.outcomes.iter().any(|outcome| outcome.verdict == Verdict::Passed)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for outcome in &self.outcomes {
            f.write_str(&outcome.inconclusive_lines(outcome.case))?;
            match &outcome.verdict {
                Verdict::Passed => writeln!(f, "passed   {} ({:.1?})", outcome.case, outcome.took)?,
                Verdict::Failed(why) => writeln!(f, "FAILED   {} ({:.1?}): {why}", outcome.case, outcome.took)?,
                Verdict::Ignored(why) => writeln!(f, "ignored  {}: {why}", outcome.case)?,
            }
        }
        Ok(())
    }
}
