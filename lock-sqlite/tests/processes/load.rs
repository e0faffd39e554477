//! Many processes contend for the same names with every kind of share, and are killed at arbitrary moments.

use std::collections::HashSet;
use std::fs::File;
use std::io::Write;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use lock_conformance::Random;
use lock_conformance::contention::{Observation, Observations};
use lock_conformance::history::ObservedLease;
use lock_core::{Attempt, Claim, Lease, LockName, LockStore, Share, Space};
use lock_sqlite::SqliteStore;

use crate::fixture::{TestDir, is_renewed};
use crate::path_of;
use crate::process::Process;

const LEASE_TTL: Duration = Duration::from_millis(700);
/// The number of leases after which the test ends.
const LEASES: usize = 1_200;
const NAMES: &[&str] = &["a", "b"];
const SHARES: &[Share] =
    &[Share::Lock, Share::Write, Share::Read, Share::Read, Share::Read, permit(1), permit(2), permit(3), permit(3)];

const fn permit(limit: u32) -> Share {
    Share::Permit(NonZeroU32::new(limit).unwrap())
}

/// The time on a clock that all processes share.
fn now() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

async fn pause(random: &mut Random, max_millis: u64) {
    tokio::time::sleep(Duration::from_millis(random.below(max_millis))).await;
}

/// A process's log. It gets a line of JSON whenever the current lease changes.
struct Journal {
    file: File,
    /// The latest lease of the current claim.
    current: Option<Observation>,
}

impl Journal {
    /// Records a grant or conversion. `lease` has its share and invocation time; `sent` is that of the last request.
    fn granted(&mut self, claim: &Claim, granted: &Lease, lease: ObservedLease, sent: Duration) {
        let token = granted.token.as_ref().unwrap();
        let conversions = self.current.as_ref().map_or(0, |previous| previous.conversions + 1);
        let lease = ObservedLease { token: token.number(), returned: now(), ..lease };
        let (name, realm) = (claim.name().clone(), token.realm().clone());
        self.current = Some(Observation { name, realm, holder: claim.holder(), conversions, lease });
        self.extended(sent);
    }

    /// Records that a request or renewal, sent at this time, has succeeded.
    fn extended(&mut self, sent: Duration) {
        self.update(|lease| (lease.expires, lease.believed_until) = (sent + LEASE_TTL, sent + LEASE_TTL));
    }

    /// Records a release or conversion before it is sent, so that the log stays correct after a kill.
    fn releasing(&mut self, sent: Duration) {
        self.update(|lease| {
            lease.released = lease.released.or(Some(sent));
            lease.believed_until = lease.believed_until.min(sent);
        });
    }

    fn update(&mut self, change: impl FnOnce(&mut ObservedLease)) {
        let Some(current) = &mut self.current else { return };
        change(&mut current.lease);
        let line = serde_json::to_string(&*current).unwrap() + "\n";
        self.file.write_all(line.as_bytes()).unwrap();
    }
}

/// Acquires leases of every kind until the process is killed.
pub(crate) async fn child(store: &SqliteStore, log: &Path, seed: &str) {
    let mut random = Random::new(seed.parse().unwrap());
    let mut journal = Journal { file: File::create(log).unwrap(), current: None };
    loop {
        let (name, share) = (LockName::new(random.one_of(NAMES)).unwrap(), random.one_of(SHARES));
        let claim = match random.below(8) {
            0..4 => Claim::new(name, LEASE_TTL).with_share(share),
            4..7 => Claim::queueing(name, LEASE_TTL).with_share(share).for_member(false),
            _ => Claim::queueing(name, LEASE_TTL).with_share(share),
        };
        journal.current = None;
        let mut attempts = if claim.leaves_mark() { 10 } else { 1 };
        // A request without an answer may have been granted.
        let mut in_doubt_since = None;
        while attempts > 0 {
            attempts -= 1;
            let sent = now();
            match store.request(&claim).await {
                Ok(Attempt::Granted(lease)) => {
                    let invoked = in_doubt_since.unwrap_or(sent);
                    journal.granted(&claim, &lease, ObservedLease { share, invoked, ..ObservedLease::default() }, sent);
                    attempts = 0;
                    hold(store, &claim, &lease, &mut journal, &mut random).await;
                }
                Ok(Attempt::Held(_)) => in_doubt_since = None,
                Err(_) => in_doubt_since = in_doubt_since.or(Some(sent)),
            }
            pause(&mut random, 8).await;
        }
        // Some holders never release. A dead queue entry blocks a name for two seconds, so only kills leave those.
        if !random.one_in(10) || claim.queues() {
            journal.releasing(now());
            let linger = Duration::from_millis(if random.one_in(8) { 30 } else { 0 });
            let _ = store.release(&claim, linger).await;
        }
    }
}

/// Holds a lease briefly, and sometimes renews or converts it.
async fn hold(store: &SqliteStore, claim: &Claim, lease: &Lease, journal: &mut Journal, random: &mut Random) {
    pause(random, 12).await;
    let sent = now();
    match random.below(4) {
        0 if is_renewed(store, claim).await => journal.extended(sent),
        1 => {
            let was_downgraded = claim.share().is_exclusive();
            let share = if was_downgraded { Share::Read } else { Share::Write };
            journal.releasing(sent);
            let token = lease.token.as_ref().unwrap().number();
            if let Ok(Some(converted)) = store.converter().unwrap().convert(claim, token, share).await {
                let observed = ObservedLease { share, was_downgraded, invoked: sent, ..ObservedLease::default() };
                journal.granted(claim, &converted, observed, sent);
            }
        }
        _ => {}
    }
    pause(random, 12).await;
}

/// Combines the logs. A process that has just started may have none, and a last line may be incomplete.
fn read_logs(logs: impl Iterator<Item = PathBuf>) -> Observations {
    let mut observations = Observations::default();
    for log in logs {
        let text = std::fs::read_to_string(log).unwrap_or_default();
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            observations.note(serde_json::from_str(line).unwrap());
        }
    }
    observations
}

pub(crate) async fn mixed_load_never_exceeds_the_smallest_limit() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    dir.open().await;
    let log = |number: usize| dir.path().with_file_name(format!("log-{number}"));
    let start = |number: usize| Process::start(&["load", &path, log(number).to_str().unwrap(), &number.to_string()]);
    let read_all = |count: usize| read_logs((0..count).map(log));
    let mut processes: Vec<_> = (0..5).map(start).collect();
    let mut number = 5;
    let started = Instant::now();
    while read_all(number).len() < LEASES {
        assert!(started.elapsed() < Duration::from_secs(120), "the load did not reach {LEASES} leases in time");
        tokio::time::sleep(Duration::from_millis(400)).await;
        // Kill one process while it is working, and replace it.
        std::mem::replace(&mut processes[number % 5], start(number)).kill();
        number += 1;
    }
    processes.into_iter().for_each(Process::kill);
    // Read only after the kills, since a lease released during the read would appear to last.
    let observations = read_all(number);
    assert_eq!(observations.check(), Ok(()));
    let histories = observations.histories();
    let realms: HashSet<_> = histories.keys().map(|subject| &subject.realm).collect();
    assert_eq!(realms.len(), 1, "the realm changed: {realms:?}");
    let max_holders = |space: Space| {
        let of_space = histories.iter().filter(|(subject, _)| subject.space == space);
        of_space.map(|(_, history)| history.most_believers()).max()
    };
    let (locks, permits) = (max_holders(Space::Locks), max_holders(Space::Permits));
    assert!(locks >= Some(2) && permits == Some(3), "too few concurrent holders: {locks:?} locks, {permits:?} permits");
}
