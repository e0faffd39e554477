//! Real processes on one file, under kills, pauses, wall clock steps, a full disk and power loss.
//!
//! The tests that need root, `mount`, `mkfs.ext4`, `unshare` or `faketime` run under `./test.sh`.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod child;
mod disk;
#[path = "../fixture/mod.rs"]
mod fixture;
mod jobs;
mod lines;
mod load;
mod paths;
mod process;
mod reentrant;
mod syscalls;
mod users;

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use fixture::{TTL, TestDir, acquire, claim, expect_held, free, token};
use libtest_mimic::{Arguments, Trial};
use lock_core::{ErrorKind, LockName, LockStore, ReleaseOutcome, Space};
use lock_sqlite::SqliteStore;
use lock_testkit::eventually;
use process::{Process, run};

macro_rules! trials {
    ($($test:path),* $(,)?) => {
        vec![$(Trial::test(stringify!($test).rsplit("::").next().unwrap_or_default().trim(), || {
            runtime().block_on($test());
            Ok(())
        })),*]
    };
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().collect();
    if let Some(("child", rest)) = arguments.get(1).map(String::as_str).zip(arguments.get(2..)) {
        runtime().block_on(child::run(rest));
        return ExitCode::SUCCESS;
    }
    let mut trials = trials![
        killed_holder_keeps_its_lease_until_expiry,
        acknowledged_grants_survive_a_kill_at_any_moment,
        processes_can_create_one_file_concurrently,
        processes_exclude_each_other_and_their_tokens_rise,
        busy_writers_do_not_starve_each_other,
        load::mixed_load_never_exceeds_the_smallest_limit,
        jobs::job_runs_once_per_period_across_processes,
        reentrant::reentrant_work_keeps_an_exact_counter_beside_another_process,
        a_waiter_wakes_when_another_process_releases,
        process_stopped_in_a_transaction_blocks_writes,
        paths::closed_processes_leave_no_log,
    ];
    let privileged = trials![
        disk::acknowledged_writes_survive_a_power_loss,
        disk::full_disk_is_unavailable_and_recovers_without_loss,
        disk::read_only_file_system_is_denied,
        a_stepped_wall_clock_neither_frees_nor_pins_a_lock,
        a_time_namespace_with_an_offset_is_refused,
        paths::bind_mounted_file_is_refused,
        paths::bind_mounted_log_is_refused,
        paths::bind_mounted_directory_shares_leases,
        paths::renamed_file_is_refused_while_in_use,
        paths::removing_a_holders_log_admits_nobody_else,
        paths::renamed_directory_keeps_leases_apart_from_its_successor,
        paths::overlay_has_the_guarantees_of_its_upper_layer,
        paths::private_tmp_is_not_durable,
        paths::machine_without_id_recognises_its_file_after_a_reboot,
        users::group_members_share_a_file_without_setgid,
        users::denial_names_the_unwritable_file,
    ];
    let traced = trials![
        syscalls::grants_are_synced_and_queue_writes_are_not,
        syscalls::new_directories_are_synced_before_the_first_grant,
        syscalls::denied_probe_adds_no_guarantee_and_allows_locking
    ];
    trials.extend(traced.into_iter().map(|trial| trial.with_ignored_flag(!lock_testkit::is_full_tier())));
    trials.extend(privileged.into_iter().map(|trial| trial.with_ignored_flag(!lock_testkit::may_use_root())));
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

fn path_of(dir: &TestDir) -> String {
    dir.path().to_str().unwrap().to_owned()
}

async fn killed_holder_keeps_its_lease_until_expiry() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    let mut long = Process::start(&["hold", &path, "long", "600000"]);
    let mut short = Process::start(&["hold", &path, "short", "700"]);
    let (long_token, short_token) = (long.number(), short.number());
    long.kill();
    short.kill();
    let store = dir.open().await;
    let by = expect_held(&store, &claim("long")).await.by;
    assert_eq!(by.token.unwrap().number(), long_token, "the lease should outlive its process");
    eventually("a free lock", async || free(&store, "short").await).await;
    assert!(token(&store, &claim("short")).await > short_token);
    expect_held(&store, &claim("long")).await;
}

async fn acknowledged_grants_survive_a_kill_at_any_moment() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    let mut last = 0;
    for round in 0..8 {
        let mut child = Process::start(&["loop", &path, "x", "1000000"]);
        for _ in 0..round * 7 + 1 {
            let number = child.number();
            assert!(number > last, "{number} after {last}");
            last = number;
        }
        child.child.kill().unwrap();
        while let Some(line) = child.next_line() {
            // The kill may have truncated the last line.
            last = last.max(line.parse().unwrap_or(0));
        }
        child.child.wait().unwrap();
        // The killed process may still hold the lock.
        let store = dir.open().await;
        if let Some(by) = store.inspect(claim("x").name(), Space::Locks).await.unwrap().pop() {
            store.break_lock(claim("x").name(), &by, lock_core::BreakMode::Now).await.unwrap();
        }
        let check: String = dir.connect().query_row("pragma integrity_check", [], |row| row.get(0)).unwrap();
        assert_eq!(check, "ok");
    }
    assert!(token(&dir.open().await, &claim("x")).await > last);
}

async fn processes_can_create_one_file_concurrently() {
    for _ in 0..5 {
        let dir = TestDir::new();
        let mut children: Vec<_> = (0..4).map(|_| Process::start(&["open", &path_of(&dir)])).collect();
        children.iter_mut().for_each(Process::send_line);
        let mut output: Vec<_> = children.iter_mut().map(Process::line).collect();
        assert!(output.iter().all(|line| line.starts_with("open sqlite:")), "{output:?}");
        output.dedup();
        assert_eq!(output.len(), 1, "all processes should see one realm: {output:?}");
        children.into_iter().for_each(Process::finish);
    }
}

async fn processes_exclude_each_other_and_their_tokens_rise() {
    let dir = TestDir::new();
    let counter = dir.path().with_file_name("counter");
    std::fs::write(&counter, "0").unwrap();
    let (rounds, path) = (40, path_of(&dir));
    let start = || Process::start(&["count", &path, counter.to_str().unwrap(), &rounds.to_string()]);
    let children: Vec<_> = (0..3).map(|_| start()).collect();
    let mut grants = Vec::new();
    for mut child in children {
        while let Some(line) = child.next_line() {
            let (token, count) = line.split_once(' ').unwrap();
            grants.push((token.parse::<u64>().unwrap(), count.parse::<u64>().unwrap()));
        }
        child.finish();
    }
    grants.sort_unstable();
    assert_eq!(grants.len(), 3 * rounds);
    // Sorted by token, the counts are consecutive: no token was issued twice, and no leases overlapped.
    assert!(grants.windows(2).all(|pair| pair[0].0 < pair[1].0), "{grants:?}");
    assert!(grants.iter().map(|(_, count)| *count).eq(0..3 * rounds as u64), "{grants:?}");
}

async fn busy_writers_do_not_starve_each_other() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    dir.open().await;
    let children: Vec<_> = ["a", "b", "c"].map(|name| Process::start(&["loop", &path, name, "200"])).into();
    for mut child in children {
        let mut lines = 0;
        while child.next_line().is_some() {
            lines += 1;
        }
        assert_eq!(lines, 200, "a step was refused because the others were busy");
        child.finish();
    }
}

async fn a_waiter_wakes_when_another_process_releases() {
    let dir = TestDir::new();
    let mut holder = Process::start(&["hold", &path_of(&dir), "x", "600000"]);
    let theirs = holder.number();
    let store = dir.open().await;
    let mine = claim("x");
    let waiting = expect_held(&store, &mine).await;
    assert!(waiting.retry_after > Duration::from_secs(500), "the lease should outlast the test");
    holder.send_line();
    tokio::time::timeout(Duration::from_secs(60), store.wait(&mine, &waiting)).await.unwrap().unwrap();
    assert_eq!(holder.line(), "Held");
    assert!(token(&store, &mine).await > theirs);
    holder.finish();
}

async fn process_stopped_in_a_transaction_blocks_writes() {
    let dir = TestDir::new();
    let mut config = dir.config();
    config.busy_timeout = Duration::from_millis(100);
    let store = SqliteStore::open(config).await.unwrap();
    let mine = claim("mine");
    acquire(&store, &mine).await;
    let mut writer = Process::start(&["write", &path_of(&dir)]);
    assert_eq!(writer.line(), "writing");
    run("kill", &["-STOP", &writer.child.id().to_string()]);
    for name in ["x", "y"] {
        let error = store.request(&claim(name)).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Unavailable, false), "{error}");
    }
    assert!(!free(&store, "mine").await, "reads should still work");
    writer.kill();
    acquire(&store, &claim("x")).await;
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

async fn a_stepped_wall_clock_neither_frees_nor_pins_a_lock() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    let store = dir.open().await;
    acquire(&store, &claim("mine")).await;
    let today = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
    for (step, day) in [("+10d", today + 10), ("-10d", today - 10)] {
        // A process with a stepped wall clock sees another process's lease,
        let mut stepped = Process::start_under(&["faketime", "-f", step], &["try", &path, "mine", "1000"]);
        let output = stepped.line();
        let (its_day, answer) = output.split_once(' ').unwrap();
        assert!(
            its_day.parse::<u64>().unwrap().abs_diff(day) <= 1,
            "the child's clock was not stepped: {output}, today is {today}"
        );
        assert_eq!(answer, "held");
        stepped.finish();
        // and the lease that it takes ends at its TTL.
        let name = format!("theirs{step}");
        let mut stepped = Process::start_under(&["faketime", "-f", step], &["try", &path, &name, "400"]);
        assert!(stepped.line().ends_with("granted"));
        stepped.finish();
        let long = format!("long{step}");
        let mut stepped = Process::start_under(&["faketime", "-f", step], &["try", &path, &long, "60000"]);
        assert!(stepped.line().ends_with("granted"));
        stepped.finish();
        let left = store
            .inspect(&LockName::new(&long).unwrap(), Space::Locks)
            .await
            .unwrap()
            .pop()
            .unwrap()
            .remaining
            .unwrap();
        assert!(left <= TTL && left > TTL / 4, "{left:?}");
        eventually("a free lock", async || free(&store, &name).await).await;
    }
}

async fn a_time_namespace_with_an_offset_is_refused() {
    let dir = TestDir::new();
    let path = path_of(&dir);
    dir.open().await;
    let mut shifted = Process::start_under(&["unshare", "--time", "--boottime", "1000"], &["open", &path]);
    shifted.send_line();
    let output = shifted.line();
    assert!(output.starts_with("refused InvalidConfig") && output.contains("time namespace"), "{output}");
    shifted.finish();
    // Without an offset the clock is the machine's own.
    let mut same = Process::start_under(&["unshare", "--time"], &["open", &path]);
    same.send_line();
    assert!(same.line().starts_with("open sqlite:"));
    same.finish();
}
