//! Compatibility with the releases in `tests/releases.txt`.
//!
//! The files in `fixtures` were written by those releases. Never edit one to make a test pass: a new
//! format gets a new version and a new fixture.
//!
//! The ignored tests run the last release's command:
//!
//! ```sh
//! LEASEHOLD_RELEASES=$(scripts/build-releases.sh) cargo test --all-features -p lock-cli --test integration -- --ignored compat
//! ```

#[cfg(any(feature = "azure", feature = "kubernetes", feature = "s3"))]
mod cloud;
mod command_lines;
mod consul;
mod etcd;
mod every_store;
mod fence;
mod fence_moves;
mod fleets;
mod job_lines;
#[cfg(feature = "all-stores")]
mod mongodb;
mod moves;
mod mysql;
#[cfg(feature = "all-stores")]
mod nats;
mod postgres;
mod program;
mod records;
mod redis;
mod redlock;
mod releases;
mod restored;
#[cfg(feature = "serve")]
mod serve;
mod side_by_side;
mod sqlite;
mod stored;
mod text;
mod zk;
