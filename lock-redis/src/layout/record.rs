//! [`LockValue`]: the value at the key of a held lock.

use std::fmt::Write as _;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::kit::saturating_millis;
use lock_core::kit::{locked, unix_seconds};
use lock_core::{Claim, FencingToken, HeldBy, Holder, HolderInfo, Realm, Share, Space};
use serde_json::Value as Json;

/// The value at a held lock's key: `<32 hexadecimal digits>.<token>[.<information>]`. A single expiring key lets a
/// retry get the same token, and excludes clients that store another string at that key.
#[derive(Debug, Default)]
pub(crate) struct LockValue {
    /// `None` for another program's value, which has no token or holder information.
    holder: Option<Holder>,
    pub(crate) token: u64,
    info: Option<HolderInfo>,
    /// The time of the grant by the holder's clock, in Unix seconds. A stored record may lack it.
    since: Option<u64>,
    /// The published value.
    value: Option<Vec<u8>>,
    /// The name is blocked, but has no holder.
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
    // The information is only descriptive, so a serialization failure is ignored.
    serde_json::to_string(info).map(|json| format!(".{json}")).unwrap_or_default()
}

/// Like [`info_suffix`], but includes the published value, as a string if it is valid UTF-8.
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

/// Precedes the time of the grant. It is the last field, so that scripts can find it without parsing the JSON.
const SINCE: &str = ",\"since\":";

/// Adds the time of the grant to a suffix, unless that is empty.
pub(crate) fn with_since(suffix: String, since: Option<u64>) -> String {
    match (suffix.strip_suffix('}'), since) {
        (Some(fields), Some(since)) => format!("{fields}{SINCE}{since}}}"),
        _ => suffix,
    }
}

fn since_in(info: &str) -> Option<u64> {
    let (_, seconds) = info.strip_suffix('}')?.rsplit_once(SINCE)?;
    seconds.parse().ok()
}

/// The JSON field with the published value.
const VALUE: &str = "value";

/// Extracts the published value from a lock's information.
fn published(info: &str) -> Option<Vec<u8>> {
    // Most locks publish nothing, so avoid a second parse.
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

/// Caches the suffix of the last lease, which most locks of a process share for a second.
#[derive(Debug, Default)]
pub(crate) struct InfoSuffixCache(Mutex<CachedSuffix>);

#[derive(Debug, Default)]
struct CachedSuffix {
    info: HolderInfo,
    since: Option<u64>,
    suffix: Arc<str>,
}

impl InfoSuffixCache {
    pub(crate) fn get(&self, info: &HolderInfo, since: Option<u64>) -> Arc<str> {
        let mut last = locked(&self.0);
        if last.since != since || last.info != *info {
            *last = CachedSuffix { info: info.clone(), since, suffix: with_since(info_suffix(info), since).into() };
        }
        last.suffix.clone()
    }
}

/// Converts a duration to milliseconds, with a minimum of 1.
pub(crate) fn millis(time: Duration) -> u64 {
    saturating_millis(time).clamp(1, i64::MAX as u64 / 4)
}

/// The TTL of a withdrawn request's tombstone. It outlasts both the withdrawn lease and an unresponsive connection.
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
        // `!` marks a lease that was revoked, or released before its minimum hold time.
        let (vacant, info) = info.strip_prefix('!').map_or((false, info), |info| (true, info));
        // `parse` would also accept a sign.
        if !token.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        Some(LockValue {
            holder: Some(holder.parse().ok()?),
            token: token.parse().ok()?,
            since: if vacant { None } else { since_in(info) },
            value: if vacant { None } else { published(info) },
            info: serde_json::from_str(info).ok().filter(|info| *info != HolderInfo::default()),
            vacant,
            is_text: true,
        })
    }

    pub(crate) fn is_ours(&self) -> bool {
        self.holder.is_some()
    }

    pub(crate) fn into_held_by(self, realm: &Realm, share: Share, remaining: Option<Duration>) -> HeldBy {
        let mut by = HeldBy::default();
        by.holder = self.holder;
        by.token = self.holder.map(|_| FencingToken::new(realm.clone(), self.token));
        by.info = self.info;
        by.held_for = self.since.and_then(|since| Some(Duration::from_secs(unix_seconds()?.saturating_sub(since))));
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
    fn value_round_trips() {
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
    fn published_value_round_trips_unless_vacant() {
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
    fn share_is_derived_from_its_limit() {
        for share in [Share::Lock, Share::Read, Share::Permit(NonZeroU32::MIN), Share::Permit(NonZeroU32::MAX)] {
            assert_eq!(share_with_limit(share.space(), share.limit()), share);
        }
    }

    #[test]
    fn suffix_cache_follows_changed_info() {
        let cache = InfoSuffixCache::default();
        let one = HolderInfo::new("h", 7, "one");
        let other = HolderInfo::new("h", 7, "other");
        for info in [&one, &one, &other, &HolderInfo::default(), &one] {
            for since in [Some(1), Some(2), None] {
                assert_eq!(*cache.get(info, since), with_since(info_suffix(info), since));
            }
        }
    }

    #[test]
    fn time_of_the_grant_is_not_confused_with_text() {
        let info = HolderInfo::new("h", 7, ",\"since\":1}");
        for since in [Some(9), None] {
            let suffix = with_since(information(&info, Some(b",\"since\":2}")), since);
            let read = LockValue::parse(format!("{HOLDER}.5{suffix}").as_bytes());
            assert_eq!((read.since, read.info.as_ref()), (since, Some(&info)), "{suffix}");
        }
    }

    #[test]
    fn foreign_value_has_no_holder() {
        for text in ["", "1", HOLDER, "a.b", "0123456789abcdef0123456789abcdef.", "0123456789abcdef0123456789abcdef.+1"]
        {
            assert!(!LockValue::parse(text.as_bytes()).is_ours(), "{text}");
        }
        assert!(!LockValue::parse(&[0xff, b'.', 0xfe]).is_ours());
    }
}
