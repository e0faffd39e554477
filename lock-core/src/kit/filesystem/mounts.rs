//! What Linux's mount table says about a path.
//!
//! `procfs-core` leaves `\040` escaped, and refuses the whole table if one path is not UTF-8.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::io::Errno;

const MOUNTINFO: &str = "/proc/self/mountinfo";

/// The number of the mount that `path` is on, as `mountinfo` has it; `None` if the kernel does
/// not say.
pub(super) fn id(path: &Path) -> io::Result<Option<u64>> {
    let stat = match statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::MNT_ID) {
        // An old kernel, or a seccomp filter.
        Err(Errno::NOSYS | Errno::PERM) => return Ok(None),
        stat => stat?,
    };
    let known = StatxFlags::from_bits_retain(stat.stx_mask).contains(StatxFlags::MNT_ID);
    Ok(known.then_some(stat.stx_mnt_id))
}

/// A line of `mountinfo`.
struct Mount<'a> {
    id: u64,
    device: &'a [u8],
    /// The mounted directory's path within its own file system. It differs from `/` for a bind mount.
    root: &'a [u8],
    kind: &'a [u8],
    options: &'a [u8],
}

impl Mount<'_> {
    fn parse(line: &[u8]) -> Option<Mount<'_>> {
        let words: Vec<_> = line.split(|byte| *byte == b' ').collect();
        let [id, _parent, device, root, .., b"-", kind, _source, options] = words[..] else { return None };
        let id = std::str::from_utf8(id).ok()?.parse().ok()?;
        Some(Mount { id, device, root, kind, options })
    }
}

fn mounts(mountinfo: &[u8]) -> impl Iterator<Item = Mount<'_>> {
    mountinfo.split(|byte| *byte == b'\n').filter_map(Mount::parse)
}

/// The options of the file system of `path`, if they are known.
pub(super) fn options(path: &Path) -> Option<Vec<Vec<u8>>> {
    let id = id(path).ok()??;
    options_in(&std::fs::read(MOUNTINFO).ok()?, id)
}

pub(super) fn options_in(mountinfo: &[u8], id: u64) -> Option<Vec<Vec<u8>>> {
    let mount = mounts(mountinfo).find(|mount| mount.id == id)?;
    Some(mount.options.split(|byte| *byte == b',').map(unescaped).collect())
}

/// Returns true if `path` is known to lead into a directory that systemd has mounted for `PrivateTmp=`.
pub(super) fn is_private_tmp(path: &Path) -> bool {
    let Ok(Some(id)) = path.canonicalize().and_then(|real| id(&real)) else { return false };
    std::fs::read(MOUNTINFO).is_ok_and(|mountinfo| is_private_tmp_in(&mountinfo, id))
}

fn is_private_tmp_in(mountinfo: &[u8], id: u64) -> bool {
    let Some(mount) = mounts(mountinfo).find(|mount| mount.id == id) else { return false };
    // `PrivateTmp=yes` mounts a directory of the host, such as `/var/tmp/systemd-private-BOOT-UNIT-RANDOM/tmp`.
    if mount.root.split(|byte| *byte == b'/').any(|name| name.starts_with(b"systemd-private-")) {
        return true;
    }
    // `PrivateTmp=disconnected` mounts the directories `tmp` and `var-tmp` of one new tmpfs. The first alone proves
    // nothing: it may be a container's volume, from a host whose root is in memory.
    if mount.kind != b"tmpfs" || !matches!(mount.root, b"/tmp" | b"/var-tmp") {
        return false;
    }
    mounts(mountinfo).any(|other| other.device == mount.device && other.root == b"/var-tmp")
}

/// The upper layer of an overlay with these options, if it is known.
pub(super) fn upper_layer(options: &[Vec<u8>]) -> Option<PathBuf> {
    let upper = options.iter().find_map(|option| option.strip_prefix(b"upperdir="))?;
    let upper = PathBuf::from(OsString::from_vec(upper.to_vec()));
    // A relative path is relative to the directory from which it was mounted.
    upper.is_absolute().then_some(upper)
}

/// Spaces and the like are written as `\040`.
fn unescaped(text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [byte, after @ ..] = rest {
        let octal = (*byte == b'\\').then(|| after.get(..3)).flatten();
        let code = octal.and_then(|octal| u8::from_str_radix(std::str::from_utf8(octal).ok()?, 8).ok());
        plain.push(code.unwrap_or(*byte));
        rest = if code.is_some() { &after[3..] } else { after };
    }
    plain
}
