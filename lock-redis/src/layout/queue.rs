//! Queue entries, `<holder>.<limit>.<inbox>[.<information>]`, and notifications. `scripts/queue.lua` describes the queue.

use lock_core::{Claim, HeldBy, HolderInfo, Share, Space};

use super::record::{holder_prefix, info_suffix, share_with_limit};

/// Distinguishes a writer from a plain lock. Every version parses it as the number 1.
const WRITER_LIMIT: &str = "01";

/// The part of an entry between the holder and the information. `inbox` is empty for a waiter that polls.
pub(crate) fn place(share: Share, inbox: &str) -> String {
    match share {
        Share::Write => format!("{WRITER_LIMIT}.{inbox}"),
        _ => format!("{}.{inbox}", share.limit()),
    }
}

pub(crate) fn entry(claim: &Claim, inbox: &str) -> String {
    [holder_prefix(claim.holder()), place(claim.share(), inbox), info_suffix(claim.info())].concat()
}

/// The waiter that an entry describes; an unknown one if the entry is malformed.
pub(crate) fn waiter(space: Space, entry: &str) -> HeldBy {
    let mut parts = entry.splitn(4, '.');
    let mut by = HeldBy::default();
    by.holder = parts.next().and_then(|holder| holder.parse().ok());
    by.share = match parts.next() {
        Some(WRITER_LIMIT) => Share::Write,
        limit => share_with_limit(space, limit.and_then(|limit| limit.parse().ok()).unwrap_or(1)),
    };
    by.waiting = true;
    by.info = parts.nth(1).and_then(|info| serde_json::from_str::<HolderInfo>(info).ok());
    by
}

/// The argument with which a request asks to be passed the lock; empty if it does not.
pub(crate) fn ask_number<'a>(claim: &Claim, buffer: &'a mut itoa::Buffer) -> &'a str {
    match claim.ask() {
        Some(number) => buffer.format(number),
        None => "",
    }
}

/// The content of a notification of a passed lease: `<number of the ask>.<token>.<realm>`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PassNotice<'a> {
    pub(crate) ask: u64,
    pub(crate) token: u64,
    pub(crate) realm_id: &'a str,
}

impl PassNotice<'_> {
    pub(crate) fn parse(text: &str) -> Option<PassNotice<'_>> {
        let (ask, rest) = text.split_once('.')?;
        let (token, realm_id) = rest.split_once('.')?;
        Some(PassNotice { ask: ask.parse().ok()?, token: token.parse().ok()?, realm_id })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use lock_core::{Contention, LockName, PassedLease};

    use super::*;

    #[test]
    fn entry_round_trips() {
        let claim = Claim::queueing(LockName::new("job").unwrap(), Duration::from_secs(1)).with_share(Share::Read);
        let info = HolderInfo::new("a.b", 7, "nightly");
        for inbox in ["", "0f"] {
            let by = waiter(Space::Locks, &(entry(&claim, inbox) + &info_suffix(&info)));
            assert_eq!((by.holder, by.share, by.info), (Some(claim.holder()), Share::Read, Some(info.clone())));
        }
        assert_eq!(waiter(Space::Locks, "other").holder, None);
    }

    #[test]
    fn script_ask_ttl_matches_the_core() {
        let factor = PassedLease::ASK_TTL.as_micros() / Contention::ENTRY_TTL.as_millis();
        assert!(include_str!("scripts/queue.lua").contains(&format!("local ASK_TTL = ENTRY_TTL * {factor}\n")));
    }

    #[test]
    fn script_entry_ttl_matches_the_core() {
        let definition = format!("local ENTRY_TTL = {}\n", Contention::ENTRY_TTL.as_millis());
        assert!(include_str!("scripts/queue.lua").contains(&definition));
    }
}
