//! [`FenceService`].

use std::panic::resume_unwind;
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::task::{Context, Poll};
use std::time::Duration;

use ::http::request::Parts;
use ::http::{Request, Response};
use lock_core::Pass;
use tokio::sync::oneshot;
use tower_service::Service;
use tracing::Instrument;

use super::gate::Gate;
use super::refusal::Refusal;
use super::upload;

/// A fenced service, created by [`FenceLayer`](super::FenceLayer).
#[derive(Clone, Debug)]
pub struct FenceService<S> {
    pub(super) service: S,
    pub(super) gate: Gate,
    pub(super) stall_timeout: Duration,
    /// Shared by all services of one layer.
    pub(super) body_warning: Arc<Once>,
}

impl<S, B, R> Service<Request<B>> for FenceService<S>
where
    S: Service<Request<B>, Response = Response<R>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
    B: Send + 'static,
    R: From<String> + Send + 'static,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<R>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        if request.method().is_safe() {
            return Box::pin(self.service.call(request));
        }
        if upload::as_axum(request.body_mut()).is_none() {
            self.body_warning.call_once(|| upload::warn_of_body_type(std::any::type_name::<B>()));
        }
        // The service that was polled is ready, and its clone is not.
        let next = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, next);
        let (gate, stall_timeout) = (self.gate.clone(), self.stall_timeout);
        Box::pin(async move {
            let (mut parts, mut body) = request.into_parts();
            let pass = match enter(&gate, &mut parts, &mut body).await {
                Ok(pass) => pass,
                Err(refusal) => return Ok(refusal.into_response()),
            };
            let (release, released) = oneshot::channel();
            if let Some(body) = upload::as_axum(&mut body) {
                upload::limit(body, stall_timeout, released);
            }
            let response = Box::pin(service.call(Request::from_parts(parts, body)));
            // This future is dropped if the client disconnects, but the handler's calls may still take effect. A task
            // therefore keeps the pass until the handler has finished.
            let handler = RunningHandler(Some(pass));
            let handling = async move {
                let mut handler = handler;
                let response = response.await;
                handler.0 = None;
                response
            };
            let handled = tokio::spawn(handling.in_current_span()).await;
            // The body may have been dropped.
            let _ = release.send(());
            match handled {
                Ok(response) => response,
                Err(ended) => match ended.try_into_panic() {
                    Ok(panic) => resume_unwind(panic),
                    // The runtime is shutting down, and will drop this future too.
                    Err(_) => std::future::pending().await,
                },
            }
        })
    }
}

/// The pass of a running handler. A runtime that shuts down drops the handler but not its blocking work, so the
/// pass then stays held until the process exits.
struct RunningHandler(Option<Pass>);

impl Drop for RunningHandler {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            std::mem::forget(self.0.take());
        }
    }
}

async fn enter<B: 'static>(gate: &Gate, parts: &mut Parts, body: &mut B) -> Result<Pass, Refusal> {
    let sequencer = gate.sequencer(parts)?;
    if let Some(body) = upload::as_axum(body) {
        upload::buffer_if_small(body).await.map_err(|error| Refusal::unreadable_body(&error))?;
    }
    let pass = gate.enter(&sequencer).await?;
    parts.extensions.insert(sequencer);
    Ok(pass)
}
