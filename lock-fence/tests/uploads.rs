//! A holder that stalls in its upload to an axum service delays later holders for a bounded time.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::routing::put;
use http::{Request, StatusCode};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use lock_core::{Fence, Holder, LockName, Sequencer};
use lock_fence::http::{FenceLayer, set_sequencer};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tower::ServiceExt;

const SECOND: Duration = Duration::from_secs(1);

/// A body that the test sends piece by piece, and its `content-length`.
struct Pieces(UnboundedReceiver<Bytes>, Option<u64>);

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn size_hint(&self) -> SizeHint {
        self.1.map(SizeHint::with_exact).unwrap_or_default()
    }
}

pub(crate) fn layer() -> FenceLayer {
    FenceLayer::new(Fence::in_memory(), |_| "ledger".to_owned())
}

/// Answers with the length of the body.
pub(crate) fn service(layer: FenceLayer) -> Router {
    Router::new().route("/{name}", put(async |body: Bytes| body.len().to_string())).layer(layer)
}

pub(crate) fn write(number: u64, body: Body) -> Request<Body> {
    let mut request = Request::put("/ledger").body(body).unwrap();
    let token = format!("x.{number}.r").parse().unwrap();
    set_sequencer(request.headers_mut(), &Sequencer::new(LockName::new("ledger").unwrap(), token, Holder::fresh()));
    request
}

/// Starts a write with token 7, and returns when it waits for more than its first two bytes.
pub(crate) async fn upload(
    service: &Router,
    length: Option<u64>,
) -> (UnboundedSender<Bytes>, JoinHandle<(StatusCode, Bytes)>) {
    let (sender, pieces) = unbounded_channel();
    sender.send("ab".into()).unwrap();
    let response = service.clone().oneshot(write(7, Body::new(Pieces(pieces, length))));
    let response = tokio::spawn(async {
        let response = response.await.unwrap();
        (response.status(), response.collect().await.unwrap().to_bytes())
    });
    // Paused time advances only when every task waits.
    sleep(SECOND).await;
    (sender, response)
}

/// How long the write of a later holder takes.
pub(crate) async fn delay_of_next(service: &Router) -> Duration {
    let started = Instant::now();
    let response = timeout(600 * SECOND, service.clone().oneshot(write(8, "next".into()))).await;
    assert_eq!(response.expect("the later holder is blocked").unwrap().status(), StatusCode::OK);
    started.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_small_body_is_read_before_it_enters_the_fence() {
    let service = service(layer());
    let (sender, response) = upload(&service, Some(4)).await;
    assert_eq!(delay_of_next(&service).await, Duration::ZERO);
    sender.send("cd".into()).unwrap();
    drop(sender);
    assert_eq!(response.await.unwrap().0, StatusCode::PRECONDITION_FAILED);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_stalls_or_trickles_fails() {
    for (length, trickles) in [(None, false), (Some(1 << 30), false), (None, true)] {
        let service = service(layer());
        let (sender, response) = upload(&service, length).await;
        sender.send(vec![0; 1 << 20].into()).unwrap();
        tokio::spawn(async move {
            while !trickles || sender.send("c".into()).is_ok() {
                sleep(SECOND).await;
            }
        });
        assert!(delay_of_next(&service).await <= 11 * SECOND);
        let (status, text) = response.await.unwrap();
        assert!(status.is_client_error() && String::from_utf8_lossy(&text).contains("stalled"), "{status} {text:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_around_the_layer_ends_a_stalled_stream() {
    let service = service(layer());
    let (_sender, response) = upload(&service, None).await;
    response.abort();
    assert_eq!(delay_of_next(&service).await, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_long_upload_that_keeps_sending_is_complete() {
    let (sender, response) = upload(&service(layer()), None).await;
    for _ in 0..100 {
        sender.send(vec![0; 10_000].into()).unwrap();
        sleep(5 * SECOND).await;
    }
    drop(sender);
    assert_eq!(response.await.unwrap(), (StatusCode::OK, "1000002".into()));
}

#[tokio::test(start_paused = true)]
async fn a_body_that_is_read_after_the_response_has_no_limit() {
    let echo = Router::new().route("/ledger", put(async |body: Body| body)).layer(layer());
    let (sender, response) = upload(&echo, None).await;
    sleep(600 * SECOND).await;
    drop(sender);
    assert_eq!(response.await.unwrap(), (StatusCode::OK, "ab".into()));
}

#[tokio::test(start_paused = true)]
async fn the_stall_timeout_can_be_raised() {
    let service = service(layer().stall_timeout(61 * SECOND));
    let _stalled = upload(&service, None).await;
    assert_eq!(delay_of_next(&service).await.as_secs(), 60);
}
