//! A client that loses every race for a semaphore's document is served by the clients that win them.

use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use lock_consul::ConsulStore;
use lock_core::{Attempt, Claim, Contention, LockName, LockStore as _, ReleaseOutcome, Result, Space};
use lock_testkit::{bounded, eventually};
use tokio::task::JoinHandle;

use crate::fairness::{entries, is_granted};
use crate::fixture::{keys, secs, shared_server, store, unique_name};
use crate::permit_batches::{permit_claim, writes_document};
use crate::relay::{Relay, Request, response};

/// Two handles of one semaphore. Every write of the document by `far` fails, as if `near` had changed it first.
struct Rivals {
    name: LockName,
    near: ConsulStore,
    far: Arc<ConsulStore>,
}

impl Rivals {
    async fn connect() -> Rivals {
        Rivals::connect_with(|_| ()).await
    }

    /// `before` sees each request by `far` before the server does.
    async fn connect_with(before: impl Fn(&Request) + Send + Sync + 'static) -> Rivals {
        let relay = Relay::to(shared_server().server(0), move |request| {
            before(&request);
            if writes_document(&request) {
                return response(409, r#"{"Errors":[{"OpIndex":1,"What":"index is stale"}]}"#);
            }
            request.forward()
        });
        let near = store(shared_server().endpoints()).await;
        let far = Arc::new(store(vec![relay.endpoint]).await);
        Rivals { name: unique_name(Contention::LONG_ENTRY_MARKER), near, far }
    }

    /// Starts a request by `far`, which is repeated as the engine would. Returns once it has made its offer.
    async fn offer(&self, claim: &Claim) -> JoinHandle<Attempt> {
        let far = self.far.clone();
        let claim = claim.clone();
        let request = tokio::spawn(async move { lock_testkit::fixture::retry(|| far.request(&claim)).await });
        self.until_offered().await;
        request
    }

    async fn until_offered(&self) {
        eventually("an offer", async || entries(&self.name).iter().any(|key| key.contains("/offer/"))).await;
    }

    async fn hold_near(&self, permits: u32) -> Claim {
        let claim = permit_claim(&self.name, permits);
        assert!(is_granted(&self.near, &claim).await, "a try failed although a permit was free");
        claim
    }

    /// Gives `far` one of two permits, through an offer.
    async fn hold_far(&self) -> Claim {
        let holder = self.hold_near(2).await;
        let distant = permit_claim(&self.name, 2);
        let request = self.offer(&distant).await;
        self.near.release(&holder, Duration::ZERO).await.unwrap();
        token(bounded("the distant grant", request).await.unwrap());
        distant
    }

    async fn holders(&self) -> usize {
        self.near.inspect(&self.name, Space::Permits).await.unwrap().len()
    }
}

fn token(attempt: Attempt) -> u64 {
    let Attempt::Granted(lease) = attempt else { panic!("{attempt:?}") };
    lease.token.unwrap().number()
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_is_served_by_another_clients_request_or_release() -> Result<()> {
    for is_served_by_release in [false, true] {
        let rivals = Rivals::connect().await;
        let first = permit_claim(&rivals.name, 3);
        let earlier = token(rivals.near.request(&first).await?);
        let distant = permit_claim(&rivals.name, 3);
        let request = rivals.offer(&distant).await;
        if is_served_by_release {
            rivals.near.release(&first, Duration::ZERO).await?;
        } else {
            rivals.hold_near(3).await;
        }
        let served = token(bounded("the distant grant", request).await.unwrap());
        assert!(served > earlier);
        assert_eq!(rivals.holders().await, if is_served_by_release { 1 } else { 3 });
        assert_eq!(entries(&rivals.name), [""; 0]);
        assert_eq!(rivals.far.release(&distant, Duration::ZERO).await?, ReleaseOutcome::Held);
        assert!(token(rivals.near.request(&permit_claim(&rivals.name, 4)).await?) > served);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_neither_exceeds_the_limit_nor_refuses_a_try() {
    let rivals = Rivals::connect().await;
    let request = rivals.offer(&permit_claim(&rivals.name, 1)).await;
    let holder = rivals.hold_near(1).await;
    assert!(matches!(bounded("the refusal", request).await.unwrap(), Attempt::Held(_)));
    assert_eq!(rivals.holders().await, 1);
    rivals.near.release(&holder, Duration::ZERO).await.unwrap();
    assert_eq!(keys(shared_server().server(0), rivals.name.as_str()), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_passes_no_waiter_and_takes_its_own_ticket_along() -> Result<()> {
    let rivals = Rivals::connect().await;
    let share = permit_claim(&rivals.name, 2).share();
    let waiter = || Claim::queueing(rivals.name.clone(), secs(600)).with_share(share);
    let holders = [rivals.hold_near(2).await, rivals.hold_near(2).await];
    let (first, distant) = (waiter(), waiter());
    assert!(!is_granted(&rivals.near, &first).await && !is_granted(&rivals.far, &distant).await);
    for holder in &holders {
        rivals.near.release(holder, Duration::ZERO).await?;
    }
    let request = rivals.offer(&distant).await;
    assert!(is_granted(&rivals.near, &first).await);
    token(bounded("the distant grant", request).await.unwrap());
    assert_eq!(entries(&rivals.name), [""; 0]);

    // A waiter with the limit 1 arrives after the offer of a claim that has no ticket.
    let rivals = Rivals::connect().await;
    let holder = rivals.hold_near(2).await;
    let request = rivals.offer(&permit_claim(&rivals.name, 2)).await;
    let exclusive = Claim::queueing(rivals.name.clone(), secs(600)).with_share(permit_claim(&rivals.name, 1).share());
    request.abort();
    assert!(!is_granted(&rivals.near, &exclusive).await);
    rivals.near.release(&holder, Duration::ZERO).await?;
    assert!(is_granted(&rivals.near, &exclusive).await, "the offer has passed a waiter");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_request_leaves_no_permit_whether_or_not_it_was_served() -> Result<()> {
    for is_served in [false, true] {
        let rivals = Rivals::connect().await;
        let holder = rivals.hold_near(2).await;
        let distant = permit_claim(&rivals.name, 2);
        let request = rivals.offer(&distant).await;
        request.abort();
        drop(request.await);
        if is_served {
            rivals.near.release(&holder, Duration::ZERO).await?;
            assert_eq!(rivals.holders().await, 1);
        }
        rivals.far.release(&distant, Duration::ZERO).await?;
        rivals.near.release(&holder, Duration::ZERO).await?;
        assert_eq!(entries(&rivals.name), [""; 0]);
        // No lock-delay blocks a permit either.
        rivals.hold_near(1).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn offer_passes_a_permit_to_its_minimum_hold() -> Result<()> {
    let rivals = Rivals::connect().await;
    let distant = rivals.hold_far().await;

    let serve = async {
        rivals.until_offered().await;
        rivals.hold_near(2).await;
    };
    let (released, ()) = tokio::join!(rivals.far.release(&distant, secs(600)), serve);
    assert_eq!(released?, ReleaseOutcome::Held);
    let shown = rivals.near.inspect(&rivals.name, Space::Permits).await?;
    assert_eq!((shown.len(), shown.iter().filter(|by| by.remaining > Some(secs(300))).count()), (2, 1), "{shown:?}");
    assert!(!is_granted(&rivals.near, &permit_claim(&rivals.name, 2)).await);
    assert_eq!(entries(&rivals.name), [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn hold_is_kept_if_it_is_served_between_the_two_reads_of_its_release() -> Result<()> {
    let (paused, mut is_paused) = tokio::sync::mpsc::unbounded_channel();
    let (resume, resumed) = mpsc::channel::<()>();
    let resumed = Mutex::new(resumed);
    let offers = Mutex::new(0);
    let rivals = Rivals::connect_with(move |request| {
        let mut offers = offers.lock().unwrap();
        let is_offer = request.body.contains(r#""Verb":"lock""#) && request.body.contains("/offer/");
        *offers += usize::from(is_offer);
        // The second offer is the hold's. Only the read of the permits' keys does not name the document.
        if *offers == 2 && request.body.contains(r#""Verb":"get"#) && !request.body.contains("/.lock") {
            *offers += 1;
            paused.send(()).unwrap();
            resumed.lock().unwrap().recv().unwrap_err();
        }
    })
    .await;
    let distant = rivals.hold_far().await;

    let serve = async {
        bounded("the read of the keys", is_paused.recv()).await;
        rivals.hold_near(2).await;
        drop(resume);
    };
    let (released, ()) = tokio::join!(rivals.far.release(&distant, secs(600)), serve);
    assert_eq!(released?, ReleaseOutcome::Held);
    assert_eq!(rivals.holders().await, 2, "the hold has ended");
    Ok(())
}
