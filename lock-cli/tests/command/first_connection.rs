//! A server that starts may refuse logins until it has learned its users.

use lock_testkit::{RedisServer, until};

use crate::command::sandbox::{Running, Sandbox, with_long_timeouts};

fn as_new_user(redis: &RedisServer) -> Sandbox {
    Sandbox::at(with_long_timeouts(redis.url()).replace("redis://", "redis://app:secret@"))
}

#[test]
fn refusal_after_an_outage_of_redis_is_retried() {
    let mut redis = RedisServer::start(&[]);
    let sandbox = as_new_user(&redis);
    redis.kill();
    let lines = ["run --wait 1h a true", "elect --wait 1h b true", "acquire --wait 1h --ttl 1m c", "wait --wait 1h d"];
    let commands = lines.map(|line| {
        let log = std::fs::File::create(sandbox.path(line)).unwrap();
        Running::spawn_with_stderr(&mut sandbox.leasehold(&line.split(' ').collect::<Vec<_>>()), log.into())
    });
    let all_print = |text: &str| {
        for line in lines {
            until(&format!("{text:?} from {line}"), || sandbox.read(line).contains(text).then_some(()));
        }
    };
    all_print("cannot connect");
    redis.start_again();
    all_print("password");
    redis.cli(&["acl", "setuser", "app", "on", ">secret", "~*", "&*", "+@all"]);
    for (line, command) in lines.into_iter().zip(commands) {
        assert_eq!(command.end().code, Some(0), "{line}: {}", sandbox.read(line));
    }
}

#[test]
fn first_refusal_by_redis_is_final() {
    let redis = RedisServer::start(&[]);
    let result = as_new_user(&redis).exec(&["run", "--wait", "1h", "a", "true"]);
    assert!(result.code == Some(78) && !result.err.contains("waiting for the store"), "{result:?}");
}
