//! Breaking locks, and what commands leave behind.

use lock_core::{BreakMode, ErrorKind, Result};
use lock_testkit::{Consul, equal, eventually};

use crate::fixture::{locks, locks_at, secs, shared_acl_server, shared_server, unique_name, value};
use crate::privileges;

#[tokio::test(flavor = "multi_thread")]
async fn revoke_requires_reading_the_holders_session() -> Result<()> {
    let (consul, name) = (shared_acl_server(), unique_name("hidden"));
    let client = consul.start_client("operator");
    let narrow = r#"key_prefix "app/" { policy = "write" } session "operator" { policy = "write" }"#;
    let (wide, narrow) = (consul.create_token(&privileges::documented()), consul.create_token(narrow));
    let holder = locks_at(&format!("{wide}@{}/app", consul.server(0).endpoint())).await;
    let operator = locks_at(&format!("{narrow}@{}/app", client.endpoint())).await;
    operator.lock(&name).acquire().await?.release().await?;
    let guard = holder.lock(&name).ttl(secs(180)).acquire().await?;
    let seen = operator.inspect(&name).await?.remove(0);
    let error = operator.break_lock(&name, &seen, BreakMode::Revoke).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("session_prefix"), "{error}");
    guard.renew().await?;
    assert!(operator.break_lock(&name, &seen, BreakMode::Now).await?.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn break_refuses_a_non_lock_key_with_a_session() -> Result<()> {
    let (server, name) = (shared_server().server(0), unique_name("member"));
    let (_, created) = server.http("PUT", "/v1/session/create", r#"{"NodeChecks":[]}"#).unwrap();
    let session = created.split('"').nth(3).unwrap();
    server.http("PUT", &format!("/v1/kv/{name}?acquire={session}"), "settings").unwrap();
    let ours = locks(vec![server.endpoint()], secs(60)).await;
    let seen = ours.inspect(&name).await?.remove(0);
    for mode in [BreakMode::Revoke, BreakMode::Now] {
        assert_eq!(ours.break_lock(&name, &seen, mode).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    }
    assert_eq!(value(server, name.as_str()), "settings");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn close_destroys_only_sessions_without_locks() -> Result<()> {
    let consul = Consul::start(1);
    let (holder, other) = (locks(consul.endpoints(), secs(3600)).await, locks(consul.endpoints(), secs(3600)).await);
    let guard = holder.lock("job").acquire().await?;
    assert!(other.lock("job").try_acquire().await?.is_none());
    other.lock("brief").ttl(secs(1800)).acquire().await?.release().await?;
    // The command releases a fixed lease of another process by breaking it.
    let _fixed = holder.lock("fixed").fixed().acquire().await?;
    other.break_lock("fixed", &other.inspect("fixed").await?[0], BreakMode::Now).await?.unwrap();
    other.close().await;
    holder.close().await;
    assert_eq!(count_sessions(&consul), 1);
    guard.renew().await
}

#[tokio::test(flavor = "multi_thread")]
async fn computed_ttls_leave_few_sessions() -> Result<()> {
    let consul = Consul::start(1);
    let locks = locks(consul.endpoints(), secs(500)).await;
    let held = locks.lock("held").acquire().await?;
    for seconds in (600..900).step_by(15) {
        locks.lock("job").ttl(secs(seconds)).run(async |_| ()).await?;
    }
    eventually("six idle sessions and one in use", async || equal(count_sessions(&consul), 7)).await;
    held.release().await
}

fn count_sessions(consul: &Consul) -> usize {
    consul.server(0).http("GET", "/v1/session/list?consistent", "").unwrap().1.matches("\"ID\"").count()
}
