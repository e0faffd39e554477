//! [`ConditionalWrites`]: what a handle's tests of conditional writes have found.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use lock_core::kit::{Backoff, locked};
use lock_core::{Evidence, Fact};

use super::guarantees;
use crate::backend::Backend;
use crate::protocol::records::Records;

const MIN_RETEST_DELAY: Duration = Duration::from_secs(2);
/// A policy may refuse the test for good, and each refusal appears in the server's audit log.
const MAX_RETEST_DELAY: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(crate) struct ConditionalWrites(Arc<Mutex<Option<Fact>>>);

impl ConditionalWrites {
    pub(crate) fn new(fact: Option<Fact>) -> ConditionalWrites {
        ConditionalWrites(Arc::new(Mutex::new(fact)))
    }

    pub(crate) fn get(&self) -> Option<Fact> {
        locked(&self.0).clone()
    }

    /// Stores the result of a test, and returns the one to report. A failed test is never overridden, and a test that
    /// could not run does not override a passed one.
    pub(crate) fn note(&self, fact: Fact) -> Fact {
        let mut known = locked(&self.0);
        match &*known {
            Some(known) if known.evidence == Evidence::Refuted => return known.clone(),
            Some(known) if known.evidence == Evidence::Confirmed && fact.evidence == Evidence::Unknown => {}
            _ => *known = Some(fact.clone()),
        }
        fact
    }

    /// Repeats a test that was refused access, until it has a result or the store is dropped.
    pub(crate) async fn retest<B: Backend>(self, records: Weak<Records<B>>) {
        let mut backoff = Backoff::new(MIN_RETEST_DELAY, MAX_RETEST_DELAY);
        while self.get().is_some_and(|fact| fact.evidence == Evidence::Unknown) {
            tokio::time::sleep(backoff.next_delay()).await;
            let Some(records) = records.upgrade() else { return };
            // After an error the fact stays unknown, which promises nothing.
            if let Ok(fact) = guarantees::probe_at_connect(&records.client, &records.config).await {
                self.note(fact);
            }
        }
    }
}
