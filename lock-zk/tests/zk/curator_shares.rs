//! Interoperation with Curator's read-write lock, semaphore and leader selector.

use std::path::Path;
use std::time::Duration;

use lock_core::{LockName, Locks, Offer, Share, Space};
use lock_testkit::{bounded, equal, eventually};
use tokio::task::JoinSet;

use crate::contender::Contender;
use crate::fixture::{client, locks, nodes, notification, secs, shared_server, start_writing, unique_name};

/// Waits until a directory has this number of entries.
async fn wait_for_entries(dir: &str, count: usize) {
    let client = client(shared_server()).await;
    eventually("the queue length", async || equal(nodes(&client, dir).await.len(), count)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn curator_read_write_lock_shares_our_queue() {
    let name = unique_name("rw");
    let (locks, mut curator) = (locks(shared_server().endpoints(), secs(60)).await, Contender::curator());
    let path = format!("/app/{name}");
    let reader = locks.rw_lock(&name).read().await.unwrap();
    curator.send(&format!("share a {path} read"));
    curator.wait_until_held("a");
    let shown = locks.inspect(&name).await.unwrap();
    assert_eq!(shown.iter().map(|by| by.share).collect::<Vec<_>>(), [Share::Read; 2]);
    assert_eq!((shown[0].holder, shown[1].holder), (Some(reader.holder()), None));

    let writer = start_writing(&locks, &name).await;
    curator.send(&format!("share b {path} read"));
    wait_for_entries(name.as_str(), 4).await;
    reader.release().await.unwrap();
    assert!(locks.rw_lock(&name).try_read().await.unwrap().is_none(), "a reader overtook a writer");
    assert!(!writer.is_finished() && curator.is_quiet(), "a writer was admitted while a reader holds the lock");
    curator.release("a");
    let writer = bounded("our grant", writer).await.unwrap().unwrap();
    curator.send(&format!("share c {path} write"));
    wait_for_entries(name.as_str(), 3).await;
    assert!(curator.is_quiet(), "Curator acquired the lock while our writer holds it");

    writer.release().await.unwrap();
    curator.wait_until_held("b");
    assert!(locks.rw_lock(&name).try_write().await.unwrap().is_none());
    curator.release("b");
    curator.wait_until_held("c");
    assert!(locks.rw_lock(&name).try_read().await.unwrap().is_none());
    curator.release("c");
    locks.rw_lock(&name).write().await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn downgrade_does_not_admit_a_waiting_curator_writer() {
    let name = unique_name("downgrade");
    let (locks, mut curator) = (locks(shared_server().endpoints(), secs(60)).await, Contender::curator());
    let writer = locks.rw_lock(&name).write().await.unwrap();
    curator.send(&format!("share a /app/{name} write"));
    wait_for_entries(name.as_str(), 2).await;
    let reader = writer.downgrade().await.unwrap();
    // Curator processes the watch event before it answers these.
    for probe in 0..5 {
        curator.send(&format!("acquire probe /app/{}", unique_name("probe")));
        curator.wait_until_held("probe");
        curator.release("probe");
        assert!(reader.is_valid(), "after {probe} answers");
    }
    reader.release().await.unwrap();
    curator.wait_until_held("a");
    curator.release("a");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn curator_permits_are_counted_with_ours() {
    let name = unique_name("semaphore");
    let (locks, mut curator) = (locks(shared_server().endpoints(), secs(60)).await, Contender::curator());
    let (path, semaphore) = (format!("/app/{name}"), locks.semaphore(&name, 2));
    let ours = semaphore.acquire().await.unwrap();
    curator.send(&format!("share a {path} 2"));
    curator.wait_until_held("a");
    assert!(semaphore.try_acquire().await.unwrap().is_none(), "a third permit was granted with a limit of two");
    assert_eq!(locks.inspect_in(Space::Permits, &name).await.unwrap().len(), 2);
    assert!(locks.inspect(&name).await.unwrap().is_empty(), "permits were listed as holders of the lock");

    curator.send(&format!("share b {path} 2"));
    wait_for_entries(&format!("{name}/leases"), 3).await;
    assert!(curator.is_quiet(), "a third permit was granted with a limit of two");
    ours.release().await.unwrap();
    curator.wait_until_held("b");
    let (on_wait, waits) = notification();
    let waiter = tokio::spawn(semaphore.on_wait(on_wait).acquire());
    waits.await;
    assert!(!waiter.is_finished(), "a third permit was granted with a limit of two");
    curator.release("a");
    bounded("our grant", waiter).await.unwrap().unwrap().release().await.unwrap();
    curator.release("b");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn curator_leader_and_ours_exclude_and_see_each_other() {
    let name = unique_name("leader");
    let (locks, mut curator) = (locks(shared_server().endpoints(), secs(60)).await, Contender::curator());
    let (path, election) = (format!("/app/{name}"), locks.election(&name));
    curator.send(&format!("lead theirs {path}"));
    curator.wait_until_held("theirs");
    let leader = election.leader().await.unwrap().unwrap();
    assert_eq!((leader.value.as_deref(), leader.holder), (Some(&b"theirs"[..]), None));

    let (on_wait, waits) = notification();
    let campaign = {
        let election = election.clone().on_wait(on_wait);
        tokio::spawn(async move { election.campaign("ours").await })
    };
    waits.await;
    assert!(!campaign.is_finished(), "there are two leaders");
    curator.release("theirs");
    let ours = bounded("our grant", campaign).await.unwrap().unwrap();
    curator.send(&format!("lead next {path}"));
    wait_for_entries(name.as_str(), 2).await;
    for value in ["ours", "ours-2"] {
        ours.proclaim(value).await.unwrap();
        curator.send(&format!("leader {path}"));
        assert_eq!(curator.read_line(), format!("leader {value}"));
    }
    ours.resign().await.unwrap();
    curator.wait_until_held("next");
    curator.release("next");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn lingering_name_blocks_us_but_not_curator() {
    let name = unique_name("linger");
    let (locks, mut curator) = (locks(shared_server().endpoints(), secs(60)).await, Contender::curator());
    let path = format!("/app/{name}");
    locks.lock(&name).hold_at_least(secs(600)).acquire().await.unwrap().release().await.unwrap();
    locks.semaphore(&name, 1).hold_at_least(secs(600)).acquire().await.unwrap().release().await.unwrap();
    for kind in ["read", "write", "1"] {
        curator.send(&format!("share {kind} {path} {kind}"));
        curator.wait_until_held(kind);
        curator.release(kind);
    }
    curator.send(&format!("acquire mutex {path}"));
    curator.wait_until_held("mutex");
    curator.release("mutex");
    assert!(locks.lock(&name).try_acquire().await.unwrap().is_none());
    assert!(locks.semaphore(&name, 1).try_acquire().await.unwrap().is_none());
}

/// Logs a grant (`+`) or release (`-`) with the share's limit. The caller holds the share, so the order of the lines is
/// a valid history.
fn log_event(file: &Path, what: char, share: Share) {
    use std::io::Write as _;
    let mut notes = std::fs::File::options().create(true).append(true).open(file).unwrap();
    notes.write_all(format!("{what} {}\n", share.limit()).as_bytes()).unwrap();
}

/// Checks that the holders never exceeded the smallest limit among them. Returns the number of grants, and the peak
/// number of holders.
fn check_limits(file: &Path) -> (usize, usize) {
    let (mut held, mut count, mut most) = (Vec::new(), 0, 0);
    for line in std::fs::read_to_string(file).unwrap().lines() {
        let (what, limit) = line.split_once(' ').unwrap();
        let limit: usize = limit.parse().unwrap();
        match what {
            "+" => held.push(limit),
            _ => drop(held.swap_remove(held.iter().position(|other| *other == limit).unwrap())),
        }
        count += usize::from(what == "+");
        most = most.max(held.len());
        assert!(held.iter().all(|limit| held.len() <= *limit), "after {count}: holders with the limits {held:?}");
    }
    assert!(held.is_empty());
    (count, most)
}

/// Four tasks of ours and four threads of Curator take these shares, thirty times each.
async fn run_load(what: &str, shares: &'static [Share], kinds: &str) -> (usize, usize) {
    async fn cycles(locks: Locks, name: LockName, file: std::path::PathBuf, shares: &'static [Share], task: usize) {
        for cycle in 0..30 {
            let share = shares[(task + cycle) % shares.len()];
            let pause = Duration::from_millis(cycle as u64 % 4);
            // Each guard has a different type.
            macro_rules! hold {
                ($acquire:expr) => {{
                    let guard = $acquire.await.unwrap();
                    log_event(&file, '+', share);
                    tokio::time::sleep(pause).await;
                    log_event(&file, '-', share);
                    guard.release().await.unwrap();
                }};
            }
            match share {
                Share::Read => hold!(locks.rw_lock(&name).read()),
                Share::Permit(permits) => hold!(locks.semaphore(&name, permits.get()).acquire()),
                _ => hold!(locks.rw_lock(&name).write()),
            }
        }
    }
    let (name, dir) = (unique_name(what), tempfile::tempdir().unwrap());
    let file = dir.path().join("notes");
    let locks = locks(shared_server().endpoints(), secs(60)).await;
    locks.require(&lock_core::Guarantees::NONE.offers(Offer::Read.into())).unwrap();
    let mut curator = Contender::curator();
    curator.send(&format!("load 30 4 /app/{name} {} {kinds}", file.display()));
    let mut tasks = JoinSet::new();
    for task in 0..4 {
        tasks.spawn(cycles(locks.clone(), name.clone(), file.clone(), shares, task));
    }
    while let Some(done) = bounded("our cycles", tasks.join_next()).await {
        done.unwrap();
    }
    assert_eq!(curator.read_line(), "done");
    check_limits(&file)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn mixed_readers_and_writers_respect_limits_under_load() {
    let (count, most) = run_load("load", &[Share::Write, Share::Read, Share::Read], "write read read").await;
    assert!(count == 240 && most > 1, "{count} held a share, {most} at once");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "full tier"]
async fn mixed_permits_respect_limits_under_load() {
    const THREE: Share = Share::Permit(std::num::NonZeroU32::new(3).unwrap());
    let (count, most) = run_load("permits", &[THREE], "3").await;
    assert!(count == 240 && most > 1, "{count} held a permit, {most} at once");
}
