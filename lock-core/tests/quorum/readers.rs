//! Readers, writers and lingering names over a quorum.

use std::time::Duration;

use lock_conformance::faults::{Call, Disturbance};
use lock_core::*;
use tokio::time::{sleep, timeout};

use crate::fixture::seeded;
use crate::quorum::{ALL, Fixture, SECOND, granted, job};

#[tokio::test(start_paused = true)]
async fn readers_exclude_a_writer_with_a_minority_down() {
    let fixture = Fixture::of(3).await;
    let offers = fixture.quorum.guarantees().offers;
    assert_eq!(offers, Offers::of(&[Offer::Read, Offer::Linger]));
    fixture.always([1], ALL, Disturbance::Fail);
    let (here, there) = (fixture.locks(), Locks::builder_of(fixture.other().await).ttl(10 * SECOND).build());
    let one = here.rw_lock("job").read().await.unwrap();
    let other = there.rw_lock("job").read().await.unwrap();
    assert_eq!(here.inspect("job").await.unwrap().len(), 2);
    assert!(there.rw_lock("job").try_write().await.unwrap().is_none());
    one.release().await.unwrap();
    assert!(there.rw_lock("job").try_write().await.unwrap().is_none());
    let before = other.token_if_any().unwrap().number();
    other.release().await.unwrap();
    let writer = timeout(60 * SECOND, here.rw_lock("job").write()).await.expect("it is free").unwrap();
    assert!(writer.token_if_any().unwrap().number() > before);
    assert!(there.rw_lock("job").try_read().await.unwrap().is_none());
}

#[test]
fn overlapping_readers_do_not_starve_a_writer() {
    seeded(async {
        let stores: Vec<_> = (0..3).map(|_| MemoryStore::new().without_queue()).collect();
        let open = || async {
            let members =
                stores.iter().map(|store| std::sync::Arc::new(store.clone()) as std::sync::Arc<dyn LockStore>);
            Locks::new(Quorum::open(members).await.unwrap())
        };
        let (here, there) = (open().await, open().await);
        let readers: Vec<_> = (0..4)
            .map(|number| {
                let accounts = there.rw_lock("accounts").ttl(5 * SECOND);
                tokio::spawn(async move {
                    sleep(SECOND / 4 * number).await;
                    loop {
                        let reader = accounts.read().await.unwrap();
                        sleep(SECOND).await;
                        reader.release().await.unwrap();
                    }
                })
            })
            .collect();
        sleep(3 * SECOND).await;
        let writing = here.rw_lock("accounts").ttl(5 * SECOND).write();
        let writer = timeout(10 * SECOND, writing).await.expect("the waiter acquires the lock").unwrap();
        writer.release().await.unwrap();
        readers.iter().for_each(|reader| reader.abort());
    });
}

#[tokio::test(start_paused = true)]
async fn writer_backs_off_despite_a_minority_grant() {
    let fixture = Fixture::of(3).await;
    let reader = Claim::new(job(), 10 * SECOND).with_share(Share::Read);
    for store in &fixture.memory[..2] {
        granted(store, &reader).await;
    }
    // Otherwise no time would pass.
    fixture.always(0..3, &[Call::Request], Disturbance::Delay(Duration::from_millis(1)));
    let refusal = fixture.locks().rw_lock("job").wait(2 * SECOND).write().await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::Contended);
    let asked = fixture.faulty[2].calls(Call::Request);
    // The shortest pause is 10 ms.
    assert!((20..=200).contains(&asked), "{asked} requests in 2 s");
}

#[tokio::test(start_paused = true)]
async fn minimum_hold_blocks_the_name_until_it_ends() {
    let fixture = Fixture::of(3).await;
    let (here, there) = (fixture.locks(), Locks::new(MemoryStore::new()));
    assert!(there.guarantees().offers.contains(Offer::Linger.into()));
    here.lock("job").hold_at_least(30 * SECOND).acquire().await.unwrap().release().await.unwrap();
    sleep(29 * SECOND).await;
    let shown = here.inspect("job").await.unwrap();
    assert!(shown[0].vacant, "{shown:?}");
    assert!(here.lock("job").try_acquire().await.unwrap().is_none());
    sleep(SECOND).await;
    assert!(here.lock("job").try_acquire().await.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn permits_are_refused_before_any_request() {
    let fixture = Fixture::of(3).await;
    let refusal = fixture.locks().semaphore("job", 2).acquire().await.unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::TooWeak);
    assert!(refusal.to_string().contains("permits"), "{refusal}");
}
