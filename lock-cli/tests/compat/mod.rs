//! Compatibility with the released commits, df70faf, 13a0f63, c64a118, a936a44, d0b672a, 7f04ea4 and 1a4237d.
//!
//! The files in `fixtures` were written by those commits. Never edit one to make a test pass: a new
//! format gets a new version and a new fixture.
//!
//! The ignored tests run the released commands themselves:
//!
//! ```sh
//! LEASEHOLD_RELEASES=$(scripts/build-releases.sh) cargo test --all-features -p lock-cli --test integration -- --ignored compat
//! ```

#[cfg(any(feature = "azure", feature = "kubernetes", feature = "s3"))]
mod cloud;
mod command_lines;
mod consul;
mod etcd;
mod fence;
mod fence_moves;
mod fleets;
mod job_lines;
mod moves;
mod mysql;
#[cfg(feature = "all-stores")]
mod nats;
mod postgres;
mod program;
mod records;
mod redis;
mod redlock;
mod restored;
#[cfg(feature = "serve")]
mod serve;
mod side_by_side;
mod sqlite;
mod stored;
mod text;
mod zk;
