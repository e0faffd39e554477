//! A token is on disk before it is admitted, also after its writer failed or was killed.

use std::time::SystemTime;

use super::*;

const CHILD: &str = "LEASEHOLD_TEST_FENCE_SYNCS";

/// After a failed sync the kernel considers the page clean, so only another write gets it to the disk.
#[test]
fn other_writers_record_is_rewritten_once_before_admission() {
    let (_directory, path) = temp_path();
    let (one, two) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    one.raise(&name("a"), &token(9)).unwrap();
    let before = fs::read(&path).unwrap();
    for is_written in [true, false] {
        File::open(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        two.raise(&name("a"), &token(9)).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().modified().unwrap() != SystemTime::UNIX_EPOCH, is_written);
        assert_eq!(fs::read(&path).unwrap(), before);
    }
}

/// Enters with token 9 in a child, and returns whether it was admitted, and its writes, syncs and renames.
fn traced(path: &Path, fault: Option<String>) -> (bool, String) {
    let mut options = vec!["--trace=pwrite64,ftruncate,fsync,fdatasync,/^rename".to_owned()];
    options.extend(fault.map(|fault| format!("--inject={fault}")));
    strace(path, &options)
}

/// Runs the current test in a child, and returns whether it passed, and its trace.
fn strace(path: &Path, options: &[String]) -> (bool, String) {
    let trace = tempfile::NamedTempFile::new().unwrap();
    let status = Command::new("strace")
        .args(["-f", "-qq", "-y", "-o"])
        .arg(trace.path())
        .args(options)
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", thread::current().name().unwrap()])
        .env(CHILD, path)
        .stdout(Stdio::null())
        .status()
        .expect("strace must be installed for this test");
    (status.success(), fs::read_to_string(trace.path()).unwrap())
}

#[test]
fn retry_repeats_every_interrupted_sync() {
    if let Ok(path) = std::env::var(CHILD) {
        return Fence::open(path).unwrap().raise(&name("a"), &token(9)).unwrap();
    }
    for step in ["create", "append", "rewrite"] {
        for (call, fault) in ["fsync", "fdatasync"].into_iter().flat_map(|c| [(c, "error=EIO"), (c, "signal=KILL")]) {
            for when in 1.. {
                let (_directory, path) = temp_path();
                if step != "create" {
                    Fence::open(&path).unwrap().raise(&name("a"), &token(5)).unwrap();
                }
                if step == "rewrite" {
                    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
                }
                let (is_admitted, first) = traced(&path, Some(format!("{call}:{fault}:when={when}")));
                let stopped = first.lines().filter(|line| line.contains(&format!(" {call}("))).nth(when - 1);
                assert_eq!(is_admitted, stopped.is_none(), "{step}, {fault}:\n{first}");
                let Some(stopped) = stopped else { break };
                let file = stopped.split(['<', '>']).nth(1).unwrap();
                let (is_admitted, retry) = traced(&path, None);
                // A temporary file is abandoned, and another one takes its place.
                let file = file.find(".new").map_or(format!("<{file}>"), |at| format!("<{}.new", &file[..at]));
                let is_synced = retry.lines().any(|line| line.contains("sync(") && line.contains(&file));
                assert!(is_admitted && is_synced, "{step}, {fault}:\n{first}\nthen:\n{retry}");
            }
        }
    }
}

/// Describes a traced call, unless it concerns a directory further up than the parent of the fence's own.
fn describe_call(line: &str, fence: &Path) -> Option<String> {
    let (call, arguments) = line.split_once('(')?;
    let verb = ["write", "sync", "truncate", "rename"].into_iter().find(|verb| call.contains(verb))?;
    if verb == "rename" {
        return Some(verb.to_owned());
    }
    let target = arguments.split(['<', '>']).nth(1)?;
    if target.contains(".fence.new") {
        return Some(format!("{verb} new"));
    }
    let level = fence.ancestors().position(|path| path == Path::new(target))?;
    Some(format!("{verb} {}", ["file", "directory", "parent"].get(level)?))
}

#[test]
fn every_write_and_rename_is_synced_before_admission() {
    if let Ok(path) = std::env::var(CHILD) {
        let _pass = Fence::open(path).unwrap().enter_blocking(&name("a"), &token(9)).unwrap();
        // Skips the destructors, whose syncs would be too late.
        std::process::exit(0);
    }
    let (_directory, parent) = temp_path();
    fs::create_dir(&parent).unwrap();
    let path = parent.canonicalize().unwrap().join("a.fence");
    let assert_calls = |fault: Option<&str>, expected: &[&str]| {
        let (is_admitted, trace) = traced(&path, fault.map(str::to_owned));
        assert!(is_admitted, "{trace}");
        let mut calls: Vec<_> = trace.lines().filter_map(|line| describe_call(line, &path)).collect();
        calls.dedup();
        assert_eq!(calls.join(", "), expected.join(", "), "{trace}");
    };
    let restart_with_tail = |tail: &[u8]| {
        fs::remove_file(&path).unwrap();
        Fence::open(&path).unwrap().raise(&name("a"), &token(5)).unwrap();
        File::options().append(true).open(&path).unwrap().write_all(tail).unwrap();
    };
    let append = "write file, sync file";
    let replace = "write new, sync new, rename";
    // The previous writer may have been killed before it synced.
    let take_over = "sync directory, write file, sync file";

    assert_calls(None, &[replace, "sync directory, sync parent, sync directory", append]);
    assert_calls(None, &[take_over]);
    restart_with_tail(b"");
    assert_calls(None, &[take_over, append]);
    restart_with_tail(b"0badc0de");
    assert_calls(None, &[take_over, replace, "sync directory"]);
    // A writer that may not replace the file repairs it in place.
    restart_with_tail(b"0badc0de");
    assert_calls(Some("/^rename:error=EACCES"), &[take_over, replace, "truncate file, sync file", append]);
    // It completes a record that lacks only its newline.
    restart_with_tail(b"");
    fs::write(&path, fs::read(&path).unwrap().trim_ascii_end()).unwrap();
    assert_calls(Some("/^rename:error=EACCES"), &[take_over, replace, "truncate file, sync file", append, append]);
}

#[test]
fn file_system_is_synced_if_the_directory_cannot_be_opened() {
    if let Some(directory) = std::env::var_os(CHILD).map(PathBuf::from) {
        // The fault applies only to the other spelling of this path.
        let file = File::open(directory.join(".")).unwrap();
        return crate::client::fence::path::sync_directory(&directory.join("a.fence"), &file).unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let options = [format!("-P{}", directory.path().display()), "--inject=/^open:error=EACCES".to_owned()];
    let (is_synced, trace) = strace(directory.path(), &options);
    assert!(is_synced && trace.contains("syncfs("), "{trace}");
}
