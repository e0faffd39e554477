//! Processes that share a fence file, including ones that are killed.

use super::*;

const CHILD: &str = "LEASEHOLD_TEST_FENCE";

/// A process that enters with increasing tokens and prints each admitted number, until it
/// is killed.
fn enter_until_killed(path: &str) -> ! {
    let fence = Fence::open(path).unwrap();
    loop {
        let next = fence.highest(&name("a")).unwrap().map_or(1, |highest| highest.number() + 1);
        match fence.enter_blocking(&name("a"), &token(next)) {
            Ok(_pass) => println!("entered {next}"),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Fenced, "{error}"),
        }
    }
}

#[test]
fn killed_process_keeps_its_tokens_and_frees_the_lock() {
    if let Ok(path) = std::env::var(CHILD) {
        enter_until_killed(&path);
    }
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    for round in 1..=5_u64 {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture", thread::current().name().unwrap()])
            .env(CHILD, &path)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut seen = Vec::new();
        let mut hear = |line: std::io::Result<String>| {
            seen.extend(line.unwrap().strip_prefix("entered ").map(|number| number.parse::<u64>().unwrap()));
            seen.len()
        };
        while hear(lines.next().unwrap()) < 3 * round as usize {}
        child.kill().unwrap();
        child.wait().unwrap();
        lines.for_each(|line| _ = hear(line));
        assert!(seen.is_sorted_by(|a, b| a < b), "the admitted numbers are not strictly increasing: {seen:?}");
        let last = *seen.last().unwrap();
        let highest = fence.highest(&name("a")).unwrap().unwrap().number();
        assert!(highest >= last, "{highest} after a pass for {last}");
        drop(fence.enter_blocking(&name("a"), &token(highest)).unwrap());
        if last > 1 {
            assert_eq!(kind(fence.enter_blocking(&name("a"), &token(last - 1))), ErrorKind::Fenced);
        }
    }
}

#[test]
fn two_processes_exclude_each_other() {
    let (_directory, path) = temp_path();
    let spawn = || {
        Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture"])
            .arg(
                thread::current()
                    .name()
                    .unwrap()
                    .replace("two_processes_exclude_each_other", "killed_process_keeps_its_tokens_and_frees_the_lock"),
            )
            .env(CHILD, &path)
            .stdout(Stdio::null())
            .spawn()
            .unwrap()
    };
    let fence = Fence::open(&path).unwrap();
    let mut children = [spawn(), spawn()];
    let reached = |least: u64| fence.highest(&name("a")).unwrap().is_some_and(|highest| highest.number() >= least);
    while !reached(20) {
        thread::yield_now();
    }
    // While this process holds a pass, the children cannot enter, so the file must not change.
    let pass = loop {
        let highest = fence.highest(&name("a")).unwrap().unwrap();
        if let Ok(pass) = fence.enter_blocking(&name("a"), &highest) {
            break pass;
        }
    };
    let before = fs::read(&path).unwrap();
    for _ in 0..1_000 {
        thread::yield_now();
        assert_eq!(fs::read(&path).unwrap(), before);
    }
    let highest = pass.token().number();
    drop(pass);
    while !reached(highest + 20) {
        thread::yield_now();
    }
    for child in &mut children {
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

#[test]
fn forked_child_does_not_keep_the_lock() {
    let (_directory, path) = temp_path();
    Fence::open(&path).unwrap();
    let file_lock = FileLock::begin(&path, false).unwrap().unwrap();
    // A forked child has a copy of every descriptor until it calls `exec`.
    let copy = locked(&file_lock.file).0.try_clone().unwrap();
    drop(file_lock);
    File::open(&path).unwrap().try_lock().unwrap();
    drop(copy);
}
