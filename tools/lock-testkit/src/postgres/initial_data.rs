//! The data directory of a new PostgreSQL cluster.

use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use tempfile::TempDir;

use super::data_folder::{Template, data_path};
use super::programs::{run, server_program};
use crate::Release;

/// Returns a directory with the data of a new cluster, copied from a template.
#[track_caller]
pub(super) fn new_cluster(release: Option<Release>) -> TempDir {
    static DEBIAN: Template = Template::new();
    static CURRENT: Template = Template::new();
    let template = if release.is_some() { &CURRENT } else { &DEBIAN };
    let folder = template.copy(|folder| initdb(release, folder, &[]));
    replace_system_identifier(release, &folder);
    folder
}

/// Creates the data of a new cluster in `folder`.
#[track_caller]
pub(super) fn initdb(release: Option<Release>, folder: &TempDir, options: &[&str]) {
    let mut initdb = server_program(release, "initdb");
    initdb.args(["-D", &data_path(folder), "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale", "C"]);
    // Small WAL segments, because many servers are in memory at once.
    run(initdb.args(["--no-sync", "--wal-segsize", "1"]).args(options));
}

/// Makes a copy a distinct cluster. Clients would otherwise take all copies for replicas of one.
#[track_caller]
fn replace_system_identifier(release: Option<Release>, folder: &TempDir) {
    // As with `initdb`, the upper half is the time of creation.
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let random = RandomState::new().hash_one(()) >> 32;
    let identifier = (seconds << 32) | random;

    // The identifier is the first field of the control file.
    let data = data_path(folder);
    let control = File::options().write(true).open(Path::new(&data).join("global/pg_control"));
    let written = control.and_then(|mut control| control.write_all(&identifier.to_ne_bytes()));
    written.expect("a writable control file");

    // This repairs the file's checksum, and starts a WAL that has the new identifier.
    run(server_program(release, "pg_resetwal").args(["--force", "-D", &data]));
}
