//! The store on MinIO: configuration mistakes, damaged data, and its number of calls.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue should panic")]

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use lock_cas::{Backend as _, Update};
use lock_conformance::steps::{grant, name};
use lock_core::{Claim, Clock, ErrorKind, LockStore as _, Locks, Result};
use lock_object_store::{S3Config, S3Store};
use lock_testkit::{Minio, Server as _};

const POLICY: &str = include_str!("../../docs/deploy/s3-policy.json");
const LONG: Duration = Duration::from_secs(600);

static MINIO: LazyLock<Minio> = LazyLock::new(Minio::start);

async fn open(url: &str) -> Result<S3Store> {
    let config = S3Config::from_url(&format!("{url}&connect_timeout=30s&response_timeout=30s").parse()?)?;
    lock_object_store::connect(config, &Clock::system()).await
}

async fn assert_refused(url: &str, kind: ErrorKind, expected: &str) {
    let error = open(url).await.unwrap_err();
    let text = error.to_string();
    assert_eq!(error.kind(), kind, "{text}");
    assert!(text.contains(expected) && !text.contains('\n'), "{text}");
    let secret = url.split([':', '@']).nth(2).unwrap();
    assert!(!format!("{error:?}").contains(secret), "{error:?}");
}

/// Returns the URL of a store behind an HTTP proxy that drops this request header, and the proxy's request lines.
///
/// The header is signed, so the proxy also drops the signature and uses a public bucket.
fn proxied(bucket: &str, dropped: &'static str) -> (String, Arc<Mutex<Vec<String>>>) {
    let public = POLICY.replace("locks", bucket).replace("\"Effect\"", r#""Principal": "*", "Effect""#);
    assert_eq!(MINIO.request("PUT", &format!("/{bucket}"), "").unwrap().0, 200);
    assert_eq!(MINIO.request("PUT", &format!("/{bucket}?policy="), &public).unwrap().0, 204);
    let (listener, requests) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(Vec::new())));
    let url = format!("s3://{}@{bucket}/app?endpoint=http://{}", Minio::LOGIN, listener.local_addr().unwrap());
    let seen = requests.clone();
    let forward = move |mut client: TcpStream| -> io::Result<u64> {
        let (mut reader, mut server) = (BufReader::new(&client), TcpStream::connect(("127.0.0.1", MINIO.ports()[0]))?);
        let mut head: Vec<_> =
            (&mut reader).lines().map_while(io::Result::ok).take_while(|it| !it.is_empty()).collect();
        seen.lock().unwrap().extend(head.first().cloned());
        head.retain(|line| ![dropped, "authorization", "x-amz-"].iter().any(|name| line.starts_with(name)));
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).unwrap_or(0);
        server.write_all((head.join("\r\n") + "\r\nconnection: close\r\n\r\n").as_bytes())?;
        io::copy(&mut reader.take(length), &mut server)?;
        io::copy(&mut server, &mut client)
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(forward(client))));
    (url, requests)
}

#[tokio::test]
async fn missing_bucket_or_privilege_error_hides_secrets() {
    let url = MINIO.url("app/mistakes");
    let missing = url.replace("@locks", "@missing");
    assert_refused(&missing, ErrorKind::InvalidConfig, "NoSuchBucket; create the bucket").await;
    assert_refused(&url.replace("testsecret", "wr0ngsecret"), ErrorKind::Denied, "check the access key").await;
    let read_only = MINIO.url_with_policy("app/mistakes", &POLICY.replace(", \"s3:PutObject\"", ""));
    assert_refused(&read_only, ErrorKind::Denied, "s3:PutObject").await;
    assert_refused(&MINIO.url_with_policy("other", POLICY), ErrorKind::Denied, "s3:GetObject").await;
}

#[tokio::test]
async fn invalid_url_values_are_refused() {
    let url = MINIO.url("app/values");
    for (url, expected) in [
        (url.replace("http://", ""), "invalid endpoint"),
        (url.replace("http://", "http://user:testsecret%40"), "invalid endpoint"),
        (url.replace("testuser", "test%0Auser"), "control character"),
        (url.replace("app/", "app/../"), "invalid prefix"),
        (format!("{url}&region=eu%20west"), "invalid region"),
    ] {
        assert_refused(&url, ErrorKind::InvalidConfig, expected).await;
    }
}

#[tokio::test]
async fn server_that_ignores_a_condition_is_refused() {
    for (header, expected) in [("if-match", "a write on an old version"), ("if-none-match", "a create of an existing")]
    {
        assert_refused(&proxied(header, header).0, ErrorKind::InvalidConfig, expected).await;
    }
}

#[tokio::test]
async fn custom_endpoint_needs_a_declaration_for_correctness() {
    let url = MINIO.url("app/durable");
    let error = Locks::new(open(&url).await.unwrap()).for_correctness().unwrap_err().to_string();
    assert!(error.contains("durable=true"), "{error}");
    Locks::new(open(&format!("{url}&durable=true")).await.unwrap()).for_correctness().unwrap();
}

#[tokio::test]
async fn unparsable_record_is_an_error_and_is_kept() {
    let locks = Locks::new(open(&MINIO.url("app/damaged")).await.unwrap());
    assert_eq!(MINIO.request("PUT", "/locks/app/damaged/job", "not a record").unwrap().0, 200);
    assert_eq!(locks.lock("job").try_acquire().await.unwrap_err().kind(), ErrorKind::Protocol);
    assert_eq!(MINIO.request("GET", "/locks/app/damaged/job", "").unwrap().1, "not a record");
}

#[tokio::test]
async fn tokens_rise_after_a_record_is_deleted() {
    let store = open(&MINIO.url("app/deleted")).await.unwrap();
    let first = grant(&store, &Claim::new(name("job"), LONG)).await;
    // Only a record that is older than the resolution of the server's clock is covered.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(MINIO.request("DELETE", "/locks/app/deleted/job", "").unwrap().0, 204);
    let second = grant(&store, &Claim::new(name("job"), LONG)).await;
    assert!(second.realm() == first.realm() && second.number() > first.number(), "{first} then {second}");
}

#[tokio::test]
async fn uncontended_cycle_costs_two_reads_and_two_writes() {
    const PRIORITY_CHECK_INTERVAL: Duration = Duration::from_millis(250);
    let (url, requests) = proxied("counted", "no-such-header");
    let locks = Locks::builder(open(&url).await.unwrap()).ttl(LONG).build();
    let started = Instant::now();
    locks.lock("job").run(async |_| ()).await.unwrap();
    requests.lock().unwrap().clear();
    locks.lock("job").run(async |_| ()).await.unwrap();
    let elapsed = started.elapsed();

    let requests = requests.lock().unwrap().clone();
    let count = |prefix: &str| requests.iter().filter(|line| line.starts_with(prefix)).count();
    assert_eq!(count("GET /counted/app/job "), 1, "{requests:?}");
    assert_eq!(count("GET /counted/app/lh-queue."), 1, "{requests:?}");
    assert_eq!(count("PUT /counted/app/job "), 2, "{requests:?}");
    // A grant also reads the priority record, but only if its last check is older than the interval.
    let priority_reads = count("GET /counted/app/lh-priority.");
    assert!(priority_reads <= usize::from(elapsed >= PRIORITY_CHECK_INTERVAL), "{requests:?} in {elapsed:?}");
    assert_eq!(requests.len(), 4 + priority_reads, "{requests:?}");
}

#[tokio::test]
async fn listing_continues_after_a_full_page() {
    let store = open(&MINIO.url("app/paged")).await.unwrap();
    // Queue records, which a listing does not decode.
    let filler = Update::new(String::new());
    for number in 0..1000 {
        store.backend().write(&format!("lh-queue.{number}"), None, &filler).await.unwrap().unwrap();
    }
    for text in ["a", "z"] {
        grant(&store, &Claim::new(name(text), LONG)).await;
    }
    assert_eq!(store.list_all(LONG).await.unwrap().locks.len(), 2);
    assert!(store.backend().keys().await.unwrap().contains(&"z".to_owned()));
}
