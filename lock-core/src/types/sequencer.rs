//! [`Sequencer`]: the proof of a lease, as a value.

use std::fmt;
use std::str::FromStr;

use percent_encoding::{percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use crate::types::token::BETWEEN_DOTS;
use crate::types::{Error, FencingToken, Holder, LockName, Result};

/// Identifies a lease by its name, token and holder. A holder sends it with its requests. The receiver
/// either has its [`Fence`](crate::Fence) [admit](crate::Fence::admit) it, or asks the store whether the
/// lease is still held ([`Locks::check`](crate::Locks::check)).
///
/// Its text and JSON form is one ASCII word, such as `ls1.x.42.sqlite:6f0c….invoice%2F42.9d…`: the format
/// version, the [token](FencingToken), the name and the holder. It is not a secret and does not authenticate
/// the sender. During a [move](crate::Connect::move_from), a `+` and the new store's token follow the token.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Sequencer {
    name: LockName,
    token: FencingToken,
    holder: Holder,
}

/// Start of the text: the kind, and the version of the format.
const KIND: &str = "ls1";

impl Sequencer {
    /// Creates a sequencer from its parts. Use [`Fenced::sequencer`](crate::Fenced::sequencer) to get one
    /// from a guard.
    pub fn new(name: LockName, token: FencingToken, holder: Holder) -> Sequencer {
        Sequencer { name, token, holder }
    }

    /// The lock name.
    pub fn name(&self) -> &LockName {
        &self.name
    }

    /// The fencing token of the lease.
    pub fn token(&self) -> &FencingToken {
        &self.token
    }

    /// The holder of the lease.
    pub fn holder(&self) -> Holder {
        self.holder
    }
}

impl fmt::Display for Sequencer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = utf8_percent_encode(self.name.as_str(), BETWEEN_DOTS);
        let in_new_store = self.token.in_new_store().map(|token| format!("+{token}")).unwrap_or_default();
        write!(f, "{KIND}.{}{in_new_store}.{name}.{}", self.token, self.holder)
    }
}

impl FromStr for Sequencer {
    type Err = Error;

    fn from_str(text: &str) -> Result<Sequencer> {
        parse(text).ok_or_else(|| {
            Error::invalid_config(format!(
                "{text:?} is not a sequencer: expected the form {KIND}.x.42.REALM.NAME.HOLDER, as returned by a guard"
            ))
        })
    }
}

fn parse(text: &str) -> Option<Sequencer> {
    let rest = text.strip_prefix(KIND)?.strip_prefix('.')?;
    let (rest, holder) = rest.rsplit_once('.')?;
    let (token, name) = rest.rsplit_once('.')?;
    let name = percent_decode_str(name).decode_utf8().ok()?;
    Some(Sequencer { name: LockName::new(name).ok()?, token: token.parse().ok()?, holder: holder.parse().ok()? })
}

impl TryFrom<String> for Sequencer {
    type Error = Error;

    fn try_from(text: String) -> Result<Sequencer> {
        text.parse()
    }
}

impl From<Sequencer> for String {
    fn from(sequencer: Sequencer) -> String {
        sequencer.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Realm, Share};

    #[test]
    fn sequencer_round_trips_through_text() {
        for name in ["job", "invoice/42", "a.b c%", "ключ"] {
            for share in [Share::Lock, Share::Read] {
                let token = FencingToken::new(Realm::new("etcd:9.a"), u64::MAX).of_share(share);
                let sent = Sequencer::new(LockName::new(name).expect("a name"), token, Holder::from_u128(7));
                let text = sent.to_string();
                assert!(!text.contains(' '), "{text}");
                let read: Sequencer = text.parse().expect("it is read");
                assert_eq!((&read, read.token().is_shared()), (&sent, share == Share::Read), "{text}");
                let json = serde_json::to_string(&sent).expect("it is text");
                assert_eq!(json, format!("\"{text}\""));
                assert_eq!(serde_json::from_str::<Sequencer>(&json).expect("it is read"), sent);
            }
        }
    }

    #[test]
    fn invalid_sequencer_error_shows_the_format() {
        for text in ["", "42", "ls2.x.1.r.n.00000000000000000000000000000007", "ls1.x.1.r.n.7", "ls1.y.1.r.n.7"] {
            let refusal = text.parse::<Sequencer>().expect_err(text).to_string();
            assert!(refusal.contains("ls1.x.42"), "{refusal}");
        }
    }
}
