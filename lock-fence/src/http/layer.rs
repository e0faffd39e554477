//! [`FenceLayer`].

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
/// | 400 Bad Request | the header is malformed or is for another lock |
/// | 503 Service Unavailable | the fence is unavailable, for example because the disk is full |
///
/// GET, HEAD, OPTIONS and TRACE requests pass without a sequencer.
///
/// If the client disconnects, the handler still runs to completion before the next holder may write, because
/// its database calls may still take effect. This costs one task per write.
///
/// # Limits
///
/// - Protection ends when the handler returns its response. Later writes, from a spawned task or while the
///   body is streamed, are not fenced.
/// - All instances of a service must share one fence: the same file on one machine, or a fence in their
///   shared database.
/// - A sequencer is not a secret and does not authenticate the sender.
#[derive(Clone, Debug)]
pub struct FenceLayer(Gate);

impl FenceLayer {
    /// Creates the layer. `name_of` returns the lock that protects the request's resource, for example from
    /// its path. The client must not be able to choose the name, or it could present the lease of an
    /// unrelated lock. Equivalent paths must map to the same name.
    pub fn new(fence: Fence, name_of: impl Fn(&Parts) -> String + Send + Sync + 'static) -> FenceLayer {
        FenceLayer(Gate::new(fence, name_of))
    }
}

impl<S> Layer<S> for FenceLayer {
    type Service = FenceService<S>;

    fn layer(&self, service: S) -> FenceService<S> {
        FenceService { service, gate: self.0.clone() }
    }
}
