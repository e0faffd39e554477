//! [`FenceLayer`].

use std::sync::{Arc, Once};
use std::time::Duration;

use ::http::request::Parts;
use lock_core::Fence;
use tower_layer::Layer;

use super::gate::Gate;
use super::service::FenceService;

/// A `tower` layer that rejects writes from stale lock holders before they reach the handler. It works with
/// axum's `Router::layer`, for example.
///
/// Each write must carry the [sequencer](super::SEQUENCER) of its lease. While its handler runs, writes by
/// conflicting holders wait; readers and permit holders can run concurrently. The handler can get the
/// [`Sequencer`](lock_core::Sequencer) from the request extensions.
///
/// | Response | Cause |
/// |---|---|
/// | 412 Precondition Failed | the fence has seen a later holder; acquire the lock again and start over |
/// | 428 Precondition Required | the header is missing |
/// | 400 Bad Request | the header is malformed or is for another lock, or the body cannot be read |
/// | 413 Content Too Large | a buffered body exceeds a limit around this layer |
/// | 503 Service Unavailable | the fence is unavailable, for example because the disk is full |
///
/// GET, HEAD, OPTIONS and TRACE requests pass without a sequencer.
///
/// If the client disconnects, the handler still runs to completion before the next holder may write, because
/// its database calls may still take effect. This costs one task per write.
///
/// # Uploads
///
/// A client that stalls in its upload must not block later holders. A body with a known length of up to
/// 2 MiB is therefore read before the fence is entered. Any other is streamed to the handler, and returns an
/// error after the [`stall_timeout`](FenceLayer::stall_timeout), or when a timeout around this layer expires.
///
/// This needs the body type of axum 0.8, and any other logs one warning. A body limit or decompression changes the
/// type, so add this layer with its own call of `Router::layer`, which changes it back. With another framework,
/// convert the body with `axum_core::body::Body::new` before this layer.
///
/// # Limits
///
/// - Protection ends when the inner service returns its response. Later writes, from a spawned task or while the
///   body is streamed, are not fenced. **Put a `TimeoutLayer` outside this layer**: inside, it responds while the
///   handler's write can still be running.
/// - On HTTP/2, a streamed upload that waits for the fence occupies its connection's flow-control window, and can
///   stall the upload that holds the pass. Make the server's connection window twice the sum of its stream windows.
///   With hyper, set `.max_concurrent_streams(16).initial_connection_window_size(32 << 20)`, or use HTTP/1.1.
/// - A refused request's streamed body is not read, so its client may see a closed connection instead of the status.
///   Send `Expect: 100-continue` with a body that may exceed 2 MiB.
/// - All instances of a service must share one fence: the same file on one machine, or a fence in their
///   shared database.
/// - A sequencer is not a secret and does not authenticate the sender.
#[derive(Clone, Debug)]
pub struct FenceLayer {
    gate: Gate,
    stall_timeout: Duration,
    body_warning: Arc<Once>,
}

impl FenceLayer {
    /// Creates the layer. `name_of` returns the lock that protects the request's resource, for example
    /// [`name_from_path`](super::name_from_path). The client must not be able to choose the name, or it could
    /// present the lease of an unrelated lock. Equivalent paths must map to the same name.
    pub fn new(fence: Fence, name_of: impl Fn(&Parts) -> String + Send + Sync + 'static) -> FenceLayer {
        FenceLayer {
            gate: Gate::new(fence, name_of),
            stall_timeout: Duration::from_secs(10),
            body_warning: Arc::new(Once::new()),
        }
    }

    /// Sets how long a handler may wait for a streamed body while it keeps other holders out. The default is
    /// 10 seconds. Each byte received earns back a millisecond, so an upload of any length completes if it
    /// averages 1 kB/s and never pauses for this long.
    #[must_use]
    pub fn stall_timeout(self, stall_timeout: Duration) -> FenceLayer {
        FenceLayer { stall_timeout, ..self }
    }
}

impl<S> Layer<S> for FenceLayer {
    type Service = FenceService<S>;

    fn layer(&self, service: S) -> FenceService<S> {
        FenceService {
            service,
            gate: self.gate.clone(),
            stall_timeout: self.stall_timeout,
            body_warning: self.body_warning.clone(),
        }
    }
}
