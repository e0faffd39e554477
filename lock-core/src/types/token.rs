//! [`Realm`] and [`FencingToken`].

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::share::Share;

/// The identity of a store's data; tokens compare only within one realm.
///
/// Replacing a store, or restoring it from a backup, calls for a new realm, whose token numbers are not
/// comparable with the old ones. A realm is a string such as `sqlite:6f0c…`, and is not a secret.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Realm(Arc<str>);

impl Realm {
    /// The realm with this text: the store's kind, a colon and an identity of its data.
    pub fn new(text: impl AsRef<str>) -> Realm {
        Realm(text.as_ref().into())
    }

    /// A new realm of this kind, never used before: `kind:` and 32 random hexadecimal digits.
    pub fn fresh(kind: &str) -> Realm {
        Realm::new(format!("{kind}:{}", crate::types::random::hex128()))
    }

    /// The realm as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<String> for Realm {
    fn from(text: String) -> Realm {
        Realm::new(text)
    }
}

impl From<Realm> for String {
    fn from(realm: Realm) -> String {
        realm.as_str().to_owned()
    }
}

impl fmt::Display for Realm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for Realm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// A number that increases with each acquisition of a name, within one realm.
///
/// Send it with every write to the protected resource, where a [`Fence`](crate::Fence) rejects smaller ones.
/// A holder that was paused beyond the end of its lease then cannot overwrite a later holder's work. A token
/// is not a secret and does not authenticate the sender.
///
/// Of two conflicting leases, the later has the greater number. Compatible leases, such as two read locks,
/// may have equal numbers. A token therefore records whether its lease was
/// [shared](FencingToken::is_shared), and a fence compares it only with conflicting tokens.
///
/// Tokens from different realms are not comparable: [`partial_cmp`](PartialOrd::partial_cmp) returns `None`,
/// and `<` and `>` are false. Equality compares the realm and the number.
///
/// Its text form is one ASCII word, such as `x.42.sqlite:6f0c…`: `x` for exclusive or `s` for shared, the
/// decimal number, and the realm. Realm bytes other than letters, digits, `-`, `_` and `:` are
/// percent-encoded. This form is canonical and stable, so it may be stored and compared as text. Parsing also
/// accepts `OLD+NEW`, the [two tokens](FencingToken::in_new_store) of a lease during a move.
///
/// ```
/// # mod leasehold { pub use lock_core::{self as fencing, *}; }
/// use leasehold::fencing::FencingToken;
///
/// let token: FencingToken = "x.42.sqlite:6f0c".parse()?;
/// assert_eq!((token.number(), token.realm().as_str()), (42, "sqlite:6f0c"));
/// assert_eq!(token.to_string(), "x.42.sqlite:6f0c");
/// # Ok::<(), leasehold::Error>(())
/// ```
#[derive(Clone, Serialize, Deserialize)]
pub struct FencingToken {
    realm: Realm,
    number: u64,
    #[serde(default, skip_serializing_if = "is_false")]
    shared: bool,
    #[serde(skip)]
    in_new_store: Option<Arc<(Realm, u64)>>,
}

fn is_false(shared: &bool) -> bool {
    !shared
}

impl FencingToken {
    /// Creates the token of an exclusive lease.
    pub fn new(realm: Realm, number: u64) -> FencingToken {
        FencingToken { realm, number, shared: false, in_new_store: None }
    }

    /// Marks the token as belonging to a lease in this mode.
    #[must_use]
    pub fn of_share(mut self, share: Share) -> FencingToken {
        self.shared = !share.is_exclusive();
        self
    }

    /// Returns true if others can hold the name at the same time, as with a read lock or one of several
    /// permits.
    pub fn is_shared(&self) -> bool {
        self.shared
    }

    /// The realm that the token belongs to.
    pub fn realm(&self) -> &Realm {
        &self.realm
    }

    /// The number, comparable within one realm only.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the same lease's token in the new store, during a [move](crate::Connect::move_from). This token is
    /// then the old store's.
    ///
    /// Every fence checks both. This token's text, serialized form and comparisons ignore the second one, so send a
    /// [`Sequencer`](crate::Sequencer), which carries both, to a fence in another process or in a database.
    pub fn in_new_store(&self) -> Option<FencingToken> {
        let (realm, number) = self.in_new_store.as_deref()?;
        Some(FencingToken { shared: self.shared, ..FencingToken::new(realm.clone(), *number) })
    }

    pub(crate) fn with_new_store(self, token: &FencingToken) -> FencingToken {
        FencingToken { in_new_store: Some(Arc::new((token.realm.clone(), token.number))), ..self }
    }

    /// The lease's token in each of its stores.
    pub(crate) fn in_each_store(&self) -> impl Iterator<Item = FencingToken> + use<> {
        [FencingToken { in_new_store: None, ..self.clone() }].into_iter().chain(self.in_new_store())
    }

    pub(crate) fn in_realm(&self, realm: &Realm) -> Option<FencingToken> {
        self.in_each_store().find(|token| token.realm == *realm)
    }
}

impl PartialEq for FencingToken {
    fn eq(&self, other: &FencingToken) -> bool {
        (self.number, &self.realm) == (other.number, &other.realm)
    }
}

impl Eq for FencingToken {}

impl Hash for FencingToken {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.number, &self.realm).hash(state);
    }
}

impl PartialOrd for FencingToken {
    fn partial_cmp(&self, other: &FencingToken) -> Option<Ordering> {
        (self.realm == other.realm).then(|| self.number.cmp(&other.number))
    }
}

/// The bytes to percent-encode in a dot-separated field.
pub(crate) const BETWEEN_DOTS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b':');

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = if self.shared { 's' } else { 'x' };
        write!(f, "{mode}.{}.{}", self.number, utf8_percent_encode(self.realm.as_str(), BETWEEN_DOTS))
    }
}

impl FromStr for FencingToken {
    type Err = ParseTokenError;

    fn from_str(text: &str) -> Result<FencingToken, ParseTokenError> {
        let token = match text.split_once('+') {
            Some((old, new)) => parse_pair(old, new),
            None => parse(text),
        };
        token.ok_or_else(|| ParseTokenError(text.to_owned()))
    }
}

fn parse_pair(old: &str, new: &str) -> Option<FencingToken> {
    let old = parse(old)?;
    let new = parse(new)?;
    let is_one_lease = old.shared == new.shared && old.realm != new.realm;
    is_one_lease.then(|| old.with_new_store(&new))
}

fn parse(text: &str) -> Option<FencingToken> {
    let (mode, rest) = text.split_once('.')?;
    let (number, realm) = rest.split_once('.')?;
    let share = match mode {
        "x" => Share::Lock,
        "s" => Share::Read,
        _ => return None,
    };
    let realm = percent_decode_str(realm).decode_utf8().ok().filter(|realm| !realm.is_empty())?;
    let token = FencingToken::new(Realm::new(realm), number.parse().ok()?).of_share(share);
    // Only the canonical spelling is accepted, because some resources compare tokens as text.
    (token.to_string() == text).then_some(token)
}

/// Error for a text that is not a fencing token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseTokenError(String);

impl fmt::Display for ParseTokenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} is not a fencing token: expected a form such as x.42.sqlite:6f0c, as returned by a guard",
            self.0
        )
    }
}

impl std::error::Error for ParseTokenError {}

impl fmt::Debug for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::Random;

    #[test]
    fn tokens_of_one_realm_compare_by_number() {
        let realm = Realm::fresh("test");
        assert!(FencingToken::new(realm.clone(), 2) > FencingToken::new(realm, 1));
    }

    #[test]
    fn serialized_token_is_exclusive_by_default() {
        let token = FencingToken::new(Realm::new("a"), 7);
        let text = serde_json::to_string(&token).expect("it is text");
        assert_eq!(text, r#"{"realm":"a","number":7}"#);
        assert!(!serde_json::from_str::<FencingToken>(&text).expect("it is read").is_shared());
        let shared = token.clone().of_share(Share::Read);
        let text = serde_json::to_string(&shared).expect("it is text");
        assert!(serde_json::from_str::<FencingToken>(&text).expect("it is read").is_shared());
        assert_eq!(shared, token);
    }

    #[test]
    fn token_round_trips_through_text() {
        let characters: Vec<char> = "aZ09-_:.%/ +\"'\\\n\0é☃𝄞".chars().collect();
        let mut random = Random::new(0);
        for _ in 0..2_000 {
            let length = 1 + random.below(12);
            let realm: String = (0..length).map(|_| random.one_of(&characters)).collect();
            let share = random.one_of(&[Share::Lock, Share::Read]);
            // All lengths of a number.
            let number = random.next_u64() >> random.below(64);
            let token = FencingToken::new(Realm::new(realm), number).of_share(share);
            let text = token.to_string();
            assert!(text.bytes().all(|byte| byte.is_ascii_graphic()), "{text:?}");
            let read: FencingToken = text.parse().expect(&text);
            assert_eq!((&read, read.is_shared()), (&token, token.is_shared()), "{text}");
        }
    }

    #[test]
    fn the_text_of_a_token_never_changes() {
        let token = FencingToken::new(Realm::new("etcd:9.a"), u64::MAX);
        assert_eq!(token.to_string(), "x.18446744073709551615.etcd:9%2Ea");
        assert_eq!(FencingToken::new(Realm::new("pg:1"), 0).of_share(Share::Read).to_string(), "s.0.pg:1");
    }

    #[test]
    fn invalid_token_error_shows_the_text_and_the_format() {
        let wrong = [
            "",
            "42",
            "x.42",
            "x.42.",
            "y.42.r",
            "x..r",
            "x.-1.r",
            "x.18446744073709551616.r",
            " x.1.r",
            "x.1.r ",
            // Other spellings of a token.
            "x.+1.r",
            "x.01.r",
            "x.1.%72",
            "x.1.a%2f",
            "x.1.a.b",
            "X.1.r",
            "x.1.%ff",
            // Not the two tokens of one lease.
            "x.1.a+",
            "x.1.a+s.2.b",
            "x.1.a+x.2.a",
            "x.1.a+x.2.b+x.3.c",
        ];
        for text in wrong {
            let refusal = text.parse::<FencingToken>().expect_err(text).to_string();
            assert!(refusal.starts_with(&format!("{text:?} is not a")) && refusal.contains("x.42."), "{refusal}");
            assert!(!refusal.contains('\n'), "{refusal}");
        }
    }

    #[test]
    fn tokens_of_two_realms_do_not_compare() {
        let (a, b) = (FencingToken::new(Realm::new("a"), 1), FencingToken::new(Realm::new("b"), 2));
        assert_eq!(a.partial_cmp(&b), None);
        assert_ne!(a, b);
    }
}
