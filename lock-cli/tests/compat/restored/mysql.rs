//! Empty lease tables, restricted users and long table names.

use super::assert_can_read;
use crate::compat::mysql::MySql;
use crate::compat::program::Program;
use crate::compat::stored::{Store as _, load};

const JUMP: u64 = 1_000_000_000_000;

fn as_user(store: &MySql, user: &str, privileges: &str) -> Program {
    store.query(&format!("create user {user}@'127.0.0.1'; grant {privileges} on locks.* to {user}@'127.0.0.1'"));
    Program::today(&store.url().replace("root@", &format!("{user}@")))
}

/// Loads the tables as 0.1.0b leaves them after `init`, with a floor of zero, or after pruning every row.
fn load_empty(store: &MySql, floor: u64) {
    load(store, "0.1.0b");
    store.query(&format!(
        "delete from leasehold_shares; delete from leasehold; update leasehold_meta set floor = {floor}"
    ));
}

#[test]
fn tokens_continue_from_the_floor_of_empty_released_tables() {
    let store = MySql::start();
    let today = Program::today(&store.url());
    for floor in [0, 7] {
        for step in ["list", "init", "prune"] {
            load_empty(&store, floor);
            today.ok(step);
            assert_eq!(today.token("job"), floor + 1, "after {step}");
        }
    }
}

#[test]
fn tokens_rise_after_released_tables_are_emptied_by_hand() {
    let store = MySql::start();
    let today = Program::today(&store.url());
    for floor in [0, 7, JUMP] {
        for steps in [&[][..], &["init"], &["init", "prune"]] {
            load_empty(&store, floor);
            let before = today.token("job");
            for step in steps {
                today.ok(step);
            }
            store.query("delete from leasehold");
            assert!(today.token("job") > before, "floor {floor}, {steps:?}");
        }
    }
    // This version has only connected to these, or never seen them.
    let truncate = "set foreign_key_checks = 0; truncate leasehold";
    for (step, loss) in [("list", "delete from leasehold"), ("--version", truncate)] {
        let (_, before) = load(&store, "0.1.0b");
        today.ok(step);
        store.query(loss);
        assert!(today.token("released") > before, "{loss}");
    }
}

#[test]
fn init_of_new_tables_needs_no_update_or_delete_privilege() {
    let store = MySql::start();
    store.load("");
    let creator = as_user(&store, "creator", "create, references, insert, select");
    creator.ok("init");
    creator.ok("init");
    assert_eq!(Program::today(&store.url()).token("job"), 1);
    // Tokens would restart in the same realm.
    store.query("drop table leasehold_fence, leasehold");
    creator.expect(78, "init");
}

#[test]
fn read_only_session_can_inspect_but_not_lock() {
    let store = MySql::start();
    let owner = Program::today(&store.url());
    owner.ok("init");
    let _leader = owner.hold("elect --value here leader");
    let monitor = as_user(&store, "monitor", "select");
    assert_can_read(&monitor, &owner);
    // The server skips this for administrators.
    store.query("set global init_connect = 'set session transaction read only'");
    assert_can_read(&monitor, &owner);
    as_user(&store, "app", "select, insert, update, delete").expect(69, "run --try free -- true");
}

#[test]
fn every_accepted_table_name_can_be_created() {
    let store = MySql::start();
    for length in [43, 44, 45, 50] {
        let today = Program::today(&format!("{}&table={}", store.url(), "t".repeat(length)));
        today.ok("init");
        today.ok("run --read job -- true");
        assert_eq!(today.token("job"), 2);
    }
}
