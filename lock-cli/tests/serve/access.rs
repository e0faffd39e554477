//! What the server refuses, and what it does not write or show.

use std::fs;

use lock_testkit::RedisServer;

use crate::serve::fixture::{QUEUED_NAME, Store, sample};

const PATHS: [&str; 7] = ["/", "/page.json", "/metrics", "/api/list", "/api/jobs", "/api/doctor", "/leader/a"];

#[test]
fn foreign_hosts_and_writes_are_refused() {
    let store = Store::sqlite();
    let server = store.serve(&["--allow-host", "locks.example"]);
    for path in PATHS {
        assert_eq!(server.send(&format!("GET {path}"), &["Host: other.example"]).status, 403, "{path}");
        assert_eq!(server.send(&format!("POST {path}"), &[]).status, 405, "{path}");
    }
    for host in ["Host: localhost:8000", "Host: locks.example"] {
        let page = server.send("GET /", &[host]);
        assert_eq!(page.status, 200, "{host}");
        assert!(page.headers["content-security-policy"].starts_with("default-src 'none'; script-src 'self';"));
    }
    assert_eq!(server.get("/missing").status, 404);
}

#[test]
fn token_is_required_except_for_the_health_check() {
    let store = Store::sqlite();
    fs::write(store.path("token"), "0123456789abcdef\n").unwrap();
    let server = store.serve(&["--token-file", "token"]);
    server.wait_for_status("/healthz", 200);
    for path in PATHS {
        for headers in [&[][..], &["Authorization: Bearer 0123456789abcde"], &["Authorization: Basic Og=="]] {
            let response = server.send(&format!("GET {path}"), headers);
            assert!(response.status == 401 && response.headers.contains_key("www-authenticate"), "{response:?}");
        }
    }
    // The second is "me:0123456789abcdef".
    for header in ["Authorization: Bearer 0123456789abcdef", "Authorization: Basic bWU6MDEyMzQ1Njc4OWFiY2RlZg=="] {
        assert_eq!(server.send("GET /api/list", &[header]).status, 200, "{header}");
    }
}

#[test]
fn mistakes_end_the_command_with_a_remedy() {
    let store = Store::sqlite();
    fs::write(store.path("short"), "secret\n").unwrap();
    let server = store.serve(&[]);
    let taken = format!("127.0.0.1:{}", server.port);
    for (args, code, remedy) in [
        (&["--listen", "0.0.0.0:0"][..], 64, "--token-file"),
        (&["--listen", "9185"], 64, "127.0.0.1:9185"),
        (&["--interval", "0s"], 64, "100ms to 1h"),
        (&["--allow-host", "http://a"], 64, "without a scheme"),
        (&["--token-file", "short"], 78, "openssl rand"),
        (&["--token-file", "missing"], 78, "cannot read the --token-file"),
        (&["--listen", &taken], 71, "--listen"),
        (&["--listen", "127.0.0.1:0", "--store", "sqlite:missing.db"], 78, "does not exist"),
    ] {
        let output = store.output(&[&["serve", "-q"], args].concat());
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(code) && error.contains(remedy), "{args:?}: {error}");
        assert!(error.lines().count() == 1 && !error.contains("secret"), "{args:?}: {error}");
    }
}

#[test]
fn address_is_not_announced_for_a_missing_file() {
    let output = Store::sqlite().output(&["serve", "--listen", "127.0.0.1:0", "--store", "sqlite:missing.db"]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.lines().count() == 1 && error.contains("init"), "{error}");
}

#[test]
fn replaced_token_opens_a_password_dialog_only_on_a_reload() {
    let store = Store::sqlite();
    fs::write(store.path("token"), "0123456789abcdef").unwrap();
    let server = store.serve(&["--token-file", "token"]);
    let challenge = |request, headers| server.send(request, headers).headers["www-authenticate"].clone();
    let replaced = ["Authorization: Basic Og=="];
    assert!(challenge("GET /page.json", &replaced).starts_with("Bearer "));
    // After the first refusal, a browser sends no password.
    assert!(challenge("GET /page.json", &[]).starts_with("Bearer "));
    assert!(challenge("GET /", &replaced).starts_with("Basic "));
}

#[test]
fn token_file_without_a_token_admits_only_probes() {
    let store = Store::sqlite();
    let file = store.path("token");
    fs::write(&file, "0123456789abcdef").unwrap();
    let server = store.serve(&["--token-file", "token"]);
    let status = |path: &str| server.send(&format!("GET {path}"), &["Authorization: Bearer 0123456789abcdef"]).status;
    for text in [None, Some(""), Some("short")] {
        match text {
            Some(text) => fs::write(&file, text).unwrap(),
            None => fs::remove_file(&file).unwrap(),
        }
        assert_eq!(PATHS.map(status), [503; PATHS.len()], "{text:?}");
        server.wait_for_status("/healthz", 200);
    }
    assert_eq!(server.log().matches("--token-file").count(), 1, "{}", server.log());
    fs::write(&file, "0123456789abcdef").unwrap();
    assert_eq!(status("/"), 200);
}

#[test]
fn token_from_a_pipe_stays_valid() {
    let store = Store::sqlite();
    let pipe = store.path("token");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    std::thread::spawn(move || fs::write(pipe, "0123456789abcdef").unwrap());
    let server = store.serve(&["--token-file", "token"]);
    for _ in 0..2 {
        assert_eq!(server.send("GET /", &["Authorization: Bearer 0123456789abcdef"]).status, 200);
    }
}

#[test]
fn read_only_redis_user_sees_everything_but_secrets() {
    let redis = RedisServer::start(&["--user", "viewer", "on", ">S3cret", "~*", "&*", "+@all", "-@write"]);
    let store = Store::redis(&redis);
    let name = "postgres://app:S3cret@db/app";
    // The command refuses such a name, but a program may store it.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let locks = leasehold::connect(&store.url).await.unwrap();
        let job = locks.lock(name).once_for("today");
        job.run_once(async |_| std::io::Result::Ok(())).await.unwrap().transpose().unwrap();
        let _holder = locks.lock(name).ttl(std::time::Duration::from_secs(3600)).acquire().await.unwrap().detach();
    });
    store.acquire(QUEUED_NAME);
    let _waiter = store.start_waiter();
    let viewer = Store::at(store.url.replace("redis://", "redis://viewer:S3cret@"));
    let server = viewer.serve(&[]);
    server.wait_for("/metrics", |metrics| sample(metrics, "leasehold_store_waiters") == Some(1.0));
    assert_eq!(server.get("/api/jobs").json()[0]["state"], "succeeded");
    for text in PATHS.map(|path| server.get(path).body).into_iter().chain([server.log()]) {
        assert!(!text.contains("S3cret"), "{text}");
    }
    assert_eq!(server.get("/page.json?filter=S3cret").json()["scan"]["matching_locks"], 0);
}

#[test]
fn privileged_redis_user_writes_nothing() {
    // Without snapshots, the count of changes is never reset.
    let redis = RedisServer::start(&["--save", ""]);
    let store = Store::redis(&redis);
    store.run_job("report", "true");
    store.acquire("a");
    let changes = || {
        let info = redis.cli(&["INFO", "persistence"]);
        info.lines().find_map(|line| line.strip_prefix("rdb_changes_since_last_save:")?.trim().parse::<u64>().ok())
    };
    let (before, server) = (changes(), store.serve(&[]));
    server.wait_for_status("/healthz", 200);
    assert_eq!(PATHS.map(|path| server.get(path).status), [200; PATHS.len()]);
    assert!(before > Some(0));
    assert_eq!(changes(), before);
}
