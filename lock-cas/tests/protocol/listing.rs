//! The cost of a listing, and the timeouts of its pages.

use std::sync::Mutex;
use std::time::Duration;

use lock_cas::{Backend, CasConfig, CasStore, Page, Read, Stamp, Update};
use lock_conformance::steps::{grant, name};
use lock_core::kit::locked;
use lock_core::{Claim, Clock, ErrorKind, LockStore, Result, async_trait};
use tokio::time::Instant;

use crate::memory::Memory;
use crate::protocol::LONG;

#[tokio::test(start_paused = true)]
async fn listing_reads_each_record_at_most_once() {
    let memory = Memory::new(true);
    let store = memory.open().await.unwrap();
    let short = Duration::from_secs(5);
    for (text, ttl) in [("held", LONG), ("held/1", LONG), ("expired", short), ("expired/1", short)] {
        grant(&store, &Claim::new(name(text), ttl)).await;
    }
    tokio::time::sleep(2 * short).await;
    for (lists_bodies, reads) in [(false, 4), (true, 0)] {
        let observer = memory.open().await.unwrap();
        memory.state().lists_bodies = lists_bodies;
        memory.state().reads = 0;
        let listing = observer.list_all(LONG).await.unwrap();
        let held: Vec<_> = listing.locks.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(held, ["held", "held/1"]);
        assert_eq!(memory.state().reads, reads);
    }
}

const NAMES: usize = 30;
const PAGE_TIME: Duration = Duration::from_millis(500);
const FAULTY_PAGE: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq)]
enum PageFault {
    None,
    LostOnce,
    Silent,
    Repeated,
}

/// Lists a snapshot with one record on each page.
#[derive(Debug)]
struct Paged {
    memory: Memory,
    fault: PageFault,
    requested: Mutex<Vec<usize>>,
}

#[async_trait]
impl Backend for Paged {
    type Version = u64;

    async fn read(&self, key: &str) -> Result<Read<u64>> {
        self.memory.read(key).await
    }

    async fn write(&self, key: &str, before: Option<&u64>, update: &Update) -> Result<Option<(u64, Stamp)>> {
        self.memory.write(key, before, update).await
    }

    async fn keys(&self) -> Result<Vec<String>> {
        self.memory.keys().await
    }

    async fn list_page(&self, cursor: Option<String>) -> Result<Page<u64>> {
        let page = cursor.as_ref().map_or(0, |cursor| cursor.parse().unwrap());
        let is_resent = locked(&self.requested).contains(&page);
        locked(&self.requested).push(page);
        tokio::time::sleep(PAGE_TIME).await;
        if page == FAULTY_PAGE {
            match self.fault {
                PageFault::None => {}
                PageFault::LostOnce if is_resent => {}
                PageFault::LostOnce | PageFault::Silent => return std::future::pending().await,
                PageFault::Repeated => return Ok(Page::of_keys(Vec::new(), cursor)),
            }
        }
        let key = format!("order-{page}");
        let read = self.read(&key).await?;
        let snapshot_date = read.stamp.date;
        let next = (page + 1 < NAMES).then(|| (page + 1).to_string());
        Ok(Page { snapshot_date, ..Page::of_records(vec![(key, read)], next) })
    }
}

/// Returns a new handle of a store whose names are all held.
async fn paged_store(ttl: Duration, fault: PageFault) -> CasStore<Paged> {
    let memory = Memory::new(true);
    let holder = memory.open().await.unwrap();
    for number in 0..NAMES {
        grant(&holder, &Claim::new(name(&format!("order-{number}")), ttl)).await;
    }
    let backend = Paged { memory, fault, requested: Mutex::default() };
    CasStore::open(backend, CasConfig::new("test"), &Clock::system()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn long_listing_resends_only_its_lost_page() {
    let store = paged_store(LONG, PageFault::LostOnce).await;
    assert_eq!(store.list_all(LONG).await.unwrap().locks.len(), NAMES);
    let expected: Vec<_> = (0..=FAULTY_PAGE).chain(FAULTY_PAGE..NAMES).collect();
    assert_eq!(*locked(&store.backend().requested), expected);
}

#[tokio::test(start_paused = true)]
async fn silent_page_fails_the_listing_after_one_timeout() {
    let store = paged_store(LONG, PageFault::Silent).await;
    let started = Instant::now();
    assert_eq!(store.list_all(LONG).await.unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(started.elapsed(), PAGE_TIME * FAULTY_PAGE as u32 + CasConfig::new("test").response_timeout);
}

#[tokio::test(start_paused = true)]
async fn listing_that_does_not_advance_fails() {
    let store = paged_store(LONG, PageFault::Repeated).await;
    assert_eq!(store.list_all(LONG).await.unwrap_err().kind(), ErrorKind::Protocol);
}

#[tokio::test(start_paused = true)]
async fn snapshot_shows_the_leases_that_were_live_at_its_first_page() {
    let store = paged_store(4 * PAGE_TIME, PageFault::None).await;
    assert_eq!(store.list_all(LONG).await.unwrap().locks.len(), NAMES);
}
