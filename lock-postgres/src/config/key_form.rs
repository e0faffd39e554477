//! [`KeyForm`]: the mapping of lock names to the keys of advisory locks.

use std::fmt;
use std::hash::Hash;

use lock_core::{Error, LockName, Result};
use sha1::{Digest as _, Sha1};
use sqlx::postgres::PgAdvisoryLockKey;

/// How lock names map to advisory lock keys. Choose the form that the existing code uses. In a URL:
/// `mode=advisory&key_form=FORM`.
///
/// Keys are shorter than names, so two names can collide and exclude each other unnecessarily.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyForm {
    /// `raw`: the name is a `bigint` or two comma-separated `int`s, as in `pg_advisory_lock(42)` and
    /// `pg_advisory_lock(4, 2)`. Other names are rejected.
    #[default]
    Raw,
    /// `sqlx`: as `PgAdvisoryLock::new` of the crate sqlx.
    Sqlx,
    /// `with_advisory_lock`: compatible with the Ruby gem of that name, without its environment prefix.
    WithAdvisoryLock,
    /// `madelson`: compatible with `PostgresAdvisoryLockKey` of DistributedLock for .NET, hashing names that
    /// are not valid keys.
    Madelson,
}

/// The key of an advisory lock. Keys of different variants never conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum AdvisoryKey {
    One(i64),
    Two(i32, i32),
}

impl KeyForm {
    pub(crate) fn parse(text: &str) -> Result<KeyForm> {
        match text {
            "raw" => Ok(KeyForm::Raw),
            "sqlx" => Ok(KeyForm::Sqlx),
            "with_advisory_lock" => Ok(KeyForm::WithAdvisoryLock),
            "madelson" => Ok(KeyForm::Madelson),
            other => Err(Error::invalid_config(format!(
                "key_form={other} is invalid: expected raw, sqlx, with_advisory_lock or madelson"
            ))),
        }
    }

    pub(crate) fn key(self, name: &LockName) -> Result<AdvisoryKey> {
        let text = name.as_str();
        match self {
            KeyForm::Raw => raw(text).ok_or_else(|| {
                Error::invalid_config(format!(
                    "\"{name}\" is not an advisory lock key: with key_form=raw, a name must be a bigint or two \
                     comma-separated ints"
                ))
            }),
            KeyForm::Sqlx => Ok(sqlx_key(text)),
            KeyForm::WithAdvisoryLock => Ok(with_advisory_lock(text)),
            KeyForm::Madelson => Ok(madelson(text)),
        }
    }
}

impl AdvisoryKey {
    /// The key as one number, of which a pair is the two halves.
    pub(crate) fn number(self) -> i64 {
        match self {
            AdvisoryKey::One(key) => key,
            AdvisoryKey::Two(high, low) => (i64::from(high) << 32) | i64::from(low.cast_unsigned()),
        }
    }
}

/// Formats the key as `pg_locks` shows it: both halves, and the variant.
impl fmt::Display for AdvisoryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.number().cast_unsigned();
        let form = if matches!(self, AdvisoryKey::One(_)) { 1 } else { 2 };
        write!(f, "{}:{}:{form}", number >> 32, number as u32)
    }
}

fn raw(text: &str) -> Option<AdvisoryKey> {
    // Accept only the canonical spelling, because "+1", "01" and " 1" are different names with the same key.
    let canonical = |part: &str, value: String| (part == value).then_some(());
    match text.split_once(',') {
        None => {
            let key: i64 = text.parse().ok()?;
            canonical(text, key.to_string())?;
            Some(AdvisoryKey::One(key))
        }
        Some((a, b)) => {
            let first: i32 = a.parse().ok()?;
            let second: i32 = b.parse().ok()?;
            canonical(a, first.to_string())?;
            canonical(b, second.to_string())?;
            Some(AdvisoryKey::Two(first, second))
        }
    }
}

/// The first eight bytes of the HKDF-SHA256 of the name, with a context string of the crate.
fn sqlx_key(text: &str) -> AdvisoryKey {
    match sqlx::postgres::PgAdvisoryLock::new(text).key() {
        PgAdvisoryLockKey::IntPair(first, second) => AdvisoryKey::Two(*first, *second),
        key => AdvisoryKey::One(key.as_bigint().expect("BUG: a key that is no pair is a bigint")),
    }
}

/// The lowest 31 bits of the CRC-32 of the name, and the number in the environment's prefix, which
/// is 0 without one.
fn with_advisory_lock(text: &str) -> AdvisoryKey {
    let hash = crc32fast::hash(text.as_bytes()) & 0x7fff_ffff;
    AdvisoryKey::Two(i32::from_ne_bytes(hash.to_ne_bytes()), 0)
}

/// Up to nine ASCII characters are the key itself; so are 16 hexadecimal digits, or two times eight
/// with a comma. For any other name the key is the first eight bytes of its SHA-1, as a
/// little-endian number.
fn madelson(text: &str) -> AdvisoryKey {
    if text.len() <= 9 && text.is_ascii() {
        // Seven bits each, then a 0, then 1s to the end: this distinguishes texts of different
        // lengths.
        let packed = text.bytes().fold(0_u64, |packed, byte| packed << 7 | u64::from(byte)) << 1;
        let padded = (text.len()..9).fold(packed, |packed, _| packed << 7 | 0x7f);
        return halves(padded);
    }
    let hex = |part: &str| {
        let digits = part.len() == 8 && part.bytes().all(|byte| byte.is_ascii_hexdigit());
        if digits { u32::from_str_radix(part, 16).ok() } else { None }
    };
    let (first, rest) = text.split_at_checked(8).unwrap_or_default();
    match (hex(first), hex(rest), rest.strip_prefix(',').and_then(hex)) {
        (Some(high), Some(low), _) => AdvisoryKey::One((u64::from(high) << 32 | u64::from(low)).cast_signed()),
        (Some(high), _, Some(low)) => AdvisoryKey::Two(high.cast_signed(), low.cast_signed()),
        _ => {
            let hash: [u8; 20] = Sha1::digest(text.as_bytes()).into();
            let (first, _) = hash.split_first_chunk().expect("BUG: a SHA-1 has more than eight bytes");
            AdvisoryKey::One(i64::from_le_bytes(*first))
        }
    }
}

fn halves(key: u64) -> AdvisoryKey {
    AdvisoryKey::Two(((key >> 32) as u32).cast_signed(), (key as u32).cast_signed())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(form: KeyForm, name: &str) -> AdvisoryKey {
        form.key(&LockName::new(name).unwrap()).unwrap()
    }

    #[test]
    fn raw_key_must_be_a_canonical_number() {
        assert_eq!(key(KeyForm::Raw, "42"), AdvisoryKey::One(42));
        assert_eq!(key(KeyForm::Raw, "-9223372036854775808"), AdvisoryKey::One(i64::MIN));
        assert_eq!(key(KeyForm::Raw, "4,-2"), AdvisoryKey::Two(4, -2));
        for name in ["042", "+42", " 42", "4, 2", "nightly", "9223372036854775808", "4,2,1", "2147483648,0"] {
            let error = KeyForm::Raw.key(&LockName::new(name).unwrap()).unwrap_err();
            assert!(error.to_string().contains("bigint"), "{error}");
        }
    }

    #[test]
    fn derived_keys_match_other_clients() {
        // From the documentation of sqlx's `PgAdvisoryLock::new`.
        assert_eq!(
            key(KeyForm::Sqlx, "my first Postgres advisory lock!"),
            AdvisoryKey::One(-5_560_419_505_042_474_287)
        );
        // CRC-32 of "123456789" is cbf43926.
        assert_eq!(key(KeyForm::WithAdvisoryLock, "123456789"), AdvisoryKey::Two(0x4bf4_3926, 0));
        // One character, 0x61: 1100001 0 and 56 ones.
        assert_eq!(key(KeyForm::Madelson, "a"), halves(0xc2ff_ffff_ffff_ffff));
        assert_eq!(key(KeyForm::Madelson, "00000001FFFFFFFF"), AdvisoryKey::One(0x1_ffff_ffff));
        assert_eq!(key(KeyForm::Madelson, "00000001,ffffffff"), AdvisoryKey::Two(1, -1));
        // SHA-1 of this text is 2fd4e1c67a2d28fc...
        let text = "The quick brown fox jumps over the lazy dog";
        assert_eq!(
            key(KeyForm::Madelson, text),
            AdvisoryKey::One(i64::from_le_bytes(*b"\x2f\xd4\xe1\xc6\x7a\x2d\x28\xfc"))
        );
    }

    #[test]
    fn key_display_matches_pg_locks() {
        assert_eq!(AdvisoryKey::One(-1).to_string(), "4294967295:4294967295:1");
        assert_eq!(AdvisoryKey::One(5).to_string(), "0:5:1");
        assert_eq!(AdvisoryKey::Two(1, -1).to_string(), "1:4294967295:2");
    }
}
