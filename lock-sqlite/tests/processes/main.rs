//! Several processes on one file: real ones, killed, stopped, with a stepped wall clock, on a full
//! disk, after a power loss.
//!
//! The tests that need root, `mount`, `mkfs.ext4`, `unshare` or `faketime` run under `./test.sh`.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod child;
mod disk;
#[path = "../fixture/mod.rs"]
mod fixture;
mod load;
mod paths;
mod process;
mod syscalls;
mod terms;
mod users;

use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use fixture::{Folder, TTL, acquire, claim, expect_held, free, token};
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
        a_killed_holder_loses_its_lease_at_its_end_and_nothing_else,
        what_was_acknowledged_survives_a_kill_at_any_moment,
        processes_can_make_the_same_file_at_once,
        processes_exclude_each_other_and_their_tokens_rise,
        processes_that_write_all_the_time_do_not_starve_each_other,
        load::processes_that_load_all_kinds_at_once_never_break_the_smallest_limit,
        terms::a_job_that_two_processes_start_runs_once_also_when_the_one_that_ran_it_is_gone,
        a_waiter_wakes_when_another_process_releases,
        a_process_that_is_stopped_inside_its_transaction_is_in_the_way_until_it_ends,
        paths::processes_that_end_leave_no_log_behind,
    ];
    let privileged = trials![
        disk::what_was_acknowledged_survives_a_power_loss,
        disk::a_full_disk_is_unavailable_loses_nothing_and_passes,
        disk::a_read_only_file_system_is_denied,
        a_stepped_wall_clock_neither_frees_nor_pins_a_lock,
        a_time_namespace_with_an_offset_is_refused,
        paths::a_file_that_is_mounted_by_itself_is_refused,
        paths::a_log_that_is_mounted_by_itself_is_refused,
        paths::a_folder_that_is_mounted_elsewhere_is_the_same_folder,
        paths::whoever_comes_by_a_new_name_of_a_file_in_use_is_refused,
        paths::a_log_that_is_taken_away_from_a_holder_lets_nobody_else_in,
        paths::a_folder_that_is_renamed_takes_its_leases_along_and_its_old_users_touch_nothing_new,
        paths::an_overlay_promises_what_its_upper_layer_does,
        paths::a_machine_without_an_id_knows_its_file_again_after_a_reboot,
        users::members_of_a_group_share_a_file_without_the_setgid_bit,
        users::a_refusal_names_the_file_that_this_user_cannot_write,
    ];
    let traced = trials![
        syscalls::grants_are_synced_and_queue_writes_are_not,
        syscalls::new_directories_are_synced_before_the_first_grant,
        syscalls::a_denied_probe_never_strengthens_the_guarantees_or_prevents_locking
    ];
    trials.extend(traced.into_iter().map(|trial| trial.with_ignored_flag(!lock_testkit::is_full_tier())));
    trials.extend(privileged.into_iter().map(|trial| trial.with_ignored_flag(!lock_testkit::may_use_root())));
    libtest_mimic::run(&Arguments::from_args(), trials).exit_code()
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

fn path_of(folder: &Folder) -> String {
    folder.path().to_str().unwrap().to_owned()
}

async fn a_killed_holder_loses_its_lease_at_its_end_and_nothing_else() {
    let folder = Folder::new();
    let path = path_of(&folder);
    let mut long = Process::start(&["hold", &path, "long", "600000"]);
    let mut short = Process::start(&["hold", &path, "short", "700"]);
    let (long_token, short_token) = (long.number(), short.number());
    long.kill();
    short.kill();
    let store = folder.open().await;
    let by = expect_held(&store, &claim("long")).await.by;
    assert_eq!(by.token.unwrap().number(), long_token, "the record survives its process");
    eventually("a free lock", async || free(&store, "short").await).await;
    assert!(token(&store, &claim("short")).await > short_token);
    expect_held(&store, &claim("long")).await;
}

async fn what_was_acknowledged_survives_a_kill_at_any_moment() {
    let folder = Folder::new();
    let path = path_of(&folder);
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
        // The killed holder may have held it.
        let store = folder.open().await;
        if let Some(by) = store.inspect(claim("x").name(), Space::Locks).await.unwrap().pop() {
            store.break_lock(claim("x").name(), &by, lock_core::BreakMode::Now).await.unwrap();
        }
        let check: String = folder.connect().query_row("pragma integrity_check", [], |row| row.get(0)).unwrap();
        assert_eq!(check, "ok");
    }
    assert!(token(&folder.open().await, &claim("x")).await > last);
}

async fn processes_can_make_the_same_file_at_once() {
    for _ in 0..5 {
        let folder = Folder::new();
        let mut children: Vec<_> = (0..4).map(|_| Process::start(&["open", &path_of(&folder)])).collect();
        children.iter_mut().for_each(Process::send_line);
        let mut output: Vec<_> = children.iter_mut().map(Process::line).collect();
        assert!(output.iter().all(|line| line.starts_with("open sqlite:")), "{output:?}");
        output.dedup();
        assert_eq!(output.len(), 1, "one file has one realm: {output:?}");
        children.into_iter().for_each(Process::finish);
    }
}

async fn processes_exclude_each_other_and_their_tokens_rise() {
    let folder = Folder::new();
    let counter = folder.path().with_file_name("counter");
    std::fs::write(&counter, "0").unwrap();
    let (rounds, path) = (40, path_of(&folder));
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
    // In the order of their tokens the counts follow each other: no token was given twice, and no
    // lease overlapped.
    assert!(grants.windows(2).all(|pair| pair[0].0 < pair[1].0), "{grants:?}");
    assert!(grants.iter().map(|(_, count)| *count).eq(0..3 * rounds as u64), "{grants:?}");
}

async fn processes_that_write_all_the_time_do_not_starve_each_other() {
    let folder = Folder::new();
    let path = path_of(&folder);
    folder.open().await;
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
    let folder = Folder::new();
    let mut holder = Process::start(&["hold", &path_of(&folder), "x", "600000"]);
    let theirs = holder.number();
    let store = folder.open().await;
    let mine = claim("x");
    let waiting = expect_held(&store, &mine).await;
    assert!(waiting.retry_after > Duration::from_secs(500), "not the end of the lease wakes it");
    holder.send_line();
    tokio::time::timeout(Duration::from_secs(60), store.wait(&mine, &waiting)).await.unwrap().unwrap();
    assert_eq!(holder.line(), "Held");
    assert!(token(&store, &mine).await > theirs);
    holder.finish();
}

async fn a_process_that_is_stopped_inside_its_transaction_is_in_the_way_until_it_ends() {
    let folder = Folder::new();
    let mut config = folder.config();
    config.busy_timeout = Duration::from_millis(100);
    let store = SqliteStore::open(config).await.unwrap();
    let mine = claim("mine");
    acquire(&store, &mine).await;
    let mut writer = Process::start(&["write", &path_of(&folder)]);
    assert_eq!(writer.line(), "writing");
    run("kill", &["-STOP", &writer.child.id().to_string()]);
    for name in ["x", "y"] {
        let error = store.request(&claim(name)).await.unwrap_err();
        assert_eq!((error.kind(), error.may_have_taken_effect()), (ErrorKind::Unavailable, false), "{error}");
    }
    assert!(!free(&store, "mine").await, "reading goes on");
    writer.kill();
    acquire(&store, &claim("x")).await;
    assert_eq!(store.release(&mine, Duration::ZERO).await.unwrap(), ReleaseOutcome::Held);
}

async fn a_stepped_wall_clock_neither_frees_nor_pins_a_lock() {
    let folder = Folder::new();
    let path = path_of(&folder);
    let store = folder.open().await;
    acquire(&store, &claim("mine")).await;
    let today = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / 86_400;
    for (step, day) in [("+10d", today + 10), ("-10d", today - 10)] {
        // A process whose wall clock was set sees the lease of another,
        let mut stepped = Process::start_under(&["faketime", "-f", step], &["try", &path, "mine", "1000"]);
        let output = stepped.line();
        let (its_day, answer) = output.split_once(' ').unwrap();
        assert!(
            its_day.parse::<u64>().unwrap().abs_diff(day) <= 1,
            "its clock was not set: {output}, today is {today}"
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
    let folder = Folder::new();
    let path = path_of(&folder);
    folder.open().await;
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
