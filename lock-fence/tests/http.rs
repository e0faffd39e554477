//! Tests which requests the HTTP layer admits, how long it holds the pass, and its error responses.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use http::{Method, Request, Response, StatusCode};
use lock_core::{Fence, FencingToken, Holder, LockName, Sequencer};
use lock_fence::http::{FenceLayer, SEQUENCER, name_from_path, set_sequencer};
use tokio::sync::Notify;
use tower::{Layer, Service, ServiceExt, service_fn};

fn sequencer(name: &str, token: &str) -> Sequencer {
    Sequencer::new(LockName::new(name).unwrap(), token.parse().unwrap(), Holder::fresh())
}

fn request(method: Method, path: &str, proof: Option<&Sequencer>) -> Request<String> {
    let mut request = Request::new(String::new());
    (*request.method_mut(), *request.uri_mut()) = (method, path.parse().unwrap());
    if let Some(proof) = proof {
        set_sequencer(request.headers_mut(), proof);
    }
    request
}

fn write(name: &str, token: &str) -> Request<String> {
    request(Method::PUT, &format!("/{name}"), Some(&sequencer(name, token)))
}

/// A fenced service that uses the path as the lock name. Its handler responds with the request's token.
fn service(
    fence: &Fence,
) -> impl Service<Request<String>, Response = Response<String>, Error = Infallible, Future: Send> + Clone {
    let layer = FenceLayer::new(fence.clone(), name_from_path);
    layer.layer(service_fn(async |request: Request<String>| {
        let lease = request.extensions().get::<Sequencer>();
        Ok(Response::new(lease.map_or_else(|| "no lease".to_owned(), |lease| lease.token().to_string())))
    }))
}

async fn answer(fence: &Fence, request: Request<String>) -> (StatusCode, String) {
    let response = service(fence).oneshot(request).await.unwrap();
    (response.status(), response.into_body())
}

#[tokio::test]
async fn stale_writer_is_rejected_with_a_remedy() {
    let fence = Fence::in_memory();
    assert_eq!(answer(&fence, write("ledger", "x.8.r")).await, (StatusCode::OK, "x.8.r".to_owned()));
    let (status, text) = answer(&fence, write("ledger", "x.7.r")).await;
    assert_eq!(status, StatusCode::PRECONDITION_FAILED);
    assert!(text.contains("x.7.r") && text.contains("acquire the lock again") && text.lines().count() == 1, "{text}");
    assert_eq!(answer(&fence, write("other", "x.1.r")).await.0, StatusCode::OK, "tokens are tracked per name");
}

#[tokio::test]
async fn missing_or_invalid_sequencer_is_rejected() {
    let fence = Fence::in_memory();
    let put = |proof| request(Method::PUT, "/ledger", proof);
    let mut malformed = put(None);
    malformed.headers_mut().insert(SEQUENCER, "42".parse().unwrap());
    let mut doubled = write("ledger", "x.1.r");
    doubled.headers_mut().append(SEQUENCER, sequencer("ledger", "x.9.r").to_string().parse().unwrap());
    let nameless = request(Method::PUT, "/", None);
    for (request, status, says) in [
        (put(None), StatusCode::PRECONDITION_REQUIRED, "\"ledger\""),
        (malformed, StatusCode::BAD_REQUEST, "\"42\" is not a sequencer"),
        (doubled, StatusCode::BAD_REQUEST, "more than once"),
        (put(Some(&sequencer("other", "x.9.r"))), StatusCode::BAD_REQUEST, "for the lock \"other\""),
        (nameless, StatusCode::BAD_REQUEST, "is empty"),
    ] {
        let (refused, text) = answer(&fence, request).await;
        assert_eq!(refused, status, "{text}");
        assert!(text.contains(says) && text.lines().count() == 1, "{text}");
    }
    assert_eq!(fence.list().unwrap(), [], "a rejected request recorded a token");
}

#[tokio::test]
async fn every_spelling_of_a_path_needs_the_same_lock() {
    let (fence, proof) = (Fence::in_memory(), sequencer("my file", "x.1.r"));
    for path in ["/my%20file", "/%6Dy%20fil%65", "//my%20file?page=2"] {
        assert_eq!(answer(&fence, request(Method::PUT, path, Some(&proof))).await.0, StatusCode::OK, "{path}");
    }
}

#[tokio::test]
async fn reads_bypass_the_fence() {
    let fence = Fence::in_memory();
    let pass = fence.admit(&sequencer("ledger", "x.8.r")).await.unwrap();
    for method in [Method::GET, Method::HEAD, Method::OPTIONS] {
        let read = request(method, "/ledger", None);
        assert_eq!(answer(&fence, read).await, (StatusCode::OK, "no lease".to_owned()));
    }
    drop(pass);
}

#[tokio::test]
async fn unavailable_fence_returns_503_without_its_path() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("ledger.fence");
    let fence = Fence::open(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    let (status, text) = answer(&fence, write("ledger", "x.1.r")).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(!text.contains("ledger.fence"), "{text}");
}

/// A handler that blocks until the test resumes it.
#[derive(Default)]
struct Slow {
    begun: Notify,
    go_on: Notify,
}

/// Calls a service with a slow handler, and returns once the handler has started.
async fn begin(fence: &Fence, slow: &Arc<Slow>) -> Pin<Box<dyn Future<Output = StatusCode> + Send>> {
    let layer = FenceLayer::new(fence.clone(), |_| "ledger".to_owned());
    let handler = slow.clone();
    let mut service = layer.layer(service_fn(move |_: Request<String>| {
        let slow = handler.clone();
        async move {
            slow.begun.notify_one();
            slow.go_on.notified().await;
            Ok::<_, Infallible>(Response::new(String::new()))
        }
    }));
    poll_fn(|context| service.poll_ready(context)).await.unwrap();
    let response = service.call(write("ledger", "x.7.r"));
    let mut response = Box::pin(async move { response.await.unwrap().status() });
    tokio::select! {
        status = &mut response => panic!("the request ended early with {status}"),
        () = slow.begun.notified() => {}
    }
    response
}

fn is_pending(future: Pin<&mut impl Future>) -> bool {
    matches!(future.poll(&mut Context::from_waker(Waker::noop())), Poll::Pending)
}

#[tokio::test]
async fn a_later_holder_waits_until_the_response_is_ready() {
    let (fence, slow) = (Fence::in_memory(), Arc::new(Slow::default()));
    let response = begin(&fence, &slow).await;
    let later = sequencer("ledger", "x.8.r");
    let mut later = pin!(fence.admit(&later));
    assert!(is_pending(later.as_mut()), "two writers were admitted at once");
    slow.go_on.notify_one();
    assert_eq!(response.await, StatusCode::OK);
    drop(later.await.unwrap());
}

#[tokio::test]
async fn disconnect_keeps_the_pass_until_the_handler_ends() {
    let (fence, slow) = (Fence::in_memory(), Arc::new(Slow::default()));
    drop(begin(&fence, &slow).await);
    let later = sequencer("ledger", "x.8.r");
    let mut later = pin!(fence.admit(&later));
    for _ in 0..100 {
        assert!(is_pending(later.as_mut()), "two writers were admitted at once");
        tokio::task::yield_now().await;
    }
    slow.go_on.notify_one();
    drop(later.await.unwrap());
}

#[tokio::test]
async fn handler_panic_propagates_and_releases_the_pass() {
    let fence = Fence::in_memory();
    let layer = FenceLayer::new(fence.clone(), |_| "ledger".to_owned());
    let service = layer.layer(service_fn(async |request: Request<String>| match request.method() {
        &Method::PUT => panic!("this handler panics"),
        _ => Ok::<_, Infallible>(Response::new(String::new())),
    }));
    let panicked = tokio::spawn(service.oneshot(write("ledger", "x.7.r"))).await.unwrap_err();
    assert_eq!(panicked.into_panic().downcast_ref(), Some(&"this handler panics"));
    let token: FencingToken = "x.7.r".parse().unwrap();
    drop(fence.enter(&LockName::new("ledger").unwrap(), &token).await.unwrap());
}

#[test]
fn runtime_shutdown_does_not_free_the_pass_of_a_running_handler() {
    let (fence, started) = (Fence::in_memory(), Arc::new(Notify::new()));
    let start = started.clone();
    let handler = service_fn(move |_: Request<String>| {
        start.notify_one();
        std::future::pending::<Result<Response<String>, Infallible>>()
    });
    let service = FenceLayer::new(fence.clone(), name_from_path).layer(handler);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.spawn(service.oneshot(write("ledger", "x.1.r")));
    runtime.block_on(started.notified());
    drop(runtime);
    let later = sequencer("ledger", "x.2.r");
    assert!(pin!(fence.admit(&later)).poll(&mut Context::from_waker(Waker::noop())).is_pending());
}
