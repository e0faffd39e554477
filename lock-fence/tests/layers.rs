//! The HTTP fence among other layers, and behind an HTTP/2 server.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::routing::put;
use http::StatusCode;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use lock_core::Fence;
use lock_fence::http::{FenceLayer, name_from_path};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tower::{ServiceBuilder, ServiceExt};
use tower_http::limit::RequestBodyLimitLayer;
use tower_http::timeout::TimeoutLayer;

use crate::uploads::{delay_of_next, layer, service, upload, write};

#[tokio::test(start_paused = true)]
async fn timeout_outside_the_fence_keeps_writes_in_order() {
    let written = Arc::new(Mutex::new(Vec::new()));
    let log = written.clone();
    // Like blocking work, the task continues if the handler is dropped.
    let handler = move |seconds: String| async move {
        let work = async move {
            sleep(Duration::from_secs(seconds.parse().unwrap())).await;
            log.lock().unwrap().push(seconds);
        };
        tokio::spawn(work).await.unwrap();
    };
    let timeout = TimeoutLayer::with_status_code(StatusCode::GATEWAY_TIMEOUT, Duration::from_secs(30));
    let service = Router::new().route("/ledger", put(handler)).layer(layer()).layer(timeout);
    assert_eq!(service.clone().oneshot(write(7, "40".into())).await.unwrap().status(), StatusCode::GATEWAY_TIMEOUT);
    assert_eq!(service.oneshot(write(8, "1".into())).await.unwrap().status(), StatusCode::OK);
    assert_eq!(*written.lock().unwrap(), ["40", "1"]);
}

#[tokio::test(start_paused = true)]
async fn body_limit_in_a_separate_layer_keeps_the_stall_timeout() {
    for (limit, seconds) in [(1 << 20, 0), (1 << 30, 9)] {
        let service = service(layer()).layer(RequestBodyLimitLayer::new(limit));
        let _stalled = upload(&service, None).await;
        assert_eq!(delay_of_next(&service).await.as_secs(), seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn buffered_body_above_the_limit_gets_413() {
    let (_sender, response) = upload(&service(layer()).layer(RequestBodyLimitLayer::new(1)), None).await;
    assert_eq!(response.await.unwrap().0, StatusCode::PAYLOAD_TOO_LARGE);
}

#[tokio::test]
async fn unsupported_body_type_logs_one_warning() {
    let log = tempfile::NamedTempFile::new().unwrap();
    // A scoped subscriber can miss an event that another test's thread registers first.
    let subscriber = tracing_subscriber::fmt().with_thread_names(true).with_writer(Mutex::new(log.reopen().unwrap()));
    subscriber.init();
    let layers = ServiceBuilder::new().layer(RequestBodyLimitLayer::new(100)).layer(layer());
    let limited = Router::new().route("/ledger", put(async || ())).layer(layers);
    for service in [service(layer()), limited.clone(), limited] {
        delay_of_next(&service).await;
    }
    let log = std::fs::read_to_string(log.path()).unwrap();
    let thread = std::thread::current();
    let lines: Vec<_> = log.lines().filter(|line| line.contains(thread.name().unwrap())).collect();
    assert!(matches!(lines[..], [line] if line.contains("Limited") && line.contains("Router::layer")), "{log}");
}

#[tokio::test]
async fn nested_router_removes_its_prefix_from_the_name() {
    let service = Router::new().nest("/api", service(FenceLayer::new(Fence::in_memory(), name_from_path)));
    let mut request = write(7, "".into());
    *request.uri_mut() = "/api/ledger".parse().unwrap();
    assert_eq!(service.oneshot(request).await.unwrap().status(), StatusCode::OK);
}

/// Sends concurrent uploads of 5 MiB on one connection, and returns true if all succeed.
async fn uploads_succeed(server: &hyper::server::conn::http2::Builder<TokioExecutor>, count: usize) -> bool {
    let (near, far) = tokio::io::duplex(1 << 16);
    let service = TowerToHyperService::new(service(layer()).layer(DefaultBodyLimit::disable()));
    tokio::spawn(server.serve_connection(TokioIo::new(far), service));
    let (mut client, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near)).await.unwrap();
    tokio::spawn(connection);
    let mut send = |length| {
        let mut request = write(7, vec![0; length].into());
        *request.uri_mut() = "http://fence.test/ledger".parse().unwrap();
        client.send_request(request)
    };
    // The client learns the server's settings.
    send(0).await.unwrap();
    let uploads: JoinSet<_> = (0..count).map(|_| send(5 << 20)).collect();
    uploads.join_all().await.iter().all(|response| response.as_ref().is_ok_and(|response| response.status() == 200))
}

/// The limit that the documentation of `FenceLayer` states, and its remedy.
#[tokio::test(start_paused = true)]
async fn http2_uploads_need_a_connection_window_for_all_streams() {
    let mut server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    assert!(!uploads_succeed(&server, 3).await);
    server.max_concurrent_streams(16).initial_connection_window_size(32 << 20);
    assert!(uploads_succeed(&server, 2).await);
    assert!(uploads_succeed(&server, 20).await);
}
