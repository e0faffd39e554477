//! The command on etcd.

use lock_testkit::{Etcd, free_port, until};

use crate::place::{self, Place};
use crate::servers;

fn url(etcd: &Etcd) -> String {
    format!("etcd://{}/app", etcd.endpoints().join(","))
}

/// Raises the timeouts for a busy machine.
fn patient(etcd: &Etcd) -> String {
    place::patient(url(etcd))
}

#[test]
fn locks_in_etcd_exclude_between_processes() {
    let etcd = Etcd::start(1);
    servers::exclude(&Place::at(patient(&etcd)));
}

#[test]
fn locks_in_etcd_are_shown_and_broken() {
    let etcd = Etcd::start(1);
    servers::show_and_break(&Place::at(patient(&etcd)));
}

#[test]
fn etcd_supports_shared_modes_and_shows_waiters() {
    let etcd = Etcd::start(1);
    let place = Place::at(patient(&etcd));
    servers::share(&place);
    let holder = place.run(&["queue"], "echo > first; while ! test -e next; do sleep 0.02; done");
    place.line("first");
    let waiter = place.run(&["--read", "--info", "it waits", "queue"], "true");
    until("a waiter", || {
        let waiters = place.say(&["status", "--json", "queue"]).json()["waiters"].clone();
        (waiters[0]["info"] == "it waits" && waiters[0]["share"] == "read").then_some(())
    });
    assert!(place.say(&["status", "queue"]).out.contains("\n\nwaiting    "));
    std::fs::write(place.path("next"), "").unwrap();
    assert_eq!([holder, waiter].map(|each| each.end().code), [Some(0); 2]);
}

#[test]
fn unreachable_etcd_exits_with_69() {
    servers::cannot_be_reached(format!("etcd://127.0.0.1:{}", free_port()));
}

#[test]
fn etcd_crash_stops_holder_and_waiter() {
    let mut etcd = Etcd::start(1);
    let place = Place::at(url(&etcd));
    servers::dies(&place, || etcd.kill_all());
}

#[test]
fn etcd_is_enough_for_correctness() {
    let etcd = Etcd::start(1);
    assert_eq!(servers::is_enough_for_correctness(&Place::at(patient(&etcd))), None);
}

#[test]
fn holder_survives_the_loss_of_one_etcd_member() {
    let mut etcd = Etcd::start(3);
    let place = Place::at(url(&etcd));
    let script = "echo > held; while ! test -e go; do sleep 0.02; done";
    let holder = place.run(&["--ttl", "60s", "demo"], script);
    place.line("held");
    let leader = etcd.leader();
    etcd.member_mut(leader).kill();
    let tries = || place.say(&["run", "--try", "demo", "--", "true"]);
    // A slow election can exceed the call timeout.
    let refused = until("an answer", || Some(tries()).filter(|said| said.code != Some(69)));
    assert_eq!(refused.code, Some(75), "{refused:?}");
    std::fs::write(place.path("go"), "").unwrap();
    let holder = holder.end();
    assert_eq!((holder.code, holder.err.as_str()), (Some(0), ""), "{holder:?}");
    let next = tries();
    assert_eq!(next.code, Some(0), "{next:?}");
}

#[test]
fn timed_out_acquire_leaves_the_queue() {
    let etcd = Etcd::start(1);
    let place = Place::at(crate::place::patient(format!("etcd://{}", etcd.endpoints().join(","))));
    assert_eq!(place.say(&["acquire", "p", "--ttl", "30m"]).code, Some(0));
    for _ in 0..5 {
        assert_eq!(place.say(&["acquire", "p", "--ttl", "30m", "--wait", "100ms"]).code, Some(75));
        assert_eq!(place.say(&["status", "p", "--json"]).json()["waiters"], serde_json::json!([]));
    }
}
