//! `?acquire=` and `?release=`, all locks of a client on one session.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;

use super::{Bare, Result};
use store_tests::consul_http::ConsulHttp;

pub(crate) struct Consul {
    http: Arc<ConsulHttp>,
    session: String,
    asked: Mutex<HashSet<String>>,
}

/// Time after which a held lock is asked for again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Consul {
    pub(crate) async fn connect(address: &str, ttl: Duration) -> Result<Consul> {
        let http = Arc::new(ConsulHttp::new(address));
        let session = http.open_session(ttl.as_secs()).await?;
        let (renewed, path) = (http.clone(), format!("/v1/session/renew/{session}"));
        tokio::spawn(async move {
            while renewed.call("PUT", &path, "").await.is_ok() {
                tokio::time::sleep(ttl / 3).await;
            }
        });
        Ok(Consul { http, session, asked: Mutex::default() })
    }

    /// The value that releases the lock, if it was free.
    async fn take_on(&self, session: &str, name: &str) -> Result<Option<String>> {
        let path = format!("/v1/kv/bare/{name}?acquire={session}");
        let taken = self.http.call("PUT", &path, "holder").await?.trim() == "true";
        Ok(taken.then(|| format!("{name}?release={session}")))
    }
}

#[async_trait]
impl Bare for Consul {
    async fn acquire(&self, name: &str, _: Duration) -> Result<String> {
        let is_first = self.asked.lock().unwrap().insert(name.to_owned());
        let session = match is_first {
            true => self.session.clone(),
            // A session that has a lock is given it again.
            false => self.http.open_session(180).await?,
        };
        loop {
            if let Some(key) = self.take_on(&session, name).await? {
                return Ok(key);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn take(&self, name: &str, _: Duration) -> Result<Option<String>> {
        self.take_on(&self.session, name).await
    }

    async fn renew(&self, _: &[String], _: Duration) -> Result<()> {
        Ok(())
    }

    async fn release(&self, key: &str) -> Result<bool> {
        Ok(self.http.call("PUT", &format!("/v1/kv/bare/{key}"), "").await?.trim() == "true")
    }
}
