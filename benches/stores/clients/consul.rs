//! A put that acquires a key for a session, and a delete.

use std::sync::Arc;
use std::time::Duration;

use super::bare::{Bare, Requests};
use super::consul_http::ConsulHttp;
use crate::worker::{Result, serve};

/// The requests of one lock. A session can reacquire a key that it holds, so each lock needs a dedicated session.
struct Puts {
    http: Arc<ConsulHttp>,
    ttl: Duration,
    session: tokio::sync::OnceCell<String>,
}

pub(super) async fn work(address: &str, ttl: Duration) -> Result<()> {
    let http = Arc::new(ConsulHttp::new(address));
    let puts = || Puts { http: http.clone(), ttl: ttl.max(Duration::from_secs(600)), session: Default::default() };
    serve("HTTP", |name| Bare { requests: puts(), name: format!("/v1/kv/bare/{name}") }).await
}

impl Requests for Puts {
    type Held = ();

    async fn take(&self, name: &str) -> Result<Option<()>> {
        let session = self.session.get_or_try_init(|| self.http.open_session(self.ttl.as_secs())).await?;
        let taken = self.http.call("PUT", &format!("{name}?acquire={session}"), "x").await?;
        Ok((taken.trim() == "true").then_some(()))
    }

    async fn unlock(&self, name: &str, (): ()) -> Result<()> {
        self.http.call("DELETE", name, "").await?;
        Ok(())
    }
}
