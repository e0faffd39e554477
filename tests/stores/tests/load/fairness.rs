//! On a store with a queue, no process waits for more than three rounds. A round is one grant per process.
//!
//! A wait is measured in the grants that pass it, so a slow machine does not lengthen it.

use leasehold::store::Contention;
use libtest_mimic::Trial;
use store_tests::fixture::{Deployment, Fixture, Needs};

use crate::case::Case;
use crate::order::Order;
use crate::scenarios::{LONG_TTL, hold, release};

const MAX_ROUNDS: u64 = 3;
const PROCESSES: u64 = 64;
/// Enough for an unfair lock to exceed [`MAX_ROUNDS`].
const ROUNDS: u64 = 5;
/// The deployments that have a queue, each with a parameter for its URL.
const QUEUED: &[(&str, Option<&str>)] = &[
    ("consul", None),
    ("etcd", None),
    #[cfg(feature = "kubernetes")]
    ("kubernetes", None),
    ("mysql", None),
    ("mysql", Some("mode=advisory")),
    ("postgres", None),
    ("redis", None),
    ("s3", None),
    ("sqlite", None),
    ("zk", None),
];

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for &(store, parameter) in QUEUED {
        let deployment = parameter.map_or_else(|| store.to_owned(), |parameter| format!("{store}, {parameter}"));
        let title = format!("fairness on {deployment}: {PROCESSES} processes wait at most {MAX_ROUNDS} rounds");
        trials.push(Trial::test(title, move || {
            let deployment = Fixture::of(store).make(Needs::Nothing);
            let deployment = parameter.into_iter().fold(deployment, Deployment::with_parameter);
            Case::run(deployment, contend)
        }));
    }
    trials
}

fn contend(case: &mut Case) {
    // The queue entries of a stalled process must not expire.
    let group = Contention::LONG_ENTRY_MARKER;
    let counter = tempfile::NamedTempFile::new().unwrap();
    let order =
        Order::Contend { group: group.to_owned(), counter: counter.path().to_owned(), grants: ROUNDS * PROCESSES };
    // Holds the lock until all have started.
    let gate = case.worker();
    case.ask(gate, &Order::HasQueue, "reports a queue", 1);
    case.ask(gate, &hold(group, 1, LONG_TTL), "held", 1);
    let mut fleet = Vec::new();
    for _ in 0..PROCESSES {
        let worker = case.worker();
        case.send(worker, &order);
        case.quiet_answer(worker, "waiting");
        fleet.push(worker);
    }
    case.ask(gate, &release(group), "released", 1);
    fleet.iter().for_each(|worker| case.send(*worker, &Order::Contended));
    let answers: Vec<_> = fleet.iter().map(|worker| case.quiet_answer(*worker, "contended")).collect();

    let grants: usize = answers.iter().map(|answer| answer.done).sum();
    let passed = answers.iter().map(|answer| answer.passed).max().unwrap();
    let in_queue = answers.iter().map(|answer| answer.passed_in_queue).max().unwrap();
    case.note(format!("{grants} grants; at most {passed} passed a request, and {in_queue} a queued one"));
    case.expect(grants as u64 >= ROUNDS * PROCESSES, || format!("only {grants} grants"));
    case.expect(passed <= MAX_ROUNDS * PROCESSES, || format!("{passed} grants passed a request"));
}
