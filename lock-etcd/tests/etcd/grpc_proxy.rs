//! Locks behind `etcd grpc-proxy`.

use lock_core::LossReason;
use lock_testkit::{Etcd, Release, bounded};

use crate::fixture::{ctl, lease_of, locks, secs, shared_server, start_waiting, unique_name};

/// The TTL is long enough that the proxy's own renewals, every third of it, are too rare for a call.
async fn renew_and_hand_over(etcd: &Etcd) {
    for namespace in ["", "team/"] {
        let proxy = etcd.start_grpc_proxy(&["--namespace", namespace]);
        let (name, locks) = (unique_name("proxied"), locks(vec![proxy.endpoint()], secs(60)).await);
        let holder = locks.lock(&name).acquire().await.unwrap();
        let fixed = locks.lock(unique_name("fixed")).fixed().acquire().await.unwrap();
        for _ in 0..2 {
            holder.renew().await.unwrap();
            fixed.renew().await.unwrap();
        }
        assert!(holder.remaining() > secs(30) && holder.remaining() <= secs(60));
        let waiter = start_waiting(&locks, name.as_str()).await;
        holder.release().await.unwrap();
        let holder = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
        ctl(etcd, &format!("lease revoke {}", lease_of(etcd, &format!("{namespace}{name}"))));
        assert!(holder.renew().await.is_err());
        assert_eq!(holder.check(), Err(LossReason::SessionEnded));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_renewed_behind_a_proxy() {
    renew_and_hand_over(shared_server()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn leases_are_renewed_behind_a_current_proxy_of_three_members() {
    renew_and_hand_over(&Release::Etcd37.select(|| Etcd::start(3))).await;
}

/// Without an address to advertise, the proxy lists the real members.
#[tokio::test(flavor = "multi_thread")]
async fn leases_are_renewed_behind_a_proxy_that_looks_like_a_member() {
    let proxy = shared_server().start_grpc_proxy(&["--advertise-client-url="]);
    let locks = locks(vec![proxy.endpoint()], secs(60)).await;
    let holder = locks.lock(unique_name("hidden")).acquire().await.unwrap();
    for _ in 0..2 {
        holder.renew().await.unwrap();
    }
}

/// Both kinds of proxy confirm less than the whole TTL, as a slow member does.
#[tokio::test(flavor = "multi_thread")]
async fn fixed_lease_has_its_whole_ttl_after_waiting_behind_a_proxy() {
    for args in [&[][..], &["--advertise-client-url="]] {
        let (proxy, name) = (shared_server().start_grpc_proxy(args), unique_name("fixed"));
        let holder = locks(shared_server().endpoints(), secs(60)).await.lock(&name).acquire().await.unwrap();
        let (waits, mut is_waiting) = tokio::sync::mpsc::unbounded_channel();
        let lock = locks(vec![proxy.endpoint()], secs(60)).await.lock(&name).fixed();
        let waiter = tokio::spawn(lock.on_wait(move |_| _ = waits.send(())).acquire());
        bounded("the first refusal", is_waiting.recv()).await;
        holder.release().await.unwrap();
        let guard = bounded("the waiter's grant", waiter).await.unwrap().unwrap();
        assert_eq!(guard.ttl(), secs(60), "{args:?}");
    }
}
