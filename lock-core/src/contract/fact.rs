//! [`Fact`]: a property of a deployment on which a guarantee depends.

use super::finding::{Evidence, Finding};
use crate::types::{Faults, Guarantees, Shortfall};

/// A property of a deployment on which a guarantee depends, such as "every commit is synced".
///
/// A store probes its servers once and describes the result as facts. Its guarantees
/// ([`Guarantees::given`]), its findings ([`Fact::finding`]) and the reason for refusing a correctness lock
/// ([`LockStore::facts`](crate::LockStore::facts)) all derive from them, so they cannot disagree.
///
/// ```
/// # mod leasehold { pub use lock_core as store; }
/// use leasehold::store::{Fact, Fault, Guarantees, Severity};
///
/// let at_best = Guarantees::of_consensus(3);
/// let fact = Fact::unknown("fsync", "this user may not read the setting", "grant it, or declare durable=true")
///     .protects(Fault::PowerLoss);
/// assert!(!at_best.given([&fact]).shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
/// assert_eq!(fact.finding().severity, Severity::Warning);
///
/// let fact = fact.declared("durable=true", true);
/// assert_eq!(at_best.given([&fact]), at_best);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fact {
    /// The code of its [`Finding`].
    pub code: &'static str,
    /// The server that it is about, or `None` if there is only one.
    pub subject: Option<String>,
    /// What is known.
    pub evidence: Evidence,
    /// What was observed and what follows from it, in one line.
    pub reason: String,
    /// How to make the fact hold. Empty if it holds.
    pub remedy: String,
    /// The faults that lock records survive only if the fact holds.
    pub records: Faults,
    /// The faults that the order of tokens survives only if the fact holds.
    pub tokens: Faults,
    /// It is unknown only because its server did not respond.
    pub(crate) is_unanswered: bool,
}

impl Fact {
    fn new(evidence: Evidence, code: &'static str, reason: String, remedy: String) -> Fact {
        Fact {
            code,
            subject: None,
            evidence,
            reason,
            remedy,
            records: Faults::NONE,
            tokens: Faults::NONE,
            is_unanswered: false,
        }
    }

    /// Creates a fact that a probe showed to hold.
    pub fn confirmed(code: &'static str, reason: impl Into<String>) -> Fact {
        Fact::new(Evidence::Confirmed, code, reason.into(), String::new())
    }

    /// Creates a fact that cannot be probed, and that the vendor of this server documents.
    pub fn documented(code: &'static str, reason: impl Into<String>) -> Fact {
        Fact::new(Evidence::Documented, code, format!("documented by the vendor: {}", reason.into()), String::new())
    }

    /// Creates a fact that a probe showed not to hold.
    pub fn refuted(code: &'static str, reason: impl Into<String>, remedy: impl Into<String>) -> Fact {
        Fact::new(Evidence::Refuted, code, reason.into(), remedy.into())
    }

    /// Creates a fact whose probe failed, was denied or cannot see enough.
    pub fn unknown(code: &'static str, reason: impl Into<String>, remedy: impl Into<String>) -> Fact {
        Fact::new(Evidence::Unknown, code, reason.into(), remedy.into())
    }

    /// Adds faults that both records and tokens survive only if this fact holds.
    #[must_use]
    pub fn protects(mut self, faults: impl Into<Faults>) -> Fact {
        let faults = faults.into();
        self.tokens = self.tokens | faults;
        self.protects_records(faults)
    }

    /// Adds faults that records survive only if this fact holds, while tokens stay in order either way.
    #[must_use]
    pub fn protects_records(mut self, faults: impl Into<Faults>) -> Fact {
        self.records = self.records | faults.into();
        self
    }

    /// Sets the server that the fact is about. An existing subject is nested inside the new one.
    #[must_use]
    pub fn about(mut self, subject: impl Into<String>) -> Fact {
        self.subject = self.finding().about(subject).subject;
        self
    }

    /// Notes that the server did not respond. If that leaves the fact unknown, a connect that requires it fails with a
    /// temporary error. For the stores of this workspace. Not a stable API.
    #[doc(hidden)]
    #[must_use]
    pub fn unanswered(mut self) -> Fact {
        self.is_unanswered = self.evidence == Evidence::Unknown;
        self
    }

    /// Overrides the probe with the operator's declaration, such as `durable=true`, which says whether the
    /// fact `holds`. The reason still reports a probe that found the opposite.
    #[must_use]
    pub fn declared(mut self, declaration: &str, holds: bool) -> Fact {
        self.reason = match (self.evidence, holds) {
            (Evidence::Refuted, true) | (Evidence::Confirmed, false) => {
                format!("declared by {declaration}, which overrides the probe: {}", self.reason)
            }
            _ => format!("declared by {declaration}; the probe found: {}", self.reason),
        };
        if holds {
            self.evidence = Evidence::Declared;
            self.remedy = String::new();
        } else {
            self.evidence = Evidence::Refuted;
            self.remedy = format!("remove {declaration} if it no longer applies");
        }
        self
    }

    /// Applies the URL parameter `durable`, if it is set. `durable=true` declares that an acknowledged write
    /// survives a crash and a power loss, on a service whose storage cannot be probed.
    #[must_use]
    pub fn declared_durable(self, durable: Option<bool>) -> Fact {
        match durable {
            Some(durable) => self.declared(&format!("durable={durable}"), durable),
            None => self,
        }
    }

    /// Returns true if the fact is confirmed, declared or documented.
    pub fn holds(&self) -> bool {
        matches!(self.evidence, Evidence::Confirmed | Evidence::Declared | Evidence::Documented)
    }

    /// Returns the finding for a diagnosis: a warning with the remedy, unless the fact holds.
    pub fn finding(&self) -> Finding {
        let mut finding = match self.evidence {
            Evidence::Confirmed | Evidence::Declared | Evidence::Documented => Finding::info(self.code, &self.reason),
            Evidence::Refuted => Finding::warning(self.code, format!("{}; {}", self.reason, self.remedy)),
            Evidence::Unknown => Finding::warning(self.code, format!("unknown: {}; {}", self.reason, self.remedy)),
        };
        finding.subject = self.subject.clone();
        finding.evidence = Some(self.evidence);
        finding
    }

    /// Returns true if this fact does not hold and causes the shortfall.
    pub(crate) fn explains(&self, shortfall: &Shortfall) -> bool {
        let overlap = |needed: Faults, lost: Faults| needed - lost != needed;
        !self.holds()
            && match *shortfall {
                Shortfall::Records(needed) => overlap(needed, self.records),
                Shortfall::Tokens(needed) => overlap(needed, self.tokens),
                _ => false,
            }
    }
}

impl Guarantees {
    /// Returns these best-case guarantees without those that depend on a fact that does not hold.
    #[must_use]
    pub fn given<'a>(mut self, facts: impl IntoIterator<Item = &'a Fact>) -> Guarantees {
        for fact in facts.into_iter().filter(|fact| !fact.holds()) {
            self.records_survive = self.records_survive - fact.records;
            self.tokens_survive = self.tokens_survive.map(|tokens| tokens - fact.tokens);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::Severity;
    use crate::types::Fault;

    #[test]
    fn unknown_fact_counts_as_refuted() {
        let best = Guarantees::of_consensus(3);
        let given = |fact: Fact| best.given([&fact.protects(Fault::FailOver)]);
        assert_eq!(given(Fact::confirmed("standby", "none")), best);
        let refuted = given(Fact::refuted("standby", "one lags", "wait for it"));
        assert_eq!(given(Fact::unknown("standby", "denied", "grant it")), refuted);
        let fail_over = Faults::from(Fault::FailOver);
        assert_eq!(refuted.shortfalls(&best), [Shortfall::Records(fail_over), Shortfall::Tokens(fail_over)]);
    }

    #[test]
    fn fact_about_records_does_not_affect_tokens() {
        let fact = Fact::refuted("eviction", "keys are evicted", "turn it off").protects_records(Faults::ALL);
        let left = Guarantees::of_consensus(1).given([&fact]);
        assert!(left.records_survive.is_empty() && left.shortfalls(&Guarantees::FOR_CORRECTNESS).is_empty());
        assert!(!fact.explains(&Shortfall::Tokens(Fault::Crash.into())));
    }

    #[test]
    fn declaration_overrides_the_probe_and_is_reported() {
        let declared = Fact::refuted("fsync", "fsync is off", "turn it on").declared_durable(Some(true)).finding();
        assert_eq!((declared.severity, declared.evidence), (Severity::Info, Some(Evidence::Declared)));
        assert_eq!(declared.text, "declared by durable=true, which overrides the probe: fsync is off");
        assert!(!Fact::confirmed("fsync", "fsync is on").declared_durable(Some(false)).holds());
    }
}
