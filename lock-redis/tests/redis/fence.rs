//! The fence for data in Redis.

use lock_conformance::{Random, try_fence};
use lock_core::{FenceMarks, Holder, Realm, Sequencer};
use lock_redis::{ADOPT_FENCE_SCRIPT, FENCE_SCRIPT};
use lock_testkit::RedisServer;

use crate::fixture::name;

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

fn sequencer(lock: &str, tokens: &str) -> Sequencer {
    Sequencer::new(name(lock), tokens.parse().unwrap(), Holder::from_u128(7))
}

#[test]
fn scripts_keep_the_same_marks_as_the_core_across_realms() {
    const REALMS: [&str; 3] = ["a", "b", "c"];
    let server = RedisServer::start(&[]);
    let mut redis = redis::Client::open(server.url()).unwrap().get_connection().unwrap();
    let enter = redis::Script::new(FENCE_SCRIPT);
    let adopt = redis::Script::new(ADOPT_FENCE_SCRIPT);
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let mut model = FenceMarks::default();
        let fence = format!("fence {seed}");
        for step in 0..20 {
            let realm = random.one_of(&REALMS);
            if random.one_in(5) {
                adopt.key(&fence).arg(realm).invoke::<()>(&mut redis).unwrap();
                model = model.adopt(&Realm::new(realm));
            } else {
                // Slowly rising numbers give a mix of stale, equal and new tokens.
                let mode = random.one_of(&["x", "s"]);
                let mut tokens = format!("{mode}.{}.{realm}", step / 8 + random.below(3));
                let second_realm = random.one_of(&REALMS);
                if second_realm != realm && random.one_in(2) {
                    tokens += &format!("+{mode}.{}.{second_realm}", step / 8 + random.below(3));
                }
                let lease = sequencer("job", &tokens);
                let written =
                    enter.key("stock").key(&fence).arg(lease.to_string()).arg("INCR").invoke::<u64>(&mut redis);
                let expected = model.admit(lease.token());
                assert_eq!(written.is_ok(), expected.is_ok(), "seed {seed}: {tokens} after {model}: {written:?}");
                model = expected.unwrap_or(model);
            }
            let stored: String = redis::cmd("GET").arg(&fence).query(&mut redis).unwrap();
            assert_eq!(stored.parse::<FenceMarks>().unwrap(), model, "seed {seed}, step {step}");
        }
    }
}

#[test]
fn sequencer_of_another_lock_is_refused() {
    let server = RedisServer::start(&[]);
    let write = |lock: &str| {
        let lease = sequencer(lock, "x.1.r").to_string();
        server.cli(&["EVAL", FENCE_SCRIPT, "2", "stock", "fence", "LOCK", "stock.eu", &lease, "SET", "1"])
    };
    let refusal = write("stock.us");
    assert!(refusal.starts_with("BADTOKEN"), "{refusal}");
    assert_eq!(write("stock.eu"), "OK");
}

#[test]
fn only_a_bare_token_of_another_realm_is_told_to_pass_the_sequencer() {
    let server = RedisServer::start(&[]);
    let write = |lease: &str| server.cli(&["EVAL", FENCE_SCRIPT, "2", "stock", "fence", lease, "SET", "1"]);
    assert_eq!(write("x.1.old"), "OK");
    let refusal = write("x.2.new");
    assert!(refusal.contains("pass the sequencer") && refusal.contains("adopt the realm"), "{refusal}");
    let refusal = write(&sequencer("stock", "x.2.new").to_string());
    assert!(!refusal.contains("pass the sequencer") && refusal.contains("adopt the realm"), "{refusal}");
}

#[test]
fn unreadable_marks_admit_nobody_even_after_an_adoption() {
    let server = RedisServer::start(&[]);
    for marks in [
        "v3:unknown",
        "x.1.r s.2.other",
        "v2:x.0.upgrade=needed current=r last=r",
        "v2:x.0.upgrade=needed current=r last=r other/1/1 r/9",
    ] {
        server.cli(&["SET", "fence", marks]);
        server.cli(&["EVAL", ADOPT_FENCE_SCRIPT, "1", "fence", "r"]);
        let refusal = server.cli(&["EVAL", FENCE_SCRIPT, "2", "stock", "fence", "x.5.r", "SET", "1"]);
        assert!(refusal.starts_with("FENCED"), "{marks}: {refusal}");
    }
}
