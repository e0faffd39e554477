//! The scripts under the rules of other servers, which a prelude imitates on Redis.

use lock_testkit::RedisServer;

const SHARE: &[&str] = &["read", "lease", "compare", "next_token", "queue", "share"];
const SHARE_KEYS: &[&str] = &["lock", "counter", "tombstone", "shares", "mark", "queue"];
const FIRST: &str = "11111111111111111111111111111111";
const SECOND: &str = "22222222222222222222222222222222";
const THIRD: &str = "33333333333333333333333333333333";
const OLD_TTL: &str = "60000";
const NEW_TTL: &str = "600000";

/// Runs these script files after `prelude`, which may replace the functions of `redis`. The originals are in `real`.
fn run(server: &RedisServer, prelude: &str, files: &[&str], keys: &[&str], arguments: &[&str]) -> String {
    let mut text = format!("local real = redis local redis = setmetatable({{}}, {{__index = real}}) {prelude}\n");
    for file in files {
        let path = format!("{}/src/layout/scripts/{file}.lua", env!("CARGO_MANIFEST_DIR"));
        text += &std::fs::read_to_string(path).unwrap();
    }
    server.cli(&[&["EVAL", &text, &keys.len().to_string()], keys, arguments].concat())
}

fn share(server: &RedisServer, prelude: &str, holder: &str, ttl: &str, limit: &str) -> String {
    run(server, prelude, SHARE, SHARE_KEYS, &[holder, ttl, "", "0", "1", "", limit])
}

/// Expires the keys that still have their old TTL before the script's `nth` call, as Kvrocks can.
fn expiring_at(nth: u32) -> String {
    format!(
        "local calls = 0
        redis.call = function(...)
          calls = calls + 1
          for _, key in ipairs(KEYS) do
            local left = real.call('PTTL', key)
            if calls == {nth} and left > 0 and left < 2 * {OLD_TTL} then real.call('DEL', key) end
          end
          return real.call(...)
        end"
    )
}

#[test]
fn permits_need_neither_bare_error_codes_nor_lua_5_1() {
    let prefixed_errors = "redis.pcall = function(...)
          local reply = real.pcall(...)
          return type(reply) == 'table' and reply.err and {err = 'Invalid argument: ' .. reply.err} or reply
        end";
    let strict_min = "local math = setmetatable({min = function(a, b) return a < b and a or b end}, {__index = math})";
    let server = RedisServer::start(&[]);
    for prelude in [prefixed_errors, strict_min] {
        server.cli(&["FLUSHALL"]);
        for (holder, limit, expected) in [(FIRST, "2", "granted"), (SECOND, "10", "granted"), (THIRD, "10", "held")] {
            let reply = share(&server, prelude, holder, OLD_TTL, limit);
            assert!(reply.starts_with(expected), "{reply}");
        }
    }
}

#[test]
fn granted_permit_is_stored_although_keys_expire_during_the_script() {
    let server = RedisServer::start(&[]);
    for holder in [FIRST, SECOND] {
        for nth in 1..25 {
            server.cli(&["FLUSHALL"]);
            share(&server, "", FIRST, OLD_TTL, "2");
            let reply = share(&server, &expiring_at(nth), holder, NEW_TTL, "2");
            // Keys that vanish between two reads can look like another program's lock, which only causes a retry.
            if !reply.starts_with("held") {
                assert!(reply.starts_with("granted"), "call {nth}: {reply}");
                assert_ne!(server.cli(&["ZSCORE", "lock", holder]), "", "call {nth}");
                assert_ne!(server.cli(&["HGET", "shares", holder]), "", "call {nth}");
            }
        }
    }
}

#[test]
fn lock_that_expires_during_a_script_is_neither_unprotected_nor_endless() {
    const REQUEST: &[&str] = &["read", "compare", "next_token", "queue", "request"];
    const GIVEN: &str = " local lock, counter, tombstone, queue_key = unpack(KEYS)
        local holder, ttl, ending, known, new, place, number, entry = unpack(ARGV)";
    let server = RedisServer::start(&[]);
    let hold = || server.cli(&["SET", "lock", &format!("{FIRST}.1"), "PX", OLD_TTL]);
    for nth in 1..5 {
        let prelude = expiring_at(nth);

        hold();
        let keys = ["lock", "counter", "tombstone", "queue"];
        run(
            &server,
            &(prelude.clone() + GIVEN),
            REQUEST,
            &keys,
            &[&format!("{FIRST}."), NEW_TTL, "", "0", "1", "", ""],
        );
        let remaining: i64 = server.cli(&["PTTL", "lock"]).parse().unwrap();
        assert!(remaining > OLD_TTL.parse::<i64>().unwrap(), "call {nth} of a repeated request left {remaining} ms");

        hold();
        let renewed =
            run(&server, &prelude, &["read", "lease", "renew_shares"], &["lock", "shares"], &[FIRST, NEW_TTL]);
        assert_eq!(renewed, server.cli(&["EXISTS", "lock"]), "call {nth} of a renewal");

        hold();
        let renewed = run(&server, &prelude, &["read", "renew"], &["lock"], &[&format!("{FIRST}."), NEW_TTL]);
        assert_eq!(renewed, server.cli(&["EXISTS", "lock"]), "call {nth} of a plain renewal");

        hold();
        assert_eq!(run(&server, &prelude, &["read", "lease", "publish"], &["lock"], &[FIRST, ".{}", "values"]), "1");
        assert_ne!(server.cli(&["PTTL", "lock"]), "-1", "call {nth} of publishing");
    }
}
