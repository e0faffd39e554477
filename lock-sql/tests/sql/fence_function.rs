//! `enter_fence`, the fence for data whose locks are in another store.

use lock_conformance::try_fence;
use lock_testkit::eventually;

use crate::application::{Pool, Transaction};
use crate::fixture::on_both_servers;
use crate::server::Server;

async fn enter(pool: &Pool, call: &str, name: &str, token: &str) -> sqlx::Result<Transaction> {
    let mut transaction = pool.begin().await;
    transaction.run(call.to_owned(), &[name, token]).await.map(|()| transaction)
}

async fn enter_fence_matches_the_fence_contract<S: Server>() {
    let server = S::shared();
    let (call, pool) = (server.install_fence("fence_trial"), Pool::connect(&server.url()).await);
    try_fence(async |name, token| match enter(&pool, &call, name.as_str(), &token.to_string()).await {
        Ok(transaction) => transaction.commit().await.map(|()| true).unwrap(),
        Err(refusal) => {
            let code = refusal.as_database_error().and_then(|error| error.code());
            assert_eq!(code.as_deref(), Some("LATE0"), "{refusal}");
            false
        }
    })
    .await;
    let refusal = enter(&pool, &call, "a", "42").await.err().unwrap();
    assert!(refusal.to_string().contains(S::REFUSAL_OF_42), "{refusal}");
}

async fn enter_fence_waits_then_rejects_the_earlier_holder<S: Server>() {
    let server = S::shared();
    let (call, pool) = (server.install_fence("fence_wait"), Pool::connect(&server.url()).await);
    let old = enter(&pool, &call, "ledger", "x.7.r").await.unwrap();
    let entering = tokio::spawn({
        let (mut new, call) = (pool.begin().await, call.clone());
        async move {
            new.run(call, &["ledger", "x.8.r"]).await.unwrap();
            new.commit().await.unwrap();
        }
    });
    eventually("the later holder waits", async || server.is_waiting_in("fence_wait")).await;
    assert!(!entering.is_finished(), "the later holder entered during the earlier transaction");
    old.commit().await.unwrap();
    entering.await.unwrap();
    assert!(enter(&pool, &call, "ledger", "x.7.r").await.is_err());
}

on_both_servers! {
    enter_fence_matches_the_fence_contract,
    enter_fence_waits_then_rejects_the_earlier_holder,
}
