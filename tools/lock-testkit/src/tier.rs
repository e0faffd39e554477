//! The test tier that is running.

/// Returns true if this test program was asked to run ignored tests, as `./test.sh --full` does.
///
/// A program without the standard harness uses it to add its slow deployments.
pub fn is_full_tier() -> bool {
    std::env::args_os().any(|argument| argument == "--include-ignored" || argument == "--ignored")
}

/// Returns true if `./test.sh` runs this test program as root. Plain `cargo test` never mounts a
/// file system or makes a namespace, even as root.
///
/// Tests under the standard harness use `#[ignore = "needs root"]` instead.
pub fn may_use_root() -> bool {
    std::env::var_os("LEASEHOLD_TEST_RUN").is_some() && rustix::process::getuid().is_root()
}
