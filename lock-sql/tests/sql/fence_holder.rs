//! The compiler's error for a guard without a fencing token.

use std::io::Write as _;
use std::process::{Command, Stdio};

/// A test cannot know the paths of the built libraries, so this program includes the trait's source.
const PROGRAM: &str = concat!(
    "pub struct Sequencer; pub struct LockGuard; pub struct FencedGuard; extern crate self as lock_core;
     impl From<&FencedGuard> for Sequencer { fn from(_: &FencedGuard) -> Sequencer { Sequencer } }
     pub fn enter_fence(_: impl holder::FenceHolder) {}
     pub fn fenced(guard: &FencedGuard) { enter_fence(guard); enter_fence(Sequencer) }
     pub fn generic(holder: impl Into<Sequencer>) { enter_fence(holder) }
     pub fn plain(guard: &LockGuard) { enter_fence(guard) }
     pub mod holder {\n",
    include_str!("../../src/fence/holder.rs"),
    "}"
);

#[test]
fn only_a_plain_guard_is_refused_and_the_error_names_the_remedy() {
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--color=never", "-"]);
    rustc.args(["--out-dir", env!("CARGO_TARGET_TMPDIR")]);
    let mut rustc = rustc.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    rustc.stdin.take().unwrap().write_all(PROGRAM.as_bytes()).unwrap();
    let printed = String::from_utf8(rustc.wait_with_output().unwrap().stderr).unwrap();
    let errors: Vec<_> = printed.lines().filter(|line| line.starts_with("error[")).collect();
    assert_eq!(errors, ["error[E0277]: `&LockGuard` has no fencing token"], "{printed}");
    assert!(printed.contains("for_correctness()") && printed.contains("guards()"), "{printed}");
}
