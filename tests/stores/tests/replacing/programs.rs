//! Builds the programs of `tests/clients`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients");
const TARGET: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/clients");

pub(crate) fn python(kind: &str) -> Command {
    // Only this interpreter finds Debian's packages.
    let mut command = Command::new("/usr/bin/python3");
    command.arg(Path::new(SOURCES).join("client.py")).arg(kind);
    command
}

pub(crate) fn java(kind: &str) -> Command {
    static CLASS_PATH: LazyLock<String> = LazyLock::new(build_java);
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-cp", &CLASS_PATH, "Client", kind]);
    command
}

/// Returns the class path.
fn build_java() -> String {
    let list = format!("{TARGET}/jars");
    let output = format!("-Dmdep.outputFile={list}");
    build(
        "java",
        Command::new("mvn").args(["--quiet", "--batch-mode", "validate", "dependency:build-classpath", &output]),
    );
    let jars = std::fs::read_to_string(list).unwrap();
    build("java", Command::new("javac").args(["--release", "25", "-cp", &jars, "-d", TARGET, "Client.java"]));
    format!("{TARGET}:{jars}")
}

pub(crate) fn rust(program: &str) -> Command {
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--quiet", "--locked", "--features", program, "--target-dir", TARGET]);
    // The program chooses its API version with a feature, which conflicts with the workspace's setting.
    cargo.env("K8S_OPENAPI_ENABLED_VERSION", "");
    build("rust", &mut cargo);
    Command::new(PathBuf::from_iter([TARGET, "debug", program]))
}

fn build(language: &str, command: &mut Command) {
    let output = command.current_dir(Path::new(SOURCES).join(language)).output();
    let output = output.unwrap_or_else(|error| panic!("{command:?}: {error}; ./test.sh --full installs it"));
    assert!(output.status.success(), "{command:?}: {output:?}");
}
