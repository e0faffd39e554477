//! Unusual deployments that must keep working: emptied tables, restricted users and limited servers.

mod limits;
mod mysql;
mod postgres;
mod redis;

use crate::compat::program::Program;

/// Checks every command that only reads. `leader` must be held with the value `here`.
fn assert_can_read(reader: &Program, owner: &Program) {
    assert!(reader.ok("status --json leader").contains(r#""held":true"#));
    assert!(reader.ok("list").starts_with("leader"));
    assert_eq!(reader.ok("leader leader"), "here");
    assert_eq!(reader.ok("realm"), owner.ok("realm"));
    reader.ok("wait free");
    reader.expect(75, "wait --wait 300ms leader");
    let doctor = reader.run("doctor --read-only");
    assert!(doctor.code <= 1 && doctor.stdout.contains("round-trip"), "{doctor:?}");
}
