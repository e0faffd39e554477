//! The read-only users in `docs/deploy/read-only` see what an administrator sees.

mod users;

use std::collections::BTreeSet;

use lock_testkit::{Process, equal, wait_until};
use serde_json::Value;

use self::users::Users;
use crate::deployment::Settings;
use crate::host::{Host, get};

const SCHEDULE: &str = "0 3 1 1 *";

macro_rules! stores {
    ($($name:ident => $users:expr,)+) => {
        $(#[test]
        fn $name() {
            sees_the_same(&$users);
        })+
    };
}

stores! {
    redis => users::redis(users::documented_redis_rules()),
    redis_with_read_keys => users::redis("%R~* +@all"),
    redis_with_scripts => users::redis("~lock:* +@read +@connection +@scripting +info +time +config|get"),
    redis_with_read_commands => users::redis("~* +@read +@connection").without_diagnosis(),
    redis_sentinel => users::redis_sentinel(),
    redis_cluster => users::redis_cluster(),
    redis_redlock => users::redlock(),
    postgres => users::postgres(),
    mysql => users::mysql(),
    etcd => users::etcd(),
    zk => users::zookeeper(),
    consul => users::consul(),
    kubernetes => users::kubernetes(),
    s3 => users::s3(),
    azure => users::azure(),
}

fn sees_the_same(users: &Users) {
    let admin = host(&users.admin_url);
    succeed(&admin, &["init"]);
    // Some stores write their realm only with the first lock.
    succeed(&admin, &["run", "first", "true"]);
    let reader = host(&(users.create_reader)());
    let (names, _processes) = fill(&admin, users);

    let mut commands = vec![vec!["list", "--json"]];
    commands.extend(names.iter().map(|name| vec!["status", "--json", name]));
    if users.has_jobs_and_queues {
        commands.extend([vec!["jobs", "--json"], vec!["status", "--json", "nightly"]]);
    }
    for command in &commands {
        // A busy machine can make a waiter's entry lapse for a moment.
        wait_until(&format!("the same {command:?}"), || same(json(&reader, command), json(&admin, command)));
    }

    let servers = [&admin, &reader].map(|host| host.start("serve.log", &["serve", "--listen", "127.0.0.1:0"]));
    let [admin_port, reader_port] = [&admin, &reader].map(|host| host.port_in("serve.log"));
    for path in ["/api/list", "/api/jobs"] {
        wait_until(&format!("the same {path}"), || same(api(reader_port, path), api(admin_port, path)));
    }
    if users.has_diagnosis {
        let [seen, expected] = [reader_port, admin_port].map(|port| api(port, "/api/doctor"));
        assert_eq!(promises(&seen), promises(&expected), "{seen}");
        assert!(problems(&seen).is_subset(&problems(&expected)), "{seen}");
    }
    drop(servers);

    let mut writes = vec![vec!["run", "--wait", "0s", "other", "true"], vec!["break", "--now", "lock"]];
    if users.has_jobs_and_queues {
        writes.push(vec!["clear", "nightly", "--schedule", SCHEDULE]);
    }
    for command in &writes {
        let refused = reader.leasehold(command).output().unwrap();
        assert_eq!(refused.status.code(), Some(78), "{command:?}: {refused:?}");
    }
    // The user of an application must not pass for healthy if it can only read.
    let doctor = reader.leasehold(&["doctor"]).output().unwrap();
    assert!(!doctor.status.success(), "{doctor:?}");
}

fn host(url: &str) -> Host {
    let variables = vec![("AWS_EC2_METADATA_DISABLED", "true")];
    Host::new(Settings { variables, ..Settings::at(url, "") })
}

/// Creates each kind of holder and record that the store has. Returns the held names, and the processes that hold them.
fn fill(admin: &Host, users: &Users) -> (Vec<&'static str>, Vec<Process>) {
    succeed(admin, &["run", "--hold-at-least", "10m", "vacant", "true"]);
    let mut holders = vec![("lock", vec!["run"])];
    if users.has_readers {
        holders.push(("read", vec!["run", "--read"]));
    }
    if users.has_jobs_and_queues {
        holders.extend([("permit", vec!["run", "--slots", "2"]), ("leader", vec!["elect", "--value", "here"])]);
        let failed = admin.leasehold(&["run", "--schedule", SCHEDULE, "nightly", "false"]).status().unwrap();
        assert_eq!(failed.code(), Some(1));
        assert_eq!(json(admin, &["jobs", "--json"])[0]["state"], "failed");
    }
    let mut names = vec!["vacant"];
    let mut processes = Vec::new();
    for (name, command) in holders {
        processes.push(admin.start(&format!("{name}.log"), &[&command[..], &[name, "sleep", "600"]].concat()));
        wait_until(name, || equal(json(admin, &["status", "--json", name])["held"].clone(), true));
        names.push(name);
    }
    if users.has_jobs_and_queues {
        processes.push(admin.start("waiter.log", &["run", "lock", "true"]));
        wait_until("the waiter", || json(admin, &["status", "--json", "lock"])["waiters"][0].is_object());
    }
    assert_eq!(json(admin, &["list", "--json"]).as_array().unwrap().len(), names.len());
    (names, processes)
}

fn succeed(host: &Host, arguments: &[&str]) -> Vec<u8> {
    let output = host.leasehold(arguments).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn json(host: &Host, arguments: &[&str]) -> Value {
    serde_json::from_slice(&succeed(host, arguments)).unwrap()
}

fn api(port: u16, path: &str) -> Value {
    let response = wait_until(path, || {
        let response = get(port, path, "");
        if response.starts_with("HTTP/1.1 200") { Ok(response) } else { Err(response) }
    });
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn same(seen: Value, expected: Value) -> Result<(), String> {
    let (seen, expected) = (without_durations(seen), without_durations(expected));
    if seen == expected { Ok(()) } else { Err(format!("{seen} instead of {expected}")) }
}

/// Replaces each duration by whether it is known.
fn without_durations(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_durations).collect(),
        Value::Object(fields) => {
            let replace = |(key, value): (String, Value)| {
                let value = if key.ends_with("_ms") { value.is_number().into() } else { without_durations(value) };
                (key, value)
            };
            fields.into_iter().map(replace).collect()
        }
        other => other,
    }
}

/// The guarantees without the limits of a lease, which Consul tells only a token that may open a session.
fn promises(diagnosis: &Value) -> Value {
    let mut guarantees = diagnosis["guarantees"].clone();
    guarantees.as_object_mut().unwrap().remove("limits");
    guarantees
}

/// The codes of the warnings and errors.
fn problems(diagnosis: &Value) -> BTreeSet<&str> {
    let findings = diagnosis["findings"].as_array().unwrap().iter();
    let problems = findings.filter(|finding| finding["severity"] != "info");
    // These two also depend on the load of the machine.
    problems
        .filter_map(|finding| finding["code"].as_str())
        .filter(|code| !["clock", "round-trip"].contains(code))
        .collect()
}
