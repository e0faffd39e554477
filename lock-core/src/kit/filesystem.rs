//! [`Filesystem`]: how durable a file is, by its file system.

#[cfg(target_os = "linux")]
mod mounts;

use std::io;
use std::path::Path;

use crate::contract::Fact;
use crate::support::input::likely_mistake::MISTAKE_TARGET;
use crate::types::Fault;

/// The durability of a file system, which determines the guarantees of a file-based store or fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filesystem {
    /// Synced data survives a power loss.
    Disk,
    /// Memory-backed, or possibly so: files survive the process but may not survive a power loss. Unknown
    /// file systems, and container layers that may be on one, count as this.
    Memory,
    /// A file system, named by the string, that other machines may also write to.
    Shared(&'static str),
}

/// File systems that other machines may write to as well, by the number that `statfs` gives (Linux,
/// `include/uapi/linux/magic.h` and the file systems' own headers).
///
/// FUSE is among them: behind it may be sshfs, an object store, or a folder of a virtual machine's
/// host (virtiofs), and the number does not say which.
#[cfg(target_os = "linux")]
const SHARED: &[(u32, &str)] = &[
    (0x6969, "NFS"),
    (0x517b, "SMB"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB2"),
    (0x0102_1997, "9P"),
    (0x5346_414f, "AFS"),
    (0x6b41_4653, "AFS"),
    (0x00c3_6400, "CEPH"),
    (0x0116_1970, "GFS2"),
    (0x7461_636f, "OCFS2"),
    (0x0bd0_0bd0, "LUSTRE"),
    (0x4750_4653, "GPFS"),
    (0x1983_0326, "BEEGFS"),
    (0x2003_0528, "ORANGEFS"),
    (0xaad7_aaea, "PANFS"),
    (0x7375_7245, "CODA"),
    (0x564c, "NCP"),
    (0x786f_4256, "VBOXSF"),
    (0xbacb_acbc, "VMHGFS"),
    (0x6573_5546, "FUSE"),
];

/// Local file systems that honour a sync.
#[cfg(target_os = "linux")]
const DISKS: &[u32] = &[
    0xef53,      // ext2, ext3, ext4
    0x5846_5342, // XFS
    0x9123_683e, // Btrfs
    0x2fc1_2fc1, // ZFS
    0xf2f5_2010, // F2FS
    0xca45_1a4e, // bcachefs
    0x3153_464a, // JFS
    0x5265_4973, // ReiserFS
    0x3434,      // NILFS
    0x2405_1905, // UBIFS
];

#[cfg(target_os = "linux")]
const TMPFS: u32 = 0x0102_1994;
#[cfg(target_os = "linux")]
const RAMFS: u32 = 0x8584_58f6;
#[cfg(target_os = "linux")]
const OVERLAY: u32 = 0x794c_7630;

const IN_PRIVATE_TMP: &str = "in this service's private temporary directory, so it excludes nobody outside the service, \
    and systemd deletes it when the service stops";
const PRIVATE_TMP_REMEDY: &str = "move it to a directory in StateDirectory= or ReadWritePaths=";

/// The result of probing a file system.
#[derive(Debug, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux is probed"))]
enum Probed {
    Disk,
    Shared(&'static str),
    /// Why a power loss loses synced data.
    Volatile(&'static str),
    /// Why nothing is known.
    Unknown(String),
}

impl Filesystem {
    /// Returns the file system of `path`, which must exist. For an overlay, as in most containers, this is
    /// the upper layer's. On every system but Linux, a file system counts as a disk.
    ///
    /// # Errors
    ///
    /// Any I/O error for this path.
    pub fn of(path: &Path) -> io::Result<Filesystem> {
        Ok(match probe(path)? {
            Probed::Disk => Filesystem::Disk,
            Probed::Shared(name) => Filesystem::Shared(name),
            Probed::Volatile(_) | Probed::Unknown(_) => Filesystem::Memory,
        })
    }

    /// Returns the fact `filesystem`: whether data that was synced to `path` survives a power loss. In a systemd
    /// service's private `/tmp` or `/var/tmp` it does not, whatever the file system.
    pub fn durability(path: &Path) -> Fact {
        const CODE: &str = "filesystem";
        const REMEDY: &str = "put the file on a local disk";
        if mounts::is_private_tmp(path) {
            let reason = format!("the file is {IN_PRIVATE_TMP}");
            return Fact::refuted(CODE, reason, PRIVATE_TMP_REMEDY).protects(Fault::PowerLoss);
        }
        let unknown =
            |reason| Fact::unknown(CODE, reason, format!("{REMEDY}, or declare durable=true if it is on one"));
        let fact = match probe(path) {
            Ok(Probed::Disk) => Fact::confirmed(CODE, "local disk"),
            Ok(Probed::Shared(name)) => {
                Fact::refuted(CODE, format!("{name} may be shared with other machines"), REMEDY)
            }
            Ok(Probed::Volatile(why)) => Fact::refuted(CODE, format!("{why}, so a power loss loses tokens"), REMEDY),
            Ok(Probed::Unknown(why)) => unknown(why),
            Err(error) => unknown(format!("cannot inspect the file system: {error}")),
        };
        fact.protects(Fault::PowerLoss)
    }

    /// Syncs the directories above the file at `path`, up to its mount point. A power loss can otherwise lose
    /// a synced file together with a newly created directory. `path` must be canonical.
    ///
    /// Directories that this user cannot read, or whose file system cannot sync them, are skipped.
    ///
    /// # Errors
    ///
    /// Any other I/O error.
    #[cfg(unix)]
    pub fn sync_directories(path: &Path) -> io::Result<()> {
        use std::io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
        use std::os::unix::fs::MetadataExt;

        let mut device = None;
        for directory in path.ancestors().skip(1) {
            let found = directory.metadata()?.dev();
            if *device.get_or_insert(found) != found {
                break;
            }
            match std::fs::File::open(directory).and_then(|directory| directory.sync_all()) {
                Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) => {}
                synced => synced?,
            }
        }
        Ok(())
    }

    /// Returns true if the file at `path` is itself a mount point, as when a single file is mounted into a
    /// container. Other processes then see it in a different directory, so sibling files and renames are not
    /// shared. `path` must not contain symbolic links. Always false on kernels before 5.8.
    ///
    /// # Errors
    ///
    /// Any I/O error for this path.
    pub fn is_mounted_alone(path: &Path) -> io::Result<bool> {
        let folder = path.parent().unwrap_or(path);
        Ok(match (mounts::id(path)?, mounts::id(folder)?) {
            (Some(file), Some(folder)) => file != folder,
            _ => false,
        })
    }
}

/// Returns a warning if the file at `path` is in a systemd service's private `/tmp` or `/var/tmp`.
fn private_tmp_warning(path: &Path) -> Option<String> {
    if !mounts::is_private_tmp(path) {
        return None;
    }
    Some(format!("{} is {IN_PRIVATE_TMP}; {PRIVATE_TMP_REMEDY}", path.display()))
}

/// Logs a warning if the file at `path` is in a systemd service's private `/tmp` or `/var/tmp`.
pub fn warn_of_private_tmp(path: &Path) {
    if let Some(warning) = private_tmp_warning(path) {
        // The field makes the command print the warning without a terminal too.
        tracing::warn!(target: MISTAKE_TARGET, may_not_exclude = true, "{warning}");
    }
}

#[cfg(target_os = "linux")]
fn probe(path: &Path) -> io::Result<Probed> {
    let found = number(path)?;
    if found != OVERLAY {
        return Ok(of_number(found));
    }
    let options = mounts::options(path).unwrap_or_default();
    if options.iter().any(|option| option == b"volatile" || option == b"fsync=volatile") {
        return Ok(Probed::Volatile("the file is on a volatile overlay, which ignores syncs"));
    }
    Ok(match mounts::upper_layer(&options).and_then(|layer| number(&layer).ok()) {
        None | Some(OVERLAY) => {
            Probed::Unknown("the file is in a container layer whose storage is not visible".to_owned())
        }
        Some(number) => of_number(number),
    })
}

#[cfg(not(target_os = "linux"))]
fn probe(_path: &Path) -> io::Result<Probed> {
    Ok(Probed::Disk)
}

#[cfg(target_os = "linux")]
fn of_number(number: u32) -> Probed {
    match SHARED.iter().find(|(shared, _)| *shared == number) {
        Some((_, name)) => Probed::Shared(name),
        None if DISKS.contains(&number) => Probed::Disk,
        None if [TMPFS, RAMFS].contains(&number) => Probed::Volatile("the file is in memory"),
        None => Probed::Unknown(format!("the file system type {number:#x} is not known to keep synced data")),
    }
}

#[cfg(target_os = "linux")]
fn number(path: &Path) -> io::Result<u32> {
    // The number is 32 bits wide; some platforms return it sign-extended.
    Ok(rustix::fs::statfs(path)?.f_type as u32)
}

#[cfg(not(target_os = "linux"))]
mod mounts {
    use std::io;
    use std::path::Path;

    pub(super) fn id(_path: &Path) -> io::Result<Option<u64>> {
        Ok(None)
    }

    pub(super) fn is_private_tmp(_path: &Path) -> bool {
        false
    }
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_file_systems_are_identified() {
        for (number, name) in [(0x6969, "NFS"), (0xff53_4d42, "CIFS"), (0x0102_1997, "9P"), (0x6573_5546, "FUSE")] {
            assert_eq!(of_number(number), Probed::Shared(name));
        }
    }

    #[test]
    fn memory_is_distinguished_from_a_disk() {
        let ext4 = 0xef53;
        assert_eq!(of_number(ext4), Probed::Disk);
        assert!(matches!(of_number(TMPFS), Probed::Volatile(_)));
        assert_eq!(Filesystem::of(Path::new("/dev/shm")).unwrap(), Filesystem::Memory);
    }

    #[test]
    fn unknown_file_system_does_not_count_as_a_disk() {
        for path in ["/proc", "/proc/missing"].map(Path::new) {
            assert_eq!(Filesystem::durability(path).evidence, crate::contract::Evidence::Unknown);
        }
        assert_eq!(Filesystem::of(Path::new("/proc")).unwrap(), Filesystem::Memory);
    }

    #[test]
    fn the_upper_layer_of_an_overlay_is_found_by_its_mount() {
        let mountinfo = b"21 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            36 21 0:40 / /a rw,relatime shared:5 - overlay overlay rw,lowerdir=/l,upperdir=/up\\040per,workdir=/w\n\
            37 21 0:41 / /b rw - overlay overlay rw,lowerdir=/l,upperdir=upper,workdir=work\n\
            38 21 0:42 / /c ro - overlay overlay ro,lowerdir=/l\n";
        let upper_layer = |id| mounts::upper_layer(&mounts::options_in(mountinfo, id)?);
        assert_eq!(upper_layer(36), Some("/up per".into()));
        for other in [21, 37, 38, 3] {
            assert_eq!(upper_layer(other), None, "{other}");
        }
    }

    #[test]
    fn ordinary_file_is_not_a_mount_point() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().canonicalize().unwrap().join("file");
        std::fs::write(&path, "").unwrap();
        assert!(!Filesystem::is_mounted_alone(&path).unwrap());
        assert!(Filesystem::is_mounted_alone(Path::new("/proc")).unwrap());
    }
}
