//! Finds a command's program, and checks that it can be started.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Read as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::job::Ending;
use crate::failure::Failure;

/// The kernel reads no more of a script's first line.
const MAX_INTERPRETER_LINE_BYTES: u64 = 256;

/// Fails as starting the command would, if its program or that program's interpreter is missing or not executable.
pub(crate) fn check_program(command: &[OsString]) -> Result<(), Failure> {
    let program = command.first().cloned().unwrap_or_default();
    let path = match find(&program) {
        Ok(path) => path,
        Err(errno) => return fail_to_start(errno, program),
    };
    let Some(interpreter) = interpreter(&path) else { return Ok(()) };
    let Err(errno) = check_executable(&interpreter) else { return Ok(()) };
    fail_to_start(errno, program).map_err(|failure| {
        Failure::new(failure.code(), format!("{}; check its #! line, {interpreter:?}", failure.message()))
    })
}

/// Returns the failure of a program whose start ended with this error.
fn fail_to_start(errno: Errno, program: OsString) -> Result<(), Failure> {
    Ending::NotStarted(errno.raw_os_error(), program).code().map(drop)
}

/// The path at which the system finds this program.
pub(super) fn find(program: &OsStr) -> Result<PathBuf, Errno> {
    if program.is_empty() || program.as_bytes().contains(&b'/') {
        check_executable(program.as_ref())?;
        return Ok(program.into());
    }
    let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    let mut error = Errno::NOENT;
    for file in std::env::split_paths(&path).map(|directory| directory.join(program)) {
        match check_executable(&file) {
            Ok(()) => return Ok(file),
            Err(Errno::ACCESS) => error = Errno::ACCESS,
            Err(_) => {}
        }
    }
    Err(error)
}

fn check_executable(file: &Path) -> Result<(), Errno> {
    access(file, Access::EXEC_OK)?;
    if file.is_file() { Ok(()) } else { Err(Errno::ACCESS) }
}

/// The interpreter that a script names after `#!`.
fn interpreter(script: &Path) -> Option<PathBuf> {
    let mut start = Vec::new();
    let file = File::open(script).ok()?;
    file.take(MAX_INTERPRETER_LINE_BYTES).read_to_end(&mut start).ok()?;
    let text = start.strip_prefix(b"#!")?;
    // A line without an end may have been cut off.
    let line_end = text.iter().position(|byte| *byte == b'\n')?;
    let line = &text[..line_end];
    let name = line.split(|byte| b" \t".contains(byte)).find(|word| !word.is_empty())?;
    Some(OsStr::from_bytes(name).into())
}
