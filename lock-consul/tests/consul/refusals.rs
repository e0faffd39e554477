//! A refusal concerns one request: it must not be misread, nor cost other locks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::try_join_all;
use lock_core::{Attempt, Claim, ErrorKind, LockStore as _, Result};
use lock_testkit::Consul;

use crate::fixture::{locks, locks_at, open, secs, shared_acl_server, shared_server, store, unique_name};
use crate::privileges;
use crate::relay::{Relay, response};

#[tokio::test(flavor = "multi_thread")]
async fn lock_name_is_not_parsed_as_a_consul_error() -> Result<()> {
    let endpoints = shared_server().endpoints();
    let (ours, others) = (locks(endpoints.clone(), secs(60)).await, locks(endpoints, secs(60)).await);
    let unrelated = ours.lock(unique_name("unrelated")).acquire().await?;
    for words in ["invalid session", "Permission denied", "ACL not found", "a\" due to lock delay \"b"] {
        let name = unique_name(&format!("alert/{words}"));
        let guard = others.lock(&name).acquire().await?;
        let error = ours.lock(&name).wait(secs(0)).acquire().await.unwrap_err();
        assert_eq!(error.held_by().and_then(|by| by.holder), Some(guard.holder()), "{error}");
    }
    unrelated.renew().await
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_batches_and_renewals_are_split() -> Result<()> {
    let consul = Consul::start_with(1, r#""limits": { "txn_max_req_len": 2048, "kv_max_value_size": 2048 },"#);
    let ours = locks(consul.endpoints(), secs(60)).await;
    let guards = try_join_all((0..100).map(|number| ours.lock(format!("{number:040}")).acquire())).await?;
    guards[0].renew().await?;
    assert_eq!(ours.list(None, 1000).await?.len(), guards.len());
    try_join_all(guards.into_iter().map(|guard| guard.release())).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn denied_name_does_not_affect_other_locks() -> Result<()> {
    let consul = shared_acl_server();
    let token = consul.create_token(&(privileges::documented() + r#"key "app/secret" { policy = "deny" }"#));
    let ours = locks_at(&format!("{token}@{}/app", consul.server(0).endpoint())).await;
    let guard = ours.lock(unique_name("allowed")).acquire().await?;
    assert_eq!(ours.lock("secret").acquire().await.unwrap_err().kind(), ErrorKind::Denied);
    guard.renew().await
}

#[tokio::test(flavor = "multi_thread")]
async fn listing_with_hidden_keys_is_denied() -> Result<()> {
    let consul = shared_acl_server();
    let connect = async |rules: &str| {
        let token = consul.create_token(&format!(r#"session_prefix "" {{ policy = "write" }} {rules}"#));
        locks_at(&format!("{token}@{}/hiding", consul.server(0).endpoint())).await
    };
    let whole_prefix = r#"key_prefix "hiding/" { policy = "write" }"#;
    let owner = connect(whole_prefix).await;
    let _guard = owner.lock("secret").acquire().await?;
    assert_eq!(owner.list_all().await?.locks.len(), 1);
    for rules in [
        format!(r#"{whole_prefix} key "hiding/secret" {{ policy = "deny" }}"#),
        r#"key "hiding/%realm" { policy = "write" }"#.to_owned(),
    ] {
        let limited = connect(&rules).await;
        assert_eq!(limited.list_all().await.unwrap_err().kind(), ErrorKind::Denied, "{rules}");
        assert_eq!(limited.list(None, 9).await.unwrap_err().kind(), ErrorKind::Denied, "{rules}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn single_key_token_can_lock_its_key() -> Result<()> {
    let consul = shared_acl_server();
    let rules = r#"key "app/%realm" { policy = "write" } key "app/single" { policy = "write" }
        session_prefix "" { policy = "write" }"#;
    let ours = locks_at(&format!("{}@{}/app", consul.create_token(rules), consul.server(0).endpoint())).await;
    let guard = ours.lock("single").acquire().await?;
    guard.renew().await?;
    guard.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn key_validating_agent_serves_waiters_lists_and_locks() -> Result<()> {
    let relay = Relay::to(shared_server().server(0), |request| {
        match request.line.contains("/v1/kv/") || request.body.contains("trailing \"") {
            true => response(500, "invalid key name, keys should respect the format"),
            false => request.forward(),
        }
    });
    let place = format!("{}/team:billing", relay.endpoint);
    let (ours, name) = (locks_at(&place).await, unique_name("a:b"));
    let guard = ours.lock(&name).acquire().await?;
    assert_eq!(ours.lock("trailing ").try_acquire().await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    guard.renew().await?;
    assert!(ours.list(None, usize::MAX).await?.iter().any(|(listed, _)| *listed == name));
    let (store, claim) = (open(&format!("consul://{place}?response_timeout=10s")).await?, Claim::new(name, secs(60)));
    let Attempt::Held(held) = store.request(&claim).await? else { panic!("the lock was granted twice") };
    tokio::try_join!(store.wait(&claim, &held), guard.release()).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_answer_is_temporary_once_the_handle_has_worked() -> Result<()> {
    let refusals = Arc::new(AtomicUsize::new(0));
    let left = refusals.clone();
    let relay = Relay::to(shared_server().server(0), move |request| {
        let is_refused = request.line == "PUT /v1/txn"
            && left.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok();
        if is_refused { response(421, "misdirected") } else { request.forward() }
    });
    let store = store(vec![relay.endpoint]).await;
    let claim = Claim::new(unique_name("misdirected"), secs(60));
    refusals.store(1, Ordering::SeqCst);
    assert!(store.request(&claim).await.unwrap_err().is_retryable());
    assert!(matches!(store.request(&claim).await?, Attempt::Granted(_)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_rate_limit_has_no_effect_and_no_failover() {
    let refused = Arc::new(AtomicUsize::new(0));
    let agents = [refused.clone(), refused.clone()].map(|refused| {
        let relay = Relay::to(shared_server().server(0), move |request| {
            if request.line != "PUT /v1/txn" || !request.body.contains("limited") {
                return request.forward();
            }
            refused.fetch_add(1, Ordering::SeqCst);
            response(503, "rate limit exceeded for operation that can only be performed by the leader, try again later")
        });
        relay.endpoint
    });
    let error = store(agents.into()).await.request(&Claim::new(unique_name("limited"), secs(60))).await.unwrap_err();
    assert!(error.is_retryable() && !error.may_have_taken_effect(), "{error:?}");
    assert_eq!(refused.load(Ordering::SeqCst), 1);
}
