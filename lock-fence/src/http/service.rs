//! [`FenceService`].

use std::future::Future;
use std::panic::resume_unwind;
use std::pin::Pin;
use std::task::{Context, Poll};

use ::http::{Request, Response};
use tower_service::Service;
use tracing::Instrument;

use super::gate::Gate;

/// A fenced service, created by [`FenceLayer`](super::FenceLayer).
#[derive(Clone, Debug)]
pub struct FenceService<S> {
    pub(super) service: S,
    pub(super) gate: Gate,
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

    fn call(&mut self, request: Request<B>) -> Self::Future {
        if request.method().is_safe() {
            return Box::pin(self.service.call(request));
        }
        // The service that was polled is ready, and its clone is not.
        let next = self.service.clone();
        let mut service = std::mem::replace(&mut self.service, next);
        let gate = self.gate.clone();
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            let (sequencer, pass) = match gate.enter(&parts).await {
                Ok(admitted) => admitted,
                Err(refusal) => return Ok(refusal.into_response()),
            };
            parts.extensions.insert(sequencer);
            let response = service.call(Request::from_parts(parts, body));
            // This future is dropped when the client goes away, and what the handler has under way may
            // still take effect: a task keeps the pass until the handler has ended.
            let handling = async move {
                let response = response.await;
                drop(pass);
                response
            };
            match tokio::spawn(handling.in_current_span()).await {
                Ok(response) => response,
                Err(ended) => match ended.try_into_panic() {
                    Ok(panic) => resume_unwind(panic),
                    // The runtime ends, and drops this future too.
                    Err(_) => std::future::pending().await,
                },
            }
        })
    }
}
