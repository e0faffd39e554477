//! The names of a job's [overflow records](super::overflow).
//!
//! Such a name is `JOB (earlier IDs OWNER/PATH)`. It begins with the job's name, so that it has the same prefix for a
//! move or for access rules. A long name is cut, and the hash `OWNER` then still identifies the job.

use super::record;
use crate::types::LockName;
use crate::types::fnv::fnv1a;

/// Each level of the tree uses this many bits of a digest, so a record has 64 below it.
const LEVEL_BITS: usize = 6;
pub(super) const MAX_DEPTH: usize = 64 / LEVEL_BITS;

/// This leaves room for the longest path.
const MAX_JOB_BYTES: usize = LockName::MAX_BYTES - 64;
const SEPARATOR: &str = " (earlier IDs ";

pub(in crate::client::jobs) fn owner_of(job: &LockName) -> u64 {
    fnv1a(job.as_str().bytes())
}

/// The record in which `job` keeps this digest, at a `depth` from 1 to [`MAX_DEPTH`].
pub(super) fn name_of(job: &LockName, digest: u64, depth: usize) -> LockName {
    // Similar IDs have digests with equal high bits, and would otherwise fill one branch.
    let mixed = digest.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut path = String::new();
    for level in 1..=depth {
        let branch = (mixed >> (64 - level * LEVEL_BITS)) % (1 << LEVEL_BITS);
        path += &format!("/{branch:02}");
    }
    let start = record::cut(job.as_str(), MAX_JOB_BYTES);
    let name = format!("{start}{SEPARATOR}{:016x}{path})", owner_of(job));
    LockName::new(name).expect("BUG: the name of an overflow record is invalid")
}

/// The parts of an overflow record's name.
pub(crate) struct OverflowName<'a> {
    /// The job's name, or its start.
    job: &'a str,
    pub(in crate::client::jobs) owner: u64,
}

impl OverflowName<'_> {
    /// Returns `None` for any other name.
    pub(crate) fn parse(name: &LockName) -> Option<OverflowName<'_>> {
        let (job, rest) = name.as_str().rsplit_once(SEPARATOR)?;
        let (owner, _path) = rest.strip_suffix(')')?.split_once('/')?;
        if owner.len() != 16 {
            return None;
        }
        Some(OverflowName { job, owner: u64::from_str_radix(owner, 16).ok()? })
    }

    /// True if the name of its job may start with this prefix.
    pub(crate) fn is_covered_by(&self, prefix: &str) -> bool {
        let is_cut = self.owner != fnv1a(self.job.bytes());
        self.job.starts_with(prefix) || (is_cut && prefix.starts_with(self.job))
    }
}
