//! Opening a store, as a new process would, and configuring its bucket.

use std::sync::Arc;

use lock_core::{Clock, FencingToken, LockStore, Locks, Registry, Result};
use lock_nats::NatsDriver;
use lock_testkit::Nats;
use lock_testkit::fixture::{retry, secs};
use serde_json::{Value, json};

pub(crate) const DELETE: &str = "$JS.API.STREAM.DELETE.KV_locks";

pub(crate) fn registry() -> Registry {
    Registry::new().with(NatsDriver)
}

pub(crate) async fn open(url: &str) -> Result<Arc<dyn LockStore>> {
    registry().open(&url.parse()?, &Clock::system()).await
}

pub(crate) async fn connect(url: &str) -> Locks {
    Locks::builder_of(retry(|| open(url)).await).ttl(secs(60)).build()
}

pub(crate) async fn init(url: &str) {
    retry(|| async { registry().init(&url.parse()?).await }).await;
}

/// Acquires and releases a lock, and returns its token.
pub(crate) async fn cycle(locks: &Locks, name: &str) -> FencingToken {
    let guard = retry(|| locks.lock(name).acquire()).await;
    let token = guard.token_if_any().unwrap().clone();
    guard.release().await.unwrap();
    token
}

pub(crate) fn url_as(server: &Nats, login: &str) -> String {
    server.url("locks").replace("//", &format!("//{login}@"))
}

pub(crate) fn documented_users() -> String {
    "APP_PASSWORD: a\nVIEWER_PASSWORD: b\nADMIN_PASSWORD: c\n".to_owned()
        + include_str!("../../../docs/deploy/nats-users.conf")
}

/// Creates or updates the bucket `locks`.
pub(crate) fn configure(server: &Nats, operation: &str, mut config: Value) {
    config["name"] = "KV_locks".into();
    config["max_msgs_per_subject"] = 1.into();
    if config["mirror"].is_null() {
        config["subjects"] = json!(["$KV.locks.>"]);
    }
    server.request(&format!("$JS.API.STREAM.{operation}.KV_locks"), &config.to_string());
}
