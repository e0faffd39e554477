//! The time limits of a diagnosis: alone, in a move and in a quorum.

use std::sync::Arc;
use std::time::Duration;

use lock_cas::{Backend, CasStore, Read, Stamp, Update};
use lock_core::internal::moving_store;
use lock_core::testing::{Call, Disturbance, Faulty};
use lock_core::{Clock, ErrorKind, Finding, LockStore, Locks, MemoryStore, Quorum, Result, Severity, async_trait};
use tokio::time::Instant;

use crate::memory::Memory;
use crate::protocol::{LONG, open_at};

/// A backend with only the required methods.
#[derive(Debug)]
struct Minimal(Memory);

#[async_trait]
impl Backend for Minimal {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        self.0.read(key).await
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        self.0.write(key, before, update).await
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.0.keys().await
    }
}

async fn distant(memory: &Memory) -> Arc<dyn LockStore> {
    Arc::new(open_at(memory, Duration::from_millis(450), false).await)
}

/// A store whose diagnosis has no timeout, and never ends.
fn hanging() -> Arc<dyn LockStore> {
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    store.always(Call::Diagnose, Disturbance::Hang);
    store
}

async fn diagnose(store: Arc<dyn LockStore>) -> Result<Vec<Finding>> {
    Locks::builder_of(store).build().diagnose().await
}

fn severities(findings: &[Finding], code: &str) -> Vec<Severity> {
    findings.iter().filter(|finding| finding.code == code).map(|finding| finding.severity).collect()
}

#[tokio::test(start_paused = true)]
async fn diagnosis_of_a_distant_server_may_outlast_the_call_timeout() {
    let store = distant(&Memory::new(true)).await;
    let started = Instant::now();
    let findings = diagnose(store).await.unwrap();
    assert_eq!(severities(&findings, "conditional-writes"), [Severity::Info]);
    assert!(started.elapsed() > Locks::DEFAULT_CALL_TIMEOUT, "{:?}", started.elapsed());
}

#[tokio::test(start_paused = true)]
async fn backend_keeps_the_call_timeout_by_default() {
    let memory = Memory::new(true);
    let store = CasStore::open(Minimal(memory.clone()), memory.config(), &Clock::system()).await.unwrap();
    memory.state().latency = Duration::from_millis(900);
    let started = Instant::now();
    assert_eq!(diagnose(Arc::new(store)).await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(started.elapsed(), Locks::DEFAULT_CALL_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn diagnosis_without_any_answer_fails_after_one_timeout() {
    let memory = Memory::new(true);
    let silent = distant(&memory).await;
    memory.state().latency = LONG;
    for store in [silent.clone(), hanging(), moving_store(hanging(), silent)] {
        let started = Instant::now();
        assert_eq!(diagnose(store).await.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(started.elapsed(), Locks::DEFAULT_CALL_TIMEOUT);
    }
}

#[tokio::test(start_paused = true)]
async fn move_diagnoses_a_distant_store_beside_a_silent_one() {
    let findings = diagnose(moving_store(hanging(), distant(&Memory::new(true)).await)).await.unwrap();
    assert_eq!(severities(&findings, "connection"), [Severity::Error]);
    assert_eq!(severities(&findings, "conditional-writes"), [Severity::Info]);
}

#[tokio::test(start_paused = true)]
async fn quorum_diagnoses_a_distant_member_beside_silent_ones() {
    let silent = Memory::new(true);
    let members = [distant(&Memory::new(true)).await, distant(&silent).await, hanging()];
    let quorum = Quorum::open(members).await.unwrap();
    silent.state().latency = LONG;
    let findings = diagnose(Arc::new(quorum)).await.unwrap();
    assert_eq!(severities(&findings, "conditional-writes"), [Severity::Info]);
    assert_eq!(severities(&findings, "vote")[1..], [Severity::Warning; 2]);
}
