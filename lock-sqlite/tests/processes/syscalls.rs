//! System calls of a store, traced or made to fail by `strace`.

use crate::fixture::{TestDir, acquire, claim};
use crate::process::Process;

/// Runs a child under `strace` with this expression, and returns its first line and the trace.
fn traced(expression: &str, arguments: &[&str]) -> (String, String) {
    let trace = tempfile::NamedTempFile::new().unwrap();
    let strace = ["strace", "-f", "-qq", "-y", "-e", expression, "-o", trace.path().to_str().unwrap()];
    let mut child = Process::start_under(&strace, arguments);
    let line = child.line();
    child.finish();
    (line, std::fs::read_to_string(trace.path()).unwrap())
}

pub(crate) async fn grants_are_synced_and_queue_writes_are_not() {
    let dir = TestDir::on_disk();
    let (store, path) = (dir.open().await, dir.path().display().to_string());
    acquire(&store, &claim("x")).await;
    let (commits, trace) = traced("trace=fsync,fdatasync", &["queue", &path, "x", "20"]);
    assert_eq!((commits.as_str(), trace.matches("-wal>").count()), ("40", 0), "{trace}");
    let (_, trace) = traced("trace=fsync,fdatasync", &["loop", &path, "y", "20"]);
    assert!(trace.matches("-wal>").count() >= 20, "{trace}");
}

pub(crate) async fn new_directories_are_synced_before_the_first_grant() {
    let dir = TestDir::on_disk();
    let directory = dir.path().with_file_name("state/leasehold");
    std::fs::create_dir_all(&directory).unwrap();
    let (_, trace) = traced("trace=fsync", &["try", directory.join("locks.db").to_str().unwrap(), "x", "1000"]);
    for directory in directory.canonicalize().unwrap().ancestors().take(3) {
        assert!(trace.contains(&format!("<{}>", directory.display())), "{directory:?}:\n{trace}");
    }
}

pub(crate) async fn denied_probe_adds_no_guarantee_and_allows_locking() {
    for (dir, call, survives) in [
        (TestDir::on_disk(), "statfs", "false"),
        (TestDir::in_memory(), "statfs", "false"),
        (TestDir::on_disk(), "statx", "true"),
        (TestDir::in_memory(), "statx", "false"),
    ] {
        let (denied, path) = (format!("inject={call}:error=EPERM"), dir.path().display().to_string());
        assert_eq!(traced(&denied, &["promise", &path]).0, survives, "{call}, {path}");
        assert!(traced(&denied, &["try", &path, "x", "1000"]).0.ends_with("granted"), "{call}, {path}");
    }
}
