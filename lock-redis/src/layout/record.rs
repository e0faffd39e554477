//! [`LockValue`]: the value at the key of a held lock.

use std::fmt::Write as _;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::locked;
use lock_core::{Claim, FencingToken, HeldBy, Holder, HolderInfo, Realm, Share, Space};
use serde_json::Value as Json;

/// The value at the key of a held lock: `<32 hexadecimal digits>.<token>[.<information>]`. One key
/// with one expiry answers a retry with the same token, and excludes clients that keep another text
/// at the same key.
#[derive(Debug, Default)]
pub(crate) struct LockValue {
    /// `None` for the value of another program, which has no token and no information for us.
    holder: Option<Holder>,
    pub(crate) token: u64,
    info: Option<HolderInfo>,
    /// The value that it publishes.
    value: Option<Vec<u8>>,
    /// Nobody holds it, and it keeps its name blocked.
    vacant: bool,
    /// False for an empty string or a key of another type, which belongs to sharers or another program.
    pub(crate) is_text: bool,
}

/// The prefix of the values of a holder, with the dot after it.
pub(crate) fn holder_prefix(holder: Holder) -> String {
    // With room for the token that `owner` appends.
    let mut prefix = String::with_capacity(64);
    let _ = write!(prefix, "{holder}.");
    prefix
}

/// Identifies the lease that a claim may release: its holder's prefix, and its token if that is known.
pub(crate) fn owner(claim: &Claim) -> String {
    let mut owner = holder_prefix(claim.holder());
    if let Some(token) = claim.token() {
        owner.push_str(itoa::Buffer::new().format(token));
    }
    owner
}

/// The suffix after the token: nothing, or a dot and the information.
pub(crate) fn info_suffix(info: &HolderInfo) -> String {
    if *info == HolderInfo::default() {
        return String::new();
    }
    // No error: the information is for people and decides nothing.
    serde_json::to_string(info).map(|json| format!(".{json}")).unwrap_or_default()
}

/// As [`info_suffix`], with the value that the holder publishes, as a text where it is one.
pub(crate) fn information(info: &HolderInfo, value: Option<&[u8]>) -> String {
    let Some(value) = value else { return info_suffix(info) };
    let value = match std::str::from_utf8(value) {
        Ok(text) => Json::from(text),
        Err(_) => Json::from(value),
    };
    let mut json = serde_json::to_value(info).unwrap_or_default();
    if let Json::Object(fields) = &mut json {
        fields.insert(VALUE.to_owned(), value);
    }
    format!(".{json}")
}

/// The field of the information that has the published value.
const VALUE: &str = "value";

/// The value in the information of a lock.
fn published(info: &str) -> Option<Vec<u8>> {
    // Most have none, and are parsed once only.
    if !info.contains("\"value\":") {
        return None;
    }
    match serde_json::from_str::<Json>(info).ok()?.get_mut(VALUE)?.take() {
        Json::String(text) => Some(text.into_bytes()),
        bytes => serde_json::from_value(bytes).ok(),
    }
}

/// The share with this limit. A writer is shown as the holder of a lock.
pub(crate) fn share_with_limit(space: Space, limit: u32) -> Share {
    match (space, NonZeroU32::new(limit)) {
        (Space::Permits, Some(permits)) => Share::Permit(permits),
        (Space::Locks, Some(limit)) if limit > NonZeroU32::MIN => Share::Read,
        _ => Share::Lock,
    }
}

/// The last [`info_suffix`] that was made, since most locks of a process have the same.
#[derive(Debug, Default)]
pub(crate) struct InfoSuffixCache(Mutex<(HolderInfo, Arc<str>)>);

impl InfoSuffixCache {
    pub(crate) fn get(&self, info: &HolderInfo) -> Arc<str> {
        let mut last = locked(&self.0);
        if last.0 != *info {
            *last = (info.clone(), info_suffix(info).into());
        }
        last.1.clone()
    }
}

/// A time in the server's unit; a shorter time is one unit.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).clamp(1, i64::MAX as u64 / 4)
}

/// Lifetime of the tombstone of a withdrawn request, in ms: longer than the lease that it withdraws
/// could last, and than a connection lives that does not answer.
pub(crate) fn tombstone_ttl_ms(claim: &Claim) -> u64 {
    const MARGIN: Duration = Duration::from_secs(60);
    millis(claim.ttl() + MARGIN)
}

impl LockValue {
    pub(crate) fn parse(bytes: &[u8]) -> LockValue {
        let value = LockValue::try_parse(bytes).unwrap_or_default();
        LockValue { is_text: !bytes.is_empty(), ..value }
    }

    fn try_parse(bytes: &[u8]) -> Option<LockValue> {
        let text = std::str::from_utf8(bytes).ok()?;
        let (holder, rest) = text.split_once('.')?;
        let (token, info) = rest.split_once('.').unwrap_or((rest, ""));
        // The lease was revoked, or released before the time for which it was to be held at least.
        let (vacant, info) = info.strip_prefix('!').map_or((false, info), |info| (true, info));
        Some(LockValue {
            holder: Some(holder.parse().ok()?),
            token: token.parse().ok().filter(|_| token.bytes().all(|byte| byte.is_ascii_digit()))?,
            value: published(info).filter(|_| !vacant),
            info: serde_json::from_str(info).ok().filter(|info| *info != HolderInfo::default()),
            vacant,
            is_text: true,
        })
    }

    pub(crate) fn is_ours(&self) -> bool {
        self.holder.is_some()
    }

    /// The holder as the contract describes it.
    pub(crate) fn into_held_by(self, realm: &Realm, share: Share, remaining: Option<Duration>) -> HeldBy {
        let mut by = HeldBy::default();
        by.holder = self.holder;
        by.token = self.holder.map(|_| FencingToken::new(realm.clone(), self.token));
        by.info = self.info;
        by.remaining = remaining;
        by.value = self.value;
        by.share = share;
        by.vacant = self.vacant;
        by
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOLDER: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn what_was_written_is_read() {
        let info = HolderInfo::new("h", 7, "a.b.!{}");
        let value = LockValue::parse(format!("{HOLDER}.18446744073709551615{}", info_suffix(&info)).as_bytes());
        assert_eq!(value.holder, Some(HOLDER.parse().unwrap()));
        assert_eq!((value.token, value.info, value.vacant), (u64::MAX, Some(info), false));
        let bare = LockValue::parse(format!("{HOLDER}.5{}", info_suffix(&HolderInfo::default())).as_bytes());
        assert_eq!((bare.token, bare.info, bare.vacant), (5, None, false));
        let revoked = LockValue::parse(format!("{HOLDER}.6.!").as_bytes());
        assert_eq!((revoked.token, revoked.vacant), (6, true));
    }

    #[test]
    fn a_published_value_is_read_beside_the_information_and_goes_with_its_holder() {
        for info in [HolderInfo::new("h", 7, "nightly"), HolderInfo::default()] {
            for value in [&b"10.0.0.7:8080"[..], b"", b"\"}.!\n", &[0, 255, 7]] {
                let text = information(&info, Some(value));
                let read = LockValue::parse(format!("{HOLDER}.5{text}").as_bytes());
                assert_eq!(read.value.as_deref(), Some(value), "{text}");
                assert_eq!(read.info.unwrap_or_default(), info, "{text}");
                let vacant = LockValue::parse(format!("{HOLDER}.5.!{}", &text[1..]).as_bytes());
                assert_eq!((vacant.value, vacant.vacant), (None, true), "{text}");
            }
        }
        assert_eq!(information(&HolderInfo::default(), None), "");
    }

    #[test]
    fn a_share_is_known_by_its_limit() {
        for share in [Share::Lock, Share::Read, Share::Permit(NonZeroU32::MIN), Share::Permit(NonZeroU32::MAX)] {
            assert_eq!(share_with_limit(share.space(), share.limit()), share);
        }
    }

    #[test]
    fn each_information_has_its_own_ending() {
        let cache = InfoSuffixCache::default();
        let (one, other) = (HolderInfo::new("h", 7, "one"), HolderInfo::new("h", 7, "other"));
        for info in [&one, &one, &other, &HolderInfo::default(), &one] {
            assert_eq!(*cache.get(info), info_suffix(info));
        }
    }

    #[test]
    fn what_another_program_wrote_has_no_holder() {
        for text in ["", "1", HOLDER, "a.b", "0123456789abcdef0123456789abcdef.", "0123456789abcdef0123456789abcdef.+1"]
        {
            assert!(!LockValue::parse(text.as_bytes()).is_ours(), "{text}");
        }
        assert!(!LockValue::parse(&[0xff, b'.', 0xfe]).is_ours());
    }
}
