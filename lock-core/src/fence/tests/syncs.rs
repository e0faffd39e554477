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

/// Enters with token 9 in a child, and returns whether it was admitted, and its syncs and renames.
fn traced(path: &Path, fault: Option<String>) -> (bool, String) {
    let trace = tempfile::NamedTempFile::new().unwrap();
    let status = Command::new("strace")
        .args(["-f", "-qq", "-y", "-e", "trace=fsync,fdatasync,/^rename", "-o"])
        .arg(trace.path())
        .args(fault.map(|fault| format!("--inject={fault}")))
        .arg(std::env::current_exe().unwrap())
        .args(["--include-ignored", "--exact", thread::current().name().unwrap()])
        .env(CHILD, path)
        .stdout(Stdio::null())
        .status()
        .expect("strace must be installed for this test");
    (status.success(), fs::read_to_string(trace.path()).unwrap())
}

#[test]
#[ignore = "full tier"]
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
                assert!(is_admitted && retry.contains(&file), "{step}, {fault}:\n{first}\nthen:\n{retry}");
            }
        }
    }
}
