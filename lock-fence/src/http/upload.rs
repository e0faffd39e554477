//! Limits on the time for which a client's upload can keep a pass.
//!
//! Cancelling the handler would release the pass while its database calls may still take effect. So the
//! body fails instead, and the handler ends by itself.

use std::any::Any;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum_core::Error;
use axum_core::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep};

/// Maximum length of a body that is read before the fence is entered: axum's default body limit.
const MAX_BUFFERED_BYTES: u64 = 2 << 20;
/// The waiting time that each byte earns back, so that a trickle below 1 kB/s counts as a stall.
const TIME_PER_BYTE: Duration = Duration::from_millis(1);

/// The body as axum's type. The handler must get the type that it expects, and no other can be rebuilt.
pub(super) fn as_axum(body: &mut impl Any) -> Option<&mut Body> {
    (body as &mut dyn Any).downcast_mut()
}

pub(super) fn warn_of_body_type(body_type: &str) {
    tracing::warn!(
        body_type,
        "the fence's stall timeout does not apply to this body type, so a stalled upload can block later holders; add \
         FenceLayer with its own call of axum's Router::layer, or convert the body with axum_core::body::Body::new first"
    );
}

/// Reads a body into memory if it is known to be small.
pub(super) async fn buffer_if_small(body: &mut Body) -> Result<(), Error> {
    if body.size_hint().upper().is_some_and(|length| length <= MAX_BUFFERED_BYTES) {
        let read = std::mem::take(body).collect().await?;
        *body = if read.trailers().is_some() { Body::new(read) } else { read.to_bytes().into() };
    }
    Ok(())
}

/// Makes a body fail when it stalls, until `released` reports the end of the pass. If its sender is
/// dropped, the body fails as soon as it has to wait.
pub(super) fn limit(body: &mut Body, timeout: Duration, released: oneshot::Receiver<()>) {
    let inner = std::mem::take(body);
    *body = Body::new(Upload { inner, timeout, left: timeout, waiting: None, released: Some(released) });
}

struct Upload {
    inner: Body,
    timeout: Duration,
    /// How much longer the handler may wait for the client.
    left: Duration,
    waiting: Option<Pin<Box<Sleep>>>,
    /// `None` once it has completed.
    released: Option<oneshot::Receiver<()>>,
}

impl Upload {
    /// Completes when the handler has waited too long.
    fn poll_stall(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(Poll::Ready(released)) = self.released.as_mut().map(|released| Pin::new(released).poll(context)) {
            self.timeout = if released.is_ok() { Duration::MAX } else { Duration::ZERO };
            (self.left, self.waiting, self.released) = (self.timeout, None, None);
        }
        self.waiting.get_or_insert_with(|| Box::pin(sleep(self.left))).as_mut().poll(context)
    }
}

impl HttpBody for Upload {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.inner).poll_frame(context) else {
            ready!(self.poll_stall(context));
            let text = "the upload stalled while it kept other lock holders waiting; send it again";
            return Poll::Ready(Some(Err(Error::new(io::Error::new(io::ErrorKind::TimedOut, text)))));
        };
        if let Some(waiting) = self.waiting.take() {
            self.left = waiting.deadline().saturating_duration_since(Instant::now());
        }
        let bytes = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()).map_or(0, Bytes::len);
        let earned = TIME_PER_BYTE.saturating_mul(u32::try_from(bytes).unwrap_or(u32::MAX));
        self.left = self.left.saturating_add(earned).min(self.timeout);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
