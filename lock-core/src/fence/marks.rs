//! [`FenceMarks`]: the fence state of one name.

use std::fmt;
use std::str::FromStr;

use crate::observe;
use crate::types::{Error, ErrorKind, FencingToken, Realm, Result, Share};

/// The highest numbers that were admitted for one name, within one realm.
///
/// An exclusive token is admitted if no greater one was, and a shared one if no greater *exclusive*
/// one was: others that share the name may have greater tokens and still hold it. With one mark,
/// the fence would refuse them. Numbers then never fall between two accesses that exclude each
/// other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Marks {
    /// The highest number of an exclusive token.
    pub(super) exclusive: u64,
    /// The highest number of all.
    pub(super) all: u64,
}

impl Marks {
    /// The marks after `token` was admitted. `of` names the lock in the error.
    pub(super) fn admit(self, token: &FencingToken, of: impl fmt::Display) -> Result<Marks> {
        let number = token.number();
        let (refused_below, after) = match token.is_shared() {
            true => (self.exclusive, Marks { all: number.max(self.all), ..self }),
            false => (self.all, Marks { exclusive: number, all: number }),
        };
        if number >= refused_below {
            return Ok(after);
        }
        Err(Error::refused(
            ErrorKind::Fenced,
            format!(
                "the fence refuses token {token}{of}: it has seen {refused_below} from a later holder; stop this work and \
                 acquire the lock again"
            ),
        ))
    }
}

/// The fence state of one name, as a value that you store with your data.
///
/// Use it for any resource that can store a string and supports conditional writes. Read the marks
/// with the data, call [`admit`](FenceMarks::admit), and write the new marks and data in one
/// compare-and-set (on a version number or an ETag, or in a transaction). Two separate writes are
/// not safe, because a stale holder could write between them.
///
/// ```
/// # use lock_core as leasehold;
/// use leasehold::{ErrorKind, FenceMarks, FencingToken};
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
/// highest shared token if that is greater. It is empty until a token is admitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FenceMarks {
    realm: Option<Realm>,
    marks: Marks,
}

impl FenceMarks {
    /// Checks `token` and returns the marks to store with its write.
    ///
    /// # Errors
    ///
    /// [`Fenced`](crate::ErrorKind::Fenced) if a greater token was seen or the token is from another
    /// realm. Do not write in that case.
    pub fn admit(&self, token: &FencingToken) -> Result<FenceMarks> {
        self.with(token).inspect_err(|error| observe::not_admitted(None, error))
    }

    fn with(&self, token: &FencingToken) -> Result<FenceMarks> {
        if self.realm.as_ref().is_some_and(|realm| realm != token.realm()) {
            return Err(Error::refused(
                ErrorKind::Fenced,
                format!(
                    "the fence refuses token {token}: it has seen {self}, and tokens from different realms are not \
                     comparable; if the store was replaced, restored or upgraded, stop its old lock holders and clear \
                     the stored marks (an object's metadata \"leasehold\") by setting them to \"x.0.$(leasehold realm)\""
                ),
            ));
        }
        Ok(FenceMarks { realm: Some(token.realm().clone()), marks: self.marks.admit(token, "")? })
    }

    /// The tokens that reproduce these marks when admitted in order.
    fn tokens(&self) -> impl Iterator<Item = FencingToken> {
        let Marks { exclusive, all } = self.marks;
        let marks = [(Share::Lock, exclusive, exclusive > 0 || all == 0), (Share::Read, all, all > exclusive)];
        let marks = marks.into_iter().filter(|(.., is_needed)| *is_needed);
        self.realm.iter().flat_map(move |realm| {
            marks.clone().map(|(share, number, _)| FencingToken::new(realm.clone(), number).of_share(share))
        })
    }
}

impl fmt::Display for FenceMarks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, token) in self.tokens().enumerate() {
            let space = if at == 0 { "" } else { " " };
            write!(f, "{space}{token}")?;
        }
        Ok(())
    }
}

impl FromStr for FenceMarks {
    type Err = Error;

    fn from_str(text: &str) -> Result<FenceMarks> {
        text.split_whitespace().try_fold(FenceMarks::default(), |marks, token| marks.with(&token.parse()?)).map_err(
            |error| {
                Error::invalid_config(format!(
                    "{text:?} is not a valid fence mark ({error}); stop all lock holders before you clear it"
                ))
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fence::Fence;
    use crate::types::LockName;
    use crate::types::random::bits128;

    #[test]
    fn marks_stored_as_text_agree_with_a_fence() {
        let name = LockName::new("a").unwrap();
        for _ in 0..300 {
            let (fence, mut stored) = (Fence::in_memory(), String::new());
            for byte in bits128().to_be_bytes() {
                let share = if byte & 1 == 0 { Share::Lock } else { Share::Read };
                let token = FencingToken::new(Realm::new("test:one"), u64::from(byte >> 1) % 8).of_share(share);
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
    fn damaged_marks_are_refused() {
        for text in ["8", "x.8.test:one s.9.test:two", "x.8.test:one x.7.test:one"] {
            let refusal = text.parse::<FenceMarks>().unwrap_err();
            assert_eq!(refusal.kind(), ErrorKind::InvalidConfig);
            assert!(refusal.to_string().starts_with(&format!("{text:?} is not a valid")), "{refusal}");
        }
    }
}
