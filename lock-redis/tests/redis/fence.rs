//! The fence for data in Redis.

use lock_conformance::try_fence;
use lock_core::FenceMarks;
use lock_redis::FENCE_SCRIPT;
use lock_testkit::RedisServer;

#[tokio::test]
async fn script_runs_only_the_commands_that_a_fence_admits() {
    let server = RedisServer::start(&[]);
    let mut redis = redis::Client::open(server.url()).unwrap().get_multiplexed_async_connection().await.unwrap();
    let script = redis::Script::new(FENCE_SCRIPT);
    let mut admitted = 0;
    try_fence(async |name, token| {
        let (fence, token) = (format!("{name}:fence"), token.to_string());
        let written = script.key("written").key(&fence).arg(token).arg("INCR").invoke_async::<u64>(&mut redis).await;
        let marks: String = redis::cmd("GET").arg(&fence).query_async(&mut redis).await.unwrap();
        marks.parse::<FenceMarks>().unwrap();
        match written {
            Ok(_) => admitted += 1,
            Err(ref refusal) => assert_eq!(refusal.code(), Some("FENCED"), "{refusal}"),
        }
        written.is_ok()
    })
    .await;
    assert_eq!(server.cli(&["GET", "written"]), admitted.to_string());
}

#[test]
fn malformed_token_is_refused() {
    let server = RedisServer::start(&[]);
    let output = server.cli(&["EVAL", FENCE_SCRIPT, "2", "stock", "stock:fence", "42", "SET", "1"]);
    assert!(output.contains("BADTOKEN this is no fencing token: 42"), "{output}");
    assert_eq!(server.cli(&["DBSIZE"]), "0");
}

#[test]
fn tokens_are_compared_by_value() {
    let server = RedisServer::start(&[]);
    let write = |token: &str| server.cli(&["EVAL", FENCE_SCRIPT, "2", "stock", "fence", token, "SET", "1"]);
    assert_eq!(write("x.10.r"), "OK");
    assert!(write("x.007.r").starts_with("FENCED"));
    assert!(write("x.18446744073709551616.r").starts_with("BADTOKEN"));
    // An earlier version stored such marks.
    server.cli(&["SET", "fence", "x.007.r s.008.r"]);
    assert_eq!(write("x.11.r"), "OK");
    assert_eq!(server.cli(&["GET", "fence"]), "x.11.r");
}

#[test]
fn large_counters_are_exact_and_long_commands_are_refused() {
    let server = RedisServer::start(&[]);
    let run =
        |command: &[&str]| server.cli(&[&["EVAL", FENCE_SCRIPT, "2", "stock", "fence", "x.1.r"], command].concat());
    let refusal = run(&[&["RPUSH"][..], &["x"; 8_000]].concat());
    assert!(refusal.contains("split the command"), "{refusal}");
    assert_eq!(server.cli(&["DBSIZE"]), "0");
    assert_eq!(run(&["INCRBY", "9007199254740993"]), "9007199254740993");
    server.cli(&["DEL", "stock"]);
    assert_eq!(run(&["hincrby", "field", "-9007199254740993"]), "-9007199254740993");
}
