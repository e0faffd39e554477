//! Keeps a fence file accessible to the same users when it is replaced.

use std::fs::{self, File};
use std::io::{self, ErrorKind as Io};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

/// Gives `to` the owner, group, mode and ACL of the file at `from`, if there is one.
pub(super) fn copy_access(from: &Path, to: &File) -> io::Result<()> {
    let Ok(before) = fs::metadata(from) else { return Ok(()) };
    let now = to.metadata()?;
    if (before.uid(), before.gid()) != (now.uid(), now.gid()) {
        match fchown(to, Some(before.uid()), Some(before.gid())) {
            // The owner has no ID in this user namespace.
            Err(error) if error.kind() == Io::InvalidInput => return Err(Io::PermissionDenied.into()),
            changed => changed?,
        }
    }
    #[cfg(target_os = "linux")]
    copy_acl(from, to)?;
    to.set_permissions(before.permissions())
}

#[cfg(target_os = "linux")]
fn copy_acl(from: &Path, to: &File) -> io::Result<()> {
    use rustix::fs::{XattrFlags, fsetxattr, getxattr};
    use rustix::io::Errno;

    const ACL: &str = "system.posix_acl_access";
    const MAX_ATTRIBUTE_BYTES: usize = 1 << 16;

    let mut acl = vec![0_u8; MAX_ATTRIBUTE_BYTES];
    match getxattr(from, ACL, &mut acl[..]) {
        Ok(length) => Ok(fsetxattr(to, ACL, &acl[..length], XattrFlags::empty())?),
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
