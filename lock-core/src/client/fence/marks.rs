//! [`FenceMarks`]: the fence state of one name.

use std::fmt;
use std::str::FromStr;

use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::rule::{self, Marks, NameMarks, RealmMarks};
use crate::support::observe;
use crate::types::token::BETWEEN_DOTS;
use crate::types::{Error, FencingToken, Realm, Result, Share};

/// The first word of marks with several realms. It contains a token of a realm that no store has, so that a fence
/// script that does not know this form refuses it instead of skipping it.
const SEVERAL_REALMS: &str = "v2:x.0.upgrade=needed";

/// The fence state of one name, as a value that you store with your data.
///
/// Use it for any resource that can store a string and supports conditional writes. Read the marks
/// with the data, call [`admit`](FenceMarks::admit), and write the new marks and data in one
/// compare-and-set (on a version number or an ETag, or in a transaction). Two separate writes are
/// not safe, because a stale holder could write between them.
///
/// ```
/// # mod leasehold { pub use lock_core::{self as fencing, *}; }
/// use leasehold::ErrorKind;
/// use leasehold::fencing::{FenceMarks, FencingToken};
///
/// let (old, new): (FencingToken, FencingToken) = ("x.7.sqlite:6f0c".parse()?, "x.8.sqlite:6f0c".parse()?);
/// let stored = ""; // no token was seen yet
/// let stored = stored.parse::<FenceMarks>()?.admit(&new)?.to_string();
/// let late = stored.parse::<FenceMarks>()?.admit(&old).unwrap_err();
/// assert_eq!(late.kind(), ErrorKind::Fenced);
/// # Ok::<(), leasehold::Error>(())
/// ```
///
/// The text form is the highest exclusive [token](FencingToken) seen, followed by a space and the
/// highest shared token if that is greater. It is empty until a token is admitted. Marks that have met a second realm,
/// in a [move](crate::Connect::move_from) or through [`adopt`](FenceMarks::adopt), have a longer form that starts with
/// `v2:`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FenceMarks {
    /// Empty for new marks. There are two while every lease so far had both.
    current: Vec<Realm>,
    seen: NameMarks,
}

impl FenceMarks {
    /// Checks `token` and returns the marks to store with its write. During a move, it checks and records the
    /// [new store's token](FencingToken::in_new_store) too.
    ///
    /// # Errors
    ///
    /// [`Fenced`](crate::ErrorKind::Fenced) if a greater token was seen or the token is from another
    /// realm. Do not write in that case.
    pub fn admit(&self, token: &FencingToken) -> Result<FenceMarks> {
        self.with(token).inspect_err(|error| observe::not_admitted(None, error))
    }

    /// Returns marks that admit the tokens of `realm`, like [`Fence::adopt`](crate::Fence::adopt). Store them with the
    /// same conditional write as any other marks.
    #[must_use = "store the returned marks"]
    pub fn adopt(&self, realm: &Realm) -> FenceMarks {
        let mut seen = self.seen.clone();
        // The text form has no realm without marks.
        if seen.realms.is_empty() {
            seen.raise(vec![(realm.clone(), Marks::default())]);
        }
        FenceMarks { current: vec![realm.clone()], seen }
    }

    /// The highest exclusive token of each realm, each followed by the highest shared one if that is greater.
    #[doc(hidden)]
    pub fn tokens(&self) -> Vec<FencingToken> {
        let mut tokens = Vec::new();
        for seen in &self.seen.realms {
            let Marks { exclusive, all } = seen.marks;
            if exclusive > 0 || all == 0 {
                tokens.push(FencingToken::new(seen.realm.clone(), exclusive));
            }
            if all > exclusive {
                tokens.push(FencingToken::new(seen.realm.clone(), all).of_share(Share::Read));
            }
        }
        tokens
    }

    fn with(&self, token: &FencingToken) -> Result<FenceMarks> {
        let admission = rule::admit(&self.current, &self.seen, token).map_err(|refusal| {
            let adopt = "call adopt on the FenceMarks or FencedObjects, or clear the stored marks (an object's metadata \
                         \"leasehold\") by setting them to \"x.0.$(leasehold realm)\"";
            let has_seen = match self.current.first() {
                Some(realm) if self.has_several_realms() => format!("belongs to realm {realm}"),
                _ => format!("has seen {self}"),
            };
            refusal.into_error(token, "", has_seen, adopt)
        })?;
        let mut seen = self.seen.clone();
        if let Some(raised) = admission.raised {
            seen.raise(raised);
        }
        Ok(FenceMarks { current: admission.current, seen })
    }

    fn has_several_realms(&self) -> bool {
        self.seen.realms.iter().any(|seen| self.current != std::slice::from_ref(&seen.realm))
    }
}

impl fmt::Display for FenceMarks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.has_several_realms() {
            let tokens: Vec<String> = self.tokens().iter().map(FencingToken::to_string).collect();
            return f.write_str(&tokens.join(" "));
        }
        let current: Vec<String> = self.current.iter().map(encode).collect();
        let last: Vec<String> =
            self.seen.realms.iter().filter(|seen| seen.is_last).map(|seen| encode(&seen.realm)).collect();
        write!(f, "{SEVERAL_REALMS} current={} last={}", current.join("+"), last.join("+"))?;
        for seen in &self.seen.realms {
            write!(f, " {}/{}/{}", encode(&seen.realm), seen.marks.exclusive, seen.marks.all)?;
        }
        Ok(())
    }
}

impl FromStr for FenceMarks {
    type Err = Error;

    fn from_str(text: &str) -> Result<FenceMarks> {
        let marks = match text.strip_prefix(SEVERAL_REALMS) {
            Some(words) => parse_several_realms(words).ok_or_else(|| {
                Error::invalid_config("expected current=REALM last=REALM and a REALM/EXCLUSIVE/HIGHEST for each realm")
            }),
            None => text.split_whitespace().try_fold(FenceMarks::default(), |marks, token| marks.with(&token.parse()?)),
        };
        marks.map_err(|error| {
            Error::invalid_config(format!(
                "{text:?} is not a valid fence mark ({error}); stop all lock holders before you clear it"
            ))
        })
    }
}

/// Parses the words after [`SEVERAL_REALMS`].
fn parse_several_realms(words: &str) -> Option<FenceMarks> {
    let mut words = words.split_whitespace();
    let current = parse_realms(words.next()?.strip_prefix("current=")?)?;
    let last = parse_realms(words.next()?.strip_prefix("last=")?)?;
    let mut seen = NameMarks::default();
    for word in words {
        let (realm, numbers) = word.split_once('/')?;
        let (exclusive, all) = numbers.split_once('/')?;
        let realm = decode(realm)?;
        let marks = Marks { exclusive: exclusive.parse().ok()?, all: all.parse().ok()? };
        if marks.exclusive > marks.all || seen.in_realm(&realm).is_some() {
            return None;
        }
        seen.realms.push(RealmMarks { is_last: last.contains(&realm), realm, marks });
    }
    let is_complete = last.iter().all(|realm| seen.in_realm(realm).is_some());
    is_complete.then_some(FenceMarks { current, seen })
}

fn parse_realms(list: &str) -> Option<Vec<Realm>> {
    list.split('+').map(decode).collect()
}

fn encode(realm: &Realm) -> String {
    utf8_percent_encode(realm.as_str(), BETWEEN_DOTS).to_string()
}

fn decode(text: &str) -> Option<Realm> {
    percent_decode_str(text).decode_utf8().ok().filter(|realm| !realm.is_empty()).map(Realm::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::fence::Fence;
    use crate::client::testing::Random;
    use crate::types::{ErrorKind, LockName};

    #[test]
    fn marks_stored_as_text_agree_with_a_fence() {
        let name = LockName::new("a").unwrap();
        let mut random = Random::new(0);
        for _ in 0..300 {
            let (fence, mut stored) = (Fence::in_memory(), String::new());
            for _ in 0..16 {
                let share = random.one_of(&[Share::Lock, Share::Read]);
                let token = FencingToken::new(Realm::new("test:one"), random.below(8)).of_share(share);
                let admitted = stored.parse::<FenceMarks>().unwrap().admit(&token);
                let entered = fence.enter_blocking(&name, &token).map(drop);
                assert_eq!(admitted.is_ok(), entered.is_ok(), "{token} after {stored:?}: {entered:?}");
                if let Ok(after) = admitted {
                    stored = after.to_string();
                    assert_eq!(stored.parse::<FenceMarks>().unwrap(), after, "{stored}");
                }
            }
        }
    }

    #[test]
    fn a_foreign_realm_is_refused_until_the_marks_are_cleared() {
        let marks: FenceMarks = "x.8.test:one".parse().unwrap();
        let foreign = "x.9.test:two".parse().unwrap();
        let refusal = marks.admit(&foreign).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Fenced);
        assert!(refusal.to_string().contains("x.8.test:one") && refusal.to_string().contains("clear"), "{refusal}");
        assert_eq!(FenceMarks::default().admit(&foreign).unwrap().to_string(), "x.9.test:two");
    }

    #[test]
    fn text_of_marks_with_several_realms_never_changes() {
        let admit = |marks: FenceMarks, token: &str| marks.admit(&token.parse().unwrap()).unwrap();
        let both = admit(FenceMarks::default(), "x.5.a%2E1+x.7.b");
        assert_eq!(both.to_string(), "v2:x.0.upgrade=needed current=a%2E1+b last=a%2E1+b a%2E1/5/5 b/7/7");
        let new = admit(both.adopt(&Realm::new("b")), "s.9.b");
        assert_eq!(new.to_string(), "v2:x.0.upgrade=needed current=b last=b a%2E1/5/5 b/7/9");
        for marks in [both, new] {
            assert_eq!(marks.to_string().parse::<FenceMarks>().unwrap(), marks);
        }
        assert_eq!(FenceMarks::default().adopt(&Realm::new("b")).to_string(), "x.0.b");
    }

    #[test]
    fn damaged_marks_are_refused() {
        let damaged = [
            "8",
            "x.8.test:one s.9.test:two",
            "x.8.test:one x.7.test:one",
            "v2:x.0.upgrade=needed",
            "v2:x.0.upgrade=needed current= last=a a/1/1",
            "v2:x.0.upgrade=needed current=b last=a+b a/1/1",
            "v2:x.0.upgrade=needed current=b last=a a/2/1",
            "v2:x.0.upgrade=needed current=b last=a a/1/1 a/2/2",
            "v3:x.0.upgrade=needed current=b last=a a/1/1",
        ];
        for text in damaged {
            let refusal = text.parse::<FenceMarks>().unwrap_err();
            assert_eq!(refusal.kind(), ErrorKind::InvalidConfig);
            assert!(refusal.to_string().starts_with(&format!("{text:?} is not a valid")), "{refusal}");
        }
    }
}
