//! Validates the files in `docs/deploy/` with the tools that read them.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::sandbox::Sandbox;

fn files(endings: &[&str]) -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/deploy");
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<_> =
        files.filter(|file| endings.iter().any(|ending| file.extension().is_some_and(|of| of == *ending))).collect();
    assert!(!files.is_empty(), "{endings:?}");
    files
}

#[test]
#[ignore = "full tier"]
fn systemd_accepts_its_units() {
    let sandbox = Sandbox::new();
    let mut verify = Command::new("systemd-analyze");
    // Other packages' units may have warnings too.
    verify.args(["verify", "--man=no", "--recursive-errors=no"]);
    for file in files(&["service", "timer"]) {
        let (unit, copy) =
            (std::fs::read_to_string(&file).unwrap(), sandbox.path(file.file_name().unwrap().to_str().unwrap()));
        // systemd checks that the program exists.
        let program = assert_cmd::cargo::cargo_bin!("leasehold").display().to_string();
        std::fs::write(&copy, unit.replace("/usr/local/bin/leasehold", &program)).unwrap();
        verify.arg(copy);
    }
    let output = verify.output().unwrap();
    // An unknown key is a warning.
    assert!(output.status.success() && output.stderr.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "full tier"]
fn manifests_are_valid_yaml() {
    let read = "import sys, yaml; [list(yaml.safe_load_all(open(file))) for file in sys.argv[1:]]";
    let output = Command::new("/usr/bin/python3").args(["-c", read]).args(files(&["yaml"])).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
