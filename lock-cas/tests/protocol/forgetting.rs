//! What a handle remembers about the names that it has used. Time is simulated.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_cas::{Backend, CasStore, Read, Rival, Stamp, Stored, Update};
use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Clock, LockStore, Result, async_trait};
use tokio::time::sleep;

use crate::memory::Memory;
use crate::protocol::{LONG, claim, refusal};

const NAMES: usize = 1_000;
/// A handle keeps this many names even if it does not need them.
const SPARE_NAMES: usize = 256;
const TTL: Duration = Duration::from_secs(30);
const DAY: Duration = Duration::from_secs(24 * 3600);
/// Longer than the uncertainty of the server's clock, and than a handle takes to notice that it does not need a name.
const A_MOMENT: Duration = Duration::from_secs(5);

/// Counts the versions that are in use. A handle keeps one for each name that it remembers.
#[derive(Debug)]
struct Counting {
    memory: Memory,
    versions: Arc<()>,
}

#[derive(Clone)]
struct Counted {
    number: u64,
    _counter: Arc<()>,
}

impl Counting {
    fn counted(&self, number: u64) -> Counted {
        Counted { number, _counter: self.versions.clone() }
    }
}

#[async_trait]
impl Backend for Counting {
    type Version = Counted;

    async fn read(&self, key: &str) -> Result<Read<Counted>> {
        let Read { stored, stamp } = self.memory.read(key).await?;
        Ok(Read { stored: stored.map(|stored| Stored::new(self.counted(stored.version), stored.body)), stamp })
    }

    async fn write(&self, key: &str, before: Option<&Counted>, update: &Update) -> Result<Option<(Counted, Stamp)>> {
        let written = self.memory.write(key, before.map(|before| &before.number), update).await?;
        Ok(written.map(|(number, stamp)| (self.counted(number), stamp)))
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.memory.keys().await
    }
}

async fn open_counting(memory: &Memory) -> CasStore<Counting> {
    let backend = Counting { memory: memory.clone(), versions: Arc::default() };
    CasStore::open(backend, memory.config(), &Clock::system()).await.unwrap()
}

#[track_caller]
fn assert_forgotten(store: &CasStore<Counting>) {
    let remembered = Arc::strong_count(&store.backend().versions) - 1;
    assert!(remembered <= SPARE_NAMES, "{remembered} of {NAMES} names are remembered");
}

fn orders() -> impl Iterator<Item = Claim> {
    (0..NAMES).map(|number| Claim::new(name(&format!("order-{number}")), TTL))
}

/// Uses so many names that the handle forgets those that it does not need.
async fn use_other_names(store: &dyn LockStore) {
    for number in 0..4 * NAMES {
        let claim = Claim::new(name(&format!("other-{number}")), TTL);
        grant(store, &claim).await;
        store.release(&claim, Duration::ZERO).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn released_names_are_forgotten_without_further_calls() {
    for minimum_hold in [Duration::ZERO, Duration::from_millis(500), DAY] {
        let store = open_counting(&Memory::new(true)).await;
        let claims: Vec<_> = orders().collect();
        for claim in &claims {
            grant(&store, claim).await;
        }
        for claim in claims {
            store.release(&claim, minimum_hold).await.unwrap();
        }
        sleep(A_MOMENT).await;
        assert_forgotten(&store);
    }
}

#[tokio::test(start_paused = true)]
async fn names_that_were_left_to_expire_or_refused_are_forgotten_after_their_ttl() {
    let memory = Memory::new(true);
    let holder = open_counting(&memory).await;
    let refused = open_counting(&memory).await;
    for (first, second) in orders().zip(orders()) {
        grant(&holder, &first).await;
        refusal(&refused, &second).await;
    }
    sleep(TTL + A_MOMENT).await;
    assert_forgotten(&holder);
    assert_forgotten(&refused);
}

#[tokio::test(start_paused = true)]
async fn each_of_many_names_is_granted_again_as_soon_as_its_term_has_ended() {
    for is_released in [true, false] {
        let memory = Memory::new(true);
        let mut config = memory.config();
        config.clock_skew = Duration::from_secs(10);
        let store = CasStore::open(memory.clone(), config, &Clock::system()).await.unwrap();
        for claim in orders() {
            grant(&store, &claim).await;
            if is_released {
                store.release(&claim, TTL).await.unwrap();
            }
        }
        // The server's clock does not prove the end yet.
        sleep(TTL + A_MOMENT).await;
        for claim in orders() {
            grant(&store, &claim).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn holder_of_many_names_still_releases_them_without_a_read() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let claims: Vec<_> = orders().collect();
    for claim in &claims {
        grant(&store, claim).await;
    }
    sleep(TTL / 2).await;
    use_other_names(&store).await;

    let before = memory.state().reads;
    for claim in &claims {
        store.release(claim, Duration::ZERO).await.unwrap();
    }
    assert_eq!(memory.state().reads, before);
}

#[tokio::test(start_paused = true)]
async fn observation_outlasts_the_ttl_without_a_server_clock() {
    let memory = Memory::new(false);
    grant(&memory.open().await.unwrap(), &Claim::new(name("job"), TTL)).await;
    let store = memory.open().await.unwrap();
    refusal(&store, &claim()).await;
    sleep(TTL * 10).await;
    use_other_names(&store).await;
    grant(&store, &claim()).await;
}

#[tokio::test(start_paused = true)]
async fn observation_of_another_clients_lease_outlasts_its_ttl() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let first = claim();
    grant(&store, &first).await;
    store.release(&first, Duration::ZERO).await.unwrap();
    let ends = Some(SystemTime::now() + LONG * 2);
    memory.state().rival = Some(("job".to_owned(), Rival { name: "other".to_owned(), beat: 1, ttl: TTL, ends }));
    refusal(&store, &claim()).await;
    sleep(TTL * 10).await;
    use_other_names(&store).await;
    grant(&store, &claim()).await;
}
