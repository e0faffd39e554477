//! [`Keys`]: the layout of the keys.

use std::io::Write as _;
use std::sync::OnceLock;

use lock_core::{Claim, Error, Holder, LockName, Result, Space};
use redis::{RedisWrite, ToRedisArgs};

/// The key layout. A lock's key is the prefix followed by its unchanged name.
///
/// An auxiliary key has a control character after the prefix, which no lock name can contain. So no name collides with
/// it, and one pattern covers all keys in an ACL or a scan. On a cluster, it has a hash tag for its lock's slot.
#[derive(Clone, Debug)]
pub(crate) struct Keys {
    prefix: String,
    cluster: bool,
}

/// Number of slots of a cluster.
pub(crate) const SLOT_COUNT: u16 = 16_384;
/// Separates the prefix from an auxiliary key.
const SEPARATOR: &str = "\u{1f}";
/// Precedes the name in a semaphore's key.
const PERMITS: &str = "permits:";
/// Precedes the name in a job's run record key.
const RUNS: &str = "runs:";

impl Keys {
    /// Fails if the prefix has a control character, or on a cluster an unclosed hash tag, which a name could close.
    pub(crate) fn new(prefix: &str, cluster: bool) -> Result<Keys> {
        let open = prefix.find('{').is_some_and(|at| tag(&prefix[at..]).is_none());
        if cluster && open {
            let text =
                format!("prefix={prefix} is invalid: on a cluster, a {{ needs a matching }} with text between them");
            return Err(Error::invalid_config(text));
        }
        if prefix.chars().any(char::is_control) {
            let text = format!("prefix={prefix:?} is invalid: it contains a control character");
            return Err(Error::invalid_config(text));
        }
        Ok(Keys { prefix: prefix.to_owned(), cluster })
    }

    /// The key of a lock, which is also the channel on which its release is published.
    pub(crate) fn lock(&self, name: &LockName) -> String {
        self.borrowed_name(Space::Locks, name).into()
    }

    /// The key of a name. That of a semaphore is in the slot of the lock with the same name.
    pub(crate) fn of_name(&self, space: Space, name: &LockName) -> String {
        self.borrowed_name(space, name).into()
    }

    /// Like [`of_name`](Keys::of_name), without an allocation.
    pub(crate) fn borrowed_name<'a>(&'a self, space: Space, name: &'a LockName) -> BorrowedKey<'a> {
        match space {
            Space::Locks => BorrowedKey { prefix: &self.prefix, tag: None, what: None, which: name.as_str() },
            Space::Permits => self.borrowed_auxiliary(self.lock_slot(name), PERMITS, name.as_str()),
        }
    }

    /// The key of a claim's name.
    pub(crate) fn of_claim(&self, claim: &Claim) -> String {
        self.of_name(claim.share().space(), claim.name())
    }

    /// The key with the details of a name's sharers. It is also the channel on which new values are published.
    pub(crate) fn shares(&self, space: Space, name: &LockName) -> String {
        let what = if space == Space::Locks { "shares:" } else { "permit-shares:" };
        self.auxiliary(self.lock_slot(name), what, name.as_str())
    }

    /// The mark that blocks new sharers while an exclusive claim waits.
    pub(crate) fn mark(&self, space: Space, name: &LockName) -> String {
        let what = if space == Space::Locks { "waiting:" } else { "permit-waiting:" };
        self.auxiliary(self.lock_slot(name), what, name.as_str())
    }

    /// The queue of the claims that wait for a name.
    pub(crate) fn queue(&self, space: Space, name: &LockName) -> String {
        self.borrowed_queue(space, name).into()
    }

    /// Like [`queue`](Keys::queue), without an allocation.
    pub(crate) fn borrowed_queue<'a>(&'a self, space: Space, name: &'a LockName) -> BorrowedKey<'a> {
        let what = if space == Space::Locks { "queue:" } else { "permit-queue:" };
        self.borrowed_auxiliary(self.lock_slot(name), what, name.as_str())
    }

    /// The queue of a claim's name.
    pub(crate) fn queue_of(&self, claim: &Claim) -> String {
        self.queue(claim.share().space(), claim.name())
    }

    /// The channel on which the waiters of one store are woken. `queue.lua` builds the same name.
    pub(crate) fn inbox(&self, id: &str) -> String {
        [&self.prefix, SEPARATOR, "inbox:", id].concat()
    }

    /// The name with this key; `None` for another key.
    pub(crate) fn name(&self, space: Space, key: &[u8]) -> Option<LockName> {
        match space {
            Space::Locks => LockName::new(std::str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?).ok(),
            Space::Permits => self.name_in_auxiliary(PERMITS, key),
        }
    }

    fn name_in_auxiliary(&self, what: &str, key: &[u8]) -> Option<LockName> {
        let rest = std::str::from_utf8(key).ok()?.strip_prefix(&self.prefix)?.strip_prefix(SEPARATOR)?;
        let rest = if self.cluster { rest.split_once('}')?.1 } else { rest };
        LockName::new(rest.strip_prefix(what)?).ok()
    }

    /// The run records of a job, in the slot of its lock.
    pub(crate) fn runs(&self, name: &LockName) -> String {
        self.auxiliary(self.lock_slot(name), RUNS, name.as_str())
    }

    /// The job whose run records have this key; `None` for another key.
    pub(crate) fn job(&self, key: &[u8]) -> Option<LockName> {
        self.name_in_auxiliary(RUNS, key)
    }

    /// A pattern that matches all run record keys, and possibly others.
    pub(crate) fn all_runs(&self) -> String {
        format!("{}{RUNS}*", self.pattern())
    }

    /// A pattern that matches the keys of all names in a space, and possibly others.
    pub(crate) fn names(&self, space: Space) -> String {
        match space {
            Space::Locks => self.pattern(),
            Space::Permits => format!("{}{PERMITS}*", self.pattern()),
        }
    }

    /// The pattern of all keys of this prefix.
    pub(crate) fn pattern(&self) -> String {
        let escape = |c: char| "*?[]\\^-".contains(c).then_some('\\').into_iter().chain([c]);
        self.prefix.chars().flat_map(escape).chain(['*']).collect()
    }

    /// The slot of a key on a cluster; 0 elsewhere.
    pub(crate) fn slot(&self, key: &str) -> u16 {
        if self.cluster { slot(key.as_bytes()) } else { 0 }
    }

    /// The slot of the key of a lock.
    pub(crate) fn lock_slot(&self, name: &LockName) -> u16 {
        if self.cluster { self.slot(&self.lock(name)) } else { 0 }
    }

    /// The fencing counter of the locks of a slot, in a realm.
    pub(crate) fn counter(&self, slot: u16, realm: &str) -> String {
        self.auxiliary(slot, "token:", realm)
    }

    /// A pattern that matches all counters of a realm, and possibly other keys.
    pub(crate) fn counters(&self, realm: &str) -> String {
        format!("{}token:{realm}", self.pattern())
    }

    /// A random id in a cluster slot, which is lost together with the slot's counter.
    pub(crate) fn origin(&self, slot: u16) -> String {
        self.auxiliary(slot, "origin", "")
    }

    /// The copy of a slot's origin, in the slot of the realm.
    pub(crate) fn registration(&self, slot: u16) -> String {
        self.auxiliary(self.slot(&self.realm()), "origin:", &slot.to_string())
    }

    /// The tombstone of a withdrawn request, which refuses it if it arrives late.
    pub(crate) fn tombstone(&self, slot: u16, holder: Holder) -> String {
        self.borrowed_tombstone(slot, &String::from(holder)).into()
    }

    /// Like [`tombstone`](Keys::tombstone), for the text of a holder.
    pub(crate) fn borrowed_tombstone<'a>(&'a self, slot: u16, holder: &'a str) -> BorrowedKey<'a> {
        self.borrowed_auxiliary(slot, "withdrawn:", holder)
    }

    /// The marker that is written before `WAIT`.
    pub(crate) fn ack_marker(&self, slot: u16) -> String {
        self.auxiliary(slot, "acknowledged", "")
    }

    /// The key of the realm ID, which identifies the data.
    pub(crate) fn realm(&self) -> String {
        format!("{}{SEPARATOR}realm", self.prefix)
    }

    /// The record of a quorum, in the slot of the realm.
    pub(crate) fn quorum_record(&self) -> String {
        self.auxiliary(self.slot(&self.realm()), "quorum", "")
    }

    fn auxiliary(&self, slot: u16, what: &str, which: &str) -> String {
        self.borrowed_auxiliary(slot, what, which).into()
    }

    fn borrowed_auxiliary<'a>(&'a self, slot: u16, what: &'a str, which: &'a str) -> BorrowedKey<'a> {
        let tag = self.cluster.then(|| tag_for_slot(slot));
        BorrowedKey { prefix: &self.prefix, tag, what: Some(what), which }
    }
}

/// The parts of a key. A batch has hundreds of keys, and writes them straight into its command.
pub(crate) struct BorrowedKey<'a> {
    prefix: &'a str,
    tag: Option<&'a str>,
    /// The kind of an auxiliary key; `None` for a lock's.
    what: Option<&'a str>,
    which: &'a str,
}

impl BorrowedKey<'_> {
    fn for_each_part(&self, mut write: impl FnMut(&str)) {
        write(self.prefix);
        if let Some(what) = self.what {
            write(SEPARATOR);
            if let Some(tag) = self.tag {
                write("{");
                write(tag);
                write("}");
            }
            write(what);
        }
        write(self.which);
    }
}

impl From<BorrowedKey<'_>> for String {
    fn from(key: BorrowedKey<'_>) -> String {
        let mut length = 0;
        key.for_each_part(|part| length += part.len());
        let mut text = String::with_capacity(length);
        key.for_each_part(|part| text.push_str(part));
        text
    }
}

impl ToRedisArgs for BorrowedKey<'_> {
    fn write_redis_args<W: RedisWrite + ?Sized>(&self, out: &mut W) {
        let mut argument = out.writer_for_next_arg();
        self.for_each_part(|part| argument.write_all(part.as_bytes()).expect("BUG: a command is written to memory"));
    }
}

/// The hash tag, between the first `{` and the next `}`, which alone decides the slot; `None` if it
/// is empty or missing.
fn tag(key: &str) -> Option<&str> {
    let rest = &key[key.find('{')? + 1..];
    Some(&rest[..rest.find('}')?]).filter(|tag| !tag.is_empty())
}

fn slot(key: &[u8]) -> u16 {
    let whole = std::str::from_utf8(key).ok().and_then(tag).map_or(key, str::as_bytes);
    crc16(whole) % SLOT_COUNT
}

/// CRC-16/XMODEM, as the cluster specification requires.
fn crc16(bytes: &[u8]) -> u16 {
    static XMODEM: crc::Crc<u16> = crc::Crc::<u16>::new(&crc::CRC_16_XMODEM);
    XMODEM.checksum(bytes)
}

/// A short hash tag of a slot.
fn tag_for_slot(slot: u16) -> &'static str {
    static TAGS: OnceLock<Vec<String>> = OnceLock::new();
    let tags = TAGS.get_or_init(|| {
        let mut tags = vec![String::new(); usize::from(SLOT_COUNT)];
        let mut left = tags.len();
        for number in 0_u32.. {
            let text = format!("{number:x}");
            let tag = &mut tags[usize::from(crc16(text.as_bytes()) % SLOT_COUNT)];
            if tag.is_empty() {
                *tag = text;
                left -= 1;
            }
            if left == 0 {
                break;
            }
        }
        tags
    });
    &tags[usize::from(slot)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_match_the_cluster_specification() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
        assert_eq!(slot(b"foo"), 12_182);
        assert_eq!(slot(b"{user1000}.following"), slot(b"user1000"));
        assert_eq!(slot(b"foo{{bar}}zap"), slot(b"{bar"));
        assert_eq!(slot(b"foo{}{bar}"), crc16(b"foo{}{bar}") % SLOT_COUNT);
    }

    #[test]
    fn auxiliary_keys_share_their_locks_slot() {
        for prefix in ["lock:", "{app}:", ""] {
            let keys = Keys::new(prefix, true).unwrap();
            for name in ["job", "{a}b", "{}", "}{", "a{b", "\u{10ffff}"] {
                let slot = keys.slot(&keys.lock(&LockName::new(name).unwrap()));
                let auxiliary = [keys.counter(slot, "r"), keys.tombstone(slot, Holder::fresh()), keys.ack_marker(slot)];
                let name = LockName::new(name).unwrap();
                let of_name = [Space::Locks, Space::Permits]
                    .map(|space| [keys.shares(space, &name), keys.mark(space, &name), keys.queue(space, &name)]);
                let runs = keys.runs(&name);
                assert_eq!(keys.job(runs.as_bytes()).as_ref(), Some(&name), "{runs:?}");
                for key in auxiliary.iter().chain(of_name.as_flattened()).chain([&runs]) {
                    assert_eq!(keys.slot(key), slot, "{key:?} beside {prefix}{name}");
                    assert_eq!(keys.name(Space::Locks, key.as_bytes()), None, "{key:?}");
                    assert_eq!(keys.name(Space::Permits, key.as_bytes()), None, "{key:?}");
                }
                let semaphore = keys.of_name(Space::Permits, &name);
                assert_eq!(keys.slot(&semaphore), slot, "{semaphore:?} beside {prefix}{name}");
                assert_eq!(keys.name(Space::Permits, semaphore.as_bytes()), Some(name), "{semaphore:?}");
                assert_eq!(keys.name(Space::Locks, semaphore.as_bytes()), None, "{semaphore:?}");
            }
        }
        for prefix in ["lock:", "{app}:", "{", ""] {
            let keys = Keys::new(prefix, prefix != "{").unwrap();
            assert_eq!(keys.slot(&keys.quorum_record()), keys.slot(&keys.realm()), "beside the realm of {prefix}");
        }
        assert!((0..SLOT_COUNT).all(|slot| crc16(tag_for_slot(slot).as_bytes()) % SLOT_COUNT == slot));
    }

    #[test]
    fn spaces_have_disjoint_keys() {
        let keys = Keys::new("lock:", false).unwrap();
        let names =
            ["x", "permits:x", "permit-x", "shares:x", "waiting:x", "queue:x"].map(|name| LockName::new(name).unwrap());
        let of_name = |(space, name)| {
            [keys.of_name(space, name), keys.shares(space, name), keys.mark(space, name), keys.queue(space, name)]
        };
        let all = names.iter().flat_map(|name| [(Space::Locks, name), (Space::Permits, name)]).flat_map(of_name);
        assert_eq!(all.collect::<std::collections::BTreeSet<_>>().len(), 48);
    }

    #[test]
    fn unclosed_hash_tag_is_refused_on_a_cluster() {
        for prefix in ["a{", "a{}", "{}:{x}"] {
            assert!(Keys::new(prefix, true).is_err(), "{prefix}");
            assert!(Keys::new(prefix, false).is_ok(), "{prefix}");
        }
        assert!(Keys::new("a\u{1f}", false).is_err());
    }

    #[test]
    fn pattern_escapes_the_prefix() {
        assert_eq!(Keys::new("a*[b]", false).unwrap().pattern(), "a\\*\\[b\\]*");
    }
}
