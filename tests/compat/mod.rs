//! Programs, URLs and metric names of the released commits `df70faf`, `13a0f63`, `c64a118`, `a936a44`, `d0b672a`,
//! `7f04ea4` and `1a4237d`.
//!
//! The modules are frozen. If one stops compiling or fails, the library broke a user's program: restore the old item in
//! that crate's `compat` module, and leave the test as it is. None of them needs a server.

#![allow(deprecated, reason = "released programs may use what was deprecated since")]

mod custom_store;
mod metrics;
#[rustfmt::skip]
mod names_13a0f63;
#[rustfmt::skip]
mod names_7f04ea4;
#[rustfmt::skip]
mod names_a936a44;
#[rustfmt::skip]
mod names_c64a118;
#[rustfmt::skip]
mod names_d0b672a;
mod programs_13a0f63;
mod programs_1a4237d;
mod programs_7f04ea4;
mod programs_a936a44;
mod programs_c64a118;
mod programs_d0b672a;
mod programs_df70faf;
mod urls;

use std::time::Duration;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const SECOND: Duration = Duration::from_secs(1);

/// A directory on disk. `/tmp` may be in memory, where SQLite is refused for correctness.
fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}
