//! Many processes that contend for the same names with every kind of share.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, Instant};

use lock_conformance::history::{History, ObservedLease};
use lock_core::{Attempt, Claim, Lease, LockName, LockStore, Share};
use lock_sqlite::SqliteStore;

use crate::fixture::{TestDir, is_renewed};
use crate::path_of;
use crate::process::Process;

const LEASE_TTL: Duration = Duration::from_millis(700);
/// The number of leases after which the test ends.
const LEASES: usize = 1_200;
const NAMES: [&str; 2] = ["a", "b"];

/// The clock that all processes share, in nanoseconds.
fn now() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// A seeded xorshift generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % end
    }

    async fn pause(&mut self, most: u64) {
        tokio::time::sleep(Duration::from_millis(self.below(most))).await;
    }

    fn share(&mut self) -> Share {
        let permits = |number| Share::Permit(NonZeroU32::new(number).unwrap());
        [
            Share::Lock,
            Share::Write,
            Share::Read,
            Share::Read,
            Share::Read,
            permits(1),
            permits(2),
            permits(3),
            permits(3),
        ][self.below(9) as usize]
    }
}

/// A process's log of its leases, with a line for each grant, renewal and release. Each line is a single write, so that
/// a kill leaves no partial line.
struct Observed(File);

impl Observed {
    fn granted(&mut self, claim: &Claim, share: Share, was_downgraded: bool, lease: &Lease, times: (u64, u64)) {
        let (token, space, name) = (lease.token.as_ref().unwrap().number(), share.space(), claim.name());
        let (share, (invoked, sent)) = (serde_json::to_string(&share).unwrap(), times);
        let returned = now();
        self.line(&format!(
            "granted {} {space:?}/{name} {share} {was_downgraded} {token} {invoked} {returned} {}",
            claim.holder(),
            end_of(sent)
        ));
    }

    fn renewed(&mut self, claim: &Claim, sent: u64) {
        self.line(&format!("renewed {} {}", claim.holder(), end_of(sent)));
    }

    /// Must be called before the release is sent.
    fn releases(&mut self, claim: &Claim, sent: u64) {
        self.line(&format!("releases {} {sent}", claim.holder()));
    }

    fn line(&mut self, line: &str) {
        self.0.write_all(format!("{line}\n").as_bytes()).unwrap();
    }
}

/// The earliest end of a lease whose request or renewal was sent at `sent`.
fn end_of(sent: u64) -> u64 {
    sent + LEASE_TTL.as_nanos() as u64
}

/// Acquires leases of every kind until the process is killed.
pub(crate) async fn child(store: &SqliteStore, observed: &Path, seed: &str) {
    let mut random = Random(seed.parse().unwrap());
    let mut observed = Observed(File::create(observed).unwrap());
    loop {
        let (name, share) = (LockName::new(NAMES[random.below(2) as usize]).unwrap(), random.share());
        let claim = match random.below(8) {
            0..4 => Claim::new(name, LEASE_TTL).with_share(share),
            4..7 => Claim::queueing(name, LEASE_TTL).with_share(share).for_member(false),
            _ => Claim::queueing(name, LEASE_TTL).with_share(share),
        };
        let mut attempts = if claim.leaves_mark() { 10 } else { 1 };
        // A request without an answer may have been granted.
        let mut in_doubt_since = None;
        while attempts > 0 {
            attempts -= 1;
            let sent = now();
            match store.request(&claim).await {
                Ok(Attempt::Granted(lease)) => {
                    let times = (in_doubt_since.unwrap_or(sent), sent);
                    observed.granted(&claim, share, false, &lease, times);
                    attempts = 0;
                    hold(store, &claim, &lease, &mut observed, &mut random).await;
                }
                Ok(Attempt::Held(_)) => in_doubt_since = None,
                Err(_) => in_doubt_since = in_doubt_since.or(Some(sent)),
            }
            random.pause(8).await;
        }
        // Some holders never release. A dead queue entry blocks a name for two seconds, so only kills leave those.
        if random.below(10) > 0 || claim.queues() {
            observed.releases(&claim, now());
            let linger = Duration::from_millis(if random.below(8) == 0 { 30 } else { 0 });
            let _ = store.release(&claim, linger).await;
        }
    }
}

/// Holds a lease briefly, and sometimes renews or converts it.
async fn hold(store: &SqliteStore, claim: &Claim, lease: &Lease, observed: &mut Observed, random: &mut Random) {
    random.pause(12).await;
    let sent = now();
    match random.below(4) {
        0 if is_renewed(store, claim).await => observed.renewed(claim, sent),
        1 => {
            let is_downgrade = claim.share().is_exclusive();
            let to = if is_downgrade { Share::Read } else { Share::Write };
            observed.releases(claim, sent);
            let token = lease.token.as_ref().unwrap().number();
            if let Ok(Some(lease)) = store.converter().unwrap().convert(claim, token, to).await {
                observed.granted(claim, to, is_downgrade, &lease, (sent, sent));
            }
        }
        _ => {}
    }
    random.pause(12).await;
}

/// Adds the leases in this file to the histories of their names.
fn read(observed: &Path, histories: &mut BTreeMap<String, History>) {
    let text = std::fs::read_to_string(observed).unwrap_or_default();
    let mut last: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
    for line in text.lines() {
        let words: Vec<_> = line.split(' ').collect();
        let at = |word: &str| Duration::from_nanos(word.parse().unwrap());
        if let ["granted", holder, name, share, was_downgraded, token, invoked, returned, end] = words[..] {
            let leases = &mut histories.entry(name.to_owned()).or_default().leases;
            last.insert(holder, (name, leases.len()));
            leases.push(ObservedLease {
                token: token.parse().unwrap(),
                share: serde_json::from_str(share).unwrap(),
                was_downgraded: was_downgraded == "true",
                invoked: at(invoked),
                returned: at(returned),
                expires: at(end),
                believed_until: at(end),
                ..ObservedLease::default()
            });
            continue;
        }
        let [what, holder, time] = words[..] else { panic!("malformed log line: {line}") };
        let Some((name, index)) = last.get(holder) else { continue };
        let lease = &mut histories.get_mut(*name).unwrap().leases[*index];
        match what {
            "renewed" => (lease.expires, lease.believed_until) = (at(time), at(time)),
            "releases" => {
                lease.released = lease.released.or(Some(at(time)));
                lease.believed_until = at(time).min(lease.believed_until);
            }
            _ => panic!("malformed log line: {line}"),
        }
    }
}

pub(crate) async fn mixed_load_never_exceeds_the_smallest_limit() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    dir.open().await;
    let observed = |number: u64| dir.path().with_file_name(format!("observed-{number}"));
    let start = |number: u64| {
        let seed = (number + 1) * 0x9e37_79b9;
        Process::start(&["load", &path, observed(number).to_str().unwrap(), &seed.to_string()])
    };
    let read_all = |end: u64| {
        let mut histories = BTreeMap::new();
        (0..end).for_each(|number| read(&observed(number), &mut histories));
        histories
    };
    let mut processes: Vec<_> = (0..5).map(start).collect();
    let mut number = 5;
    let started = Instant::now();
    while read_all(number).values().map(|history| history.leases.len()).sum::<usize>() < LEASES {
        assert!(started.elapsed() < Duration::from_secs(120), "the load did not reach {LEASES} leases in time");
        tokio::time::sleep(Duration::from_millis(400)).await;
        // Kill one process while it is working, and replace it.
        std::mem::replace(&mut processes[number as usize % 5], start(number)).kill();
        number += 1;
    }
    processes.into_iter().for_each(Process::kill);
    // Read only after the kills, since a lease released during the read would appear to last.
    let histories = read_all(number);
    for (name, history) in &histories {
        history.check().unwrap_or_else(|violation| panic!("{name}: {violation}"));
    }
    let most = |space: &str| {
        let of_space = histories.iter().filter(|(name, _)| name.starts_with(space));
        of_space.map(|(_, history)| history.most_believers()).max()
    };
    assert!(most("Locks") >= Some(2) && most("Permits") == Some(3), "too few concurrent holders for a meaningful test");
}
