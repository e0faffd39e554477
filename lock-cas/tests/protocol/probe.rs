//! Servers whose conditional writes are broken, and handles that must not write.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_cas::{Backend, CasConfig, CasStore, Read, Stamp, Stored, Update};
use lock_conformance::steps::{codes, grant, name, warnings};
use lock_conformance::{Deployment, Factory, Failure, Suite, async_trait};
use lock_core::{Clock, ErrorKind, Fact, Fault, Faults, LockStore, Locks, Result, Severity, Space};

use crate::memory::{Memory, WriteFault};
use crate::protocol::{LONG, claim};

fn durable(memory: &Memory) -> CasConfig {
    let mut config = memory.config();
    config.facts.push(Fact::documented("durability", "it is durable").protects(Faults::of(&Fault::ALL)));
    config.response_timeout = LONG;
    config
}

fn not_atomic() -> Memory {
    let memory = Memory::new(true);
    memory.state().write_gap = Some(Duration::from_millis(20));
    memory
}

#[tokio::test]
async fn non_atomic_server_is_not_used_for_correctness() {
    for (memory, is_atomic) in [(Memory::new(true), true), (not_atomic(), false)] {
        let locks = Locks::new(CasStore::open(memory.clone(), durable(&memory), &Clock::system()).await.unwrap());
        let refusal = locks.for_correctness().err().map(|error| error.to_string());
        assert_eq!(refusal.is_some_and(|text| text.contains("not atomic")), !is_atomic);
        locks.lock("job").run(async |_| ()).await.unwrap();
    }
}

#[tokio::test]
async fn diagnosis_races_although_connecting_did_not() {
    let findings = warnings(&not_atomic().open().await.unwrap()).await;
    assert_eq!((codes(&findings), findings[0].severity), (vec!["conditional-writes"], Severity::Error));
}

#[tokio::test(start_paused = true)]
async fn diagnosis_finds_racy_creates() {
    let memory = not_atomic();
    memory.state().has_atomic_replacements = true;
    let findings = warnings(&memory.open().await.unwrap()).await;
    assert_eq!((codes(&findings), findings[0].severity), (vec!["conditional-writes"], Severity::Error));
    assert!(findings[0].text.contains("creates of one record"), "{findings:?}");
}

#[tokio::test(start_paused = true)]
async fn race_in_which_every_write_fails_is_no_pass() {
    let memory = Memory::new(true);
    // The first four writes test the conditions one by one.
    memory.state().planned_faults.extend([WriteFault::Spared; 4]);
    memory.state().planned_faults.extend([WriteFault::LostRequest; 16]);
    let error = CasStore::open(memory.clone(), durable(&memory), &Clock::system()).await.unwrap_err();
    assert!(error.is_retryable(), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn briefly_refused_probe_leaves_the_guarantees_intact() {
    let memory = Memory::new(true);
    memory.state().planned_faults.extend([WriteFault::Refused(ErrorKind::Denied); 2]);
    let store = CasStore::open(memory.clone(), durable(&memory), &Clock::system()).await.unwrap();
    Locks::new(store).for_correctness().unwrap();
}

fn refuse_next_probe(memory: &Memory) {
    memory.state().planned_faults.extend([WriteFault::Refused(ErrorKind::Denied); 3]);
}

#[tokio::test(start_paused = true)]
async fn refused_diagnosis_leaves_the_guarantees_intact() {
    let memory = Memory::new(true);
    let store = CasStore::open(memory.clone(), durable(&memory), &Clock::system()).await.unwrap();
    refuse_next_probe(&memory);
    assert!(codes(&warnings(&store).await).contains(&"conditional-writes"));
    Locks::new(store).for_correctness().unwrap();
}

#[tokio::test(start_paused = true)]
async fn probe_that_was_refused_at_connect_is_repeated() {
    let memory = Memory::new(true);
    refuse_next_probe(&memory);
    let locks = Locks::new(CasStore::open(memory.clone(), durable(&memory), &Clock::system()).await.unwrap());
    locks.for_correctness().unwrap_err();
    tokio::time::sleep(Duration::from_secs(10)).await;
    locks.for_correctness().unwrap();
}

#[tokio::test(start_paused = true)]
async fn lazy_handle_reports_a_refused_probe_as_a_refusal_of_access() {
    let memory = Memory::new(true);
    let store = CasStore::open_lazy(memory.clone(), durable(&memory), &Clock::system()).await.unwrap();
    refuse_next_probe(&memory);
    assert_eq!(store.request(&claim()).await.unwrap_err().kind(), ErrorKind::Denied);
    grant(&store, &claim()).await;
}

#[tokio::test(start_paused = true)]
async fn server_that_refuses_every_replacement_is_refused() {
    let memory = Memory::new(true);
    memory.state().refuses_replacements = true;
    let error = memory.open().await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidConfig && error.to_string().contains("current version"), "{error}");
}

#[tokio::test]
async fn simultaneous_probes_do_not_fail_each_other() {
    let (memory, clock) = (Memory::new(true), Clock::system());
    memory.state().latency = Duration::from_millis(1);
    let opening = (0..16).map(|_| CasStore::open(memory.clone(), durable(&memory), &clock));
    for store in futures_util::future::join_all(opening).await {
        Locks::new(store.unwrap()).for_correctness().unwrap();
    }
}

#[tokio::test]
async fn lazy_handle_writes_nothing_before_its_first_request() {
    let memory = Memory::new(true);
    let store = CasStore::open_lazy(memory.clone(), durable(&memory), &Clock::system()).await.unwrap();
    assert_eq!(store.inspect(&name("job"), Space::Locks).await.unwrap(), []);
    assert_eq!(store.list(Space::Locks, None, 10).await.unwrap(), []);
    assert_eq!(store.run_store().unwrap().read_runs(&name("job")).await.unwrap(), None);
    assert_eq!(codes(&warnings(&store).await), ["conditional-writes"]);
    assert_eq!(memory.state().writes, 0);
    let token = grant(&store, &claim()).await;
    assert_eq!(token.realm(), &memory.open().await.unwrap().realm());
    assert_eq!(warnings(&store).await, []);
}

#[tokio::test]
async fn lazy_handle_grants_nothing_on_a_non_atomic_server() {
    let memory = not_atomic();
    let store = CasStore::open_lazy(memory.clone(), durable(&memory), &Clock::system()).await.unwrap();
    for _ in 0..2 {
        assert_eq!(store.request(&claim()).await.unwrap_err().kind(), ErrorKind::TooWeak);
    }
}

/// It checks and writes in two blocking steps, so its calls overlap only if they come from different threads.
#[derive(Clone, Debug, Default)]
struct Blocking(Arc<Mutex<HashMap<String, String>>>);

#[async_trait]
impl Backend for Blocking {
    type Version = String;

    async fn read(&self, key: &str) -> Result<Read<String>> {
        let stored = self.0.lock().unwrap().get(key).map(|body| Stored::new(body.clone(), Some(body.clone())));
        Ok(Read { stored, stamp: Stamp::default() })
    }

    async fn write(&self, key: &str, before: Option<&String>, update: &Update) -> Result<Option<(String, Stamp)>> {
        if self.0.lock().unwrap().get(key) != before {
            return Ok(None);
        }
        std::thread::sleep(Duration::from_millis(1));
        self.0.lock().unwrap().insert(key.to_owned(), update.body.clone());
        Ok(Some((update.body.clone(), Stamp::default())))
    }

    async fn keys(&self) -> Result<Vec<String>> {
        Ok(self.0.lock().unwrap().keys().cloned().collect())
    }
}

#[async_trait]
impl Deployment for Blocking {
    async fn open(&self) -> Result<Arc<dyn LockStore>, Failure> {
        Ok(Arc::new(CasStore::open(self.clone(), CasConfig::new("blocking"), &Clock::system()).await?))
    }
}

#[async_trait]
impl Factory for Blocking {
    async fn deploy(&self) -> Result<Arc<dyn Deployment>, Failure> {
        Ok(Arc::new(Blocking::default()))
    }

    fn ttl(&self) -> Duration {
        Duration::from_secs(1)
    }
}

#[test]
fn conformance_suite_rejects_a_non_atomic_blocking_backend() {
    let report = Suite::new(Blocking::default()).only("diagnosis::of_a_healthy_store").run().unwrap();
    assert!(format!("{report:?}").contains("not atomic"), "{report:?}");
    assert_eq!(report.failed().len(), 1);
}
