//! Times and holder descriptions, as rows store them.

use std::time::Duration;

use lock_core::{Claim, HolderInfo, Share};
use serde::{Deserialize, Serialize};

/// The longest lease: a thousand years, in microseconds.
pub const MAX_MICROS: u64 = 1_000 * 366 * 86_400 * 1_000_000;

/// Converts a time to the tables' unit, from 1 to [`MAX_MICROS`].
pub fn to_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(MAX_MICROS).clamp(1, MAX_MICROS)
}

/// The JSON in a holder's `info` column. A stored one may have only the `info` part.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Description {
    /// The holder's identity.
    #[serde(flatten)]
    pub info: HolderInfo,
    /// The kind of lease.
    #[serde(default, skip_serializing_if = "is_lock")]
    pub share: Share,
    /// Only PostgreSQL stores the published value here. MySQL has a column for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<PublishedValue>,
}

/// A published value, which stays readable if it is text.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum PublishedValue {
    Text(String),
    Bytes(Vec<u8>),
}

fn is_lock(share: &Share) -> bool {
    *share == Share::Lock
}

impl Description {
    /// Encodes the claim with its own share and value.
    pub fn of(claim: &Claim) -> String {
        Description::with(claim, claim.share(), claim.value().as_deref())
    }

    /// Encodes the claim with the given share and value.
    pub fn with(claim: &Claim, share: Share, value: Option<&[u8]>) -> String {
        if is_lock(&share) && value.is_none() {
            return serde_json::to_string(claim.info()).unwrap_or_default();
        }
        let value = value.map(|bytes| match std::str::from_utf8(bytes) {
            Ok(text) => PublishedValue::Text(text.to_owned()),
            Err(_) => PublishedValue::Bytes(bytes.to_vec()),
        });
        serde_json::to_string(&Description { info: claim.info().clone(), share, value }).unwrap_or_default()
    }

    /// Returns the published value.
    pub fn value(&self) -> Option<Vec<u8>> {
        self.value.as_ref().map(|value| match value {
            PublishedValue::Text(text) => text.clone().into_bytes(),
            PublishedValue::Bytes(bytes) => bytes.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use lock_core::LockName;

    use super::*;

    fn claim() -> Claim {
        Claim::new(LockName::new("job").unwrap(), Duration::from_secs(1))
    }

    #[test]
    fn plain_lock_description_matches_first_release() {
        let text = Description::of(&claim());
        assert_eq!(text, serde_json::to_string(claim().info()).unwrap());
        let description: Description = serde_json::from_str(&text).unwrap();
        assert_eq!(description.share, Share::Lock);
        assert_eq!(description.value(), None);
    }

    #[test]
    fn values_round_trip_and_stay_backward_compatible() {
        let values = [&b""[..], b"10.0.0.7:80", b"\0 \"quoted\" \n", &[0xff, 0x00, 0x80]];
        for (value, share) in values.into_iter().zip([Share::Lock, Share::Write, Share::Read, Share::Write]) {
            let text = Description::of(&claim().with_share(share).with_value(value));
            assert!(!text.contains('\0'), "the description contains a NUL: {text:?}");
            let description: Description = serde_json::from_str(&text).unwrap();
            assert_eq!((description.share, description.value().as_deref()), (share, Some(value)));
            assert_eq!(&serde_json::from_str::<HolderInfo>(&text).unwrap(), claim().info());
        }
    }
}
