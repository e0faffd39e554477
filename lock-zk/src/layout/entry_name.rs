//! [`EntryName`]: the name of one node in a queue.

use std::num::NonZeroU32;
use std::time::Duration;

use lock_core::{Holder, Share, Space};

/// The name of one node in a queue: `_c_<GUID>-<form><marker><number>`, where the form is usually empty. The marker is
/// the one that Curator writes for the same share, so programs that recognize it share a queue with these entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EntryName {
    /// The whole name.
    pub(crate) node: String,
    /// The sequence number that ZooKeeper appended: the count of all children ever created under the parent. It stops
    /// at `i32::MAX`.
    pub(crate) sequence: i32,
    /// The share that the entry requests. Another program's permit does not state its limit, so it admits any number.
    pub(crate) share: Share,
    pub(crate) form: Form,
    /// `false` if the number does not determine the entry's position. Such an entry is ahead of all others.
    pub(crate) is_numbered: bool,
    /// The text before the number.
    marker: &'static str,
}

/// The kind of data in an entry's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    /// The holder's record, or another program's data.
    Record,
    /// The holder's published value, without a record. The holder's session has this TTL.
    Value(Duration),
    /// The record of a reader that is upgrading, and remains a reader until the outcome is known. The number identifies
    /// the attempt, since a [fence condition](crate::FenceCondition) refers to the node's name.
    Upgrade(u32),
    /// A record that replaces an earlier holder's node, so the position has been held since before this node was
    /// created.
    Held,
    /// The record of a vacancy: the name has no holder, but stays blocked for a while.
    Vacancy,
}

/// The markers that Curator and kazoo put before a lock's sequence number.
const LOCK_MARKERS: [(&str, Share); 5] = [
    ("lock-", Share::Lock),
    ("__WRIT__", Share::Write),
    ("__READ__", Share::Read),
    ("__lock__", Share::Lock),
    ("__rlock__", Share::Read),
];

/// The marker that Curator puts before a permit's sequence number.
const PERMIT_MARKERS: [(&str, Share); 1] = [("lease-", Share::Permit(NonZeroU32::MAX))];

/// The length of a GUID as text.
const GUID_LENGTH: usize = 36;

/// The number of digits that ZooKeeper appends to the name of a sequential node.
const SEQUENCE_LENGTH: usize = 10;

/// The length of the longest name that a session creates.
pub(crate) const MAX_NAME_LENGTH: usize = "_c_".len() + GUID_LENGTH + "-upgrade-00000000-__WRIT__-2147483648".len();

/// The prefix of a vacancy's name. Curator sorts a lock's nodes by the text after its marker, or by the whole name if
/// there is none, and waits for those ahead of its own. So this prefix must sort after every number, and the name must
/// contain no lock marker. Otherwise a node that belongs to no session would block Curator forever.
const VACANCY_PREFIX: &str = "vacant_";

impl EntryName {
    /// Parses a node name. Returns `None` if it is not a queue entry in this space.
    ///
    /// An unknown kind of entry excludes all others. A node counts as an entry if its name begins
    /// like one of ours, or ends in a sequence number. Other nodes are directories, such as Curator's
    /// `leases` and `locks`, or the nodes of nested locks.
    pub(crate) fn parse(node: String, space: Space) -> Option<EntryName> {
        if node.starts_with(VACANCY_PREFIX) {
            return EntryName::of_vacancy(node, space);
        }
        if let Some(MarkedName { start, marker, share, sequence }) = MarkedName::split(&node, space) {
            let (form, share) = match parse_form(start) {
                Some((form, stated_share)) => (form, stated_share.unwrap_or(share)),
                // An unknown form keeps its marker, so that other programs see a replacement of this entry.
                None => (Form::Record, exclusive(space)),
            };
            return Some(EntryName { node, sequence, share, form, is_numbered: true, marker });
        }
        let sequence = appended_sequence(&node);
        if sequence.is_none() && !node.starts_with("_c_") {
            return None;
        }
        Some(EntryName::unknown(node, space, Form::Record, sequence))
    }

    /// Returns `None` for a vacancy of the other space.
    fn of_vacancy(node: String, space: Space) -> Option<EntryName> {
        let Some((share, sequence)) = node.strip_prefix(VACANCY_PREFIX).and_then(parse_vacancy) else {
            // Vacancies of both spaces share a directory, so its number may be of either queue.
            return Some(EntryName::unknown(node, space, Form::Vacancy, None));
        };
        if share.space() != space {
            return None;
        }
        let (marker, _) = marker_of(share);
        // The vacancy of a permit does not keep `leases` from being deleted, after which the numbers restart.
        // It takes the place of a holder, so it is ahead of every waiter anyway.
        let is_numbered = space == Space::Locks;
        Some(EntryName { node, sequence, share, form: Form::Vacancy, is_numbered, marker })
    }

    fn unknown(node: String, space: Space, form: Form, sequence: Option<i32>) -> EntryName {
        let share = exclusive(space);
        let (marker, _) = marker_of(share);
        EntryName { node, sequence: sequence.unwrap_or(0), share, form, is_numbered: sequence.is_some(), marker }
    }

    /// The holder in the name. A Curator entry has one too, since its GUID is equally random.
    pub(crate) fn holder(&self) -> Option<Holder> {
        match self.form {
            Form::Vacancy => parse_guid(self.node.strip_prefix(VACANCY_PREFIX)?),
            _ => holder_of(&self.node),
        }
    }

    /// The name of an entry for `holder` that has the same position and blocks the same shares.
    pub(crate) fn replacement(&self, holder: Holder) -> String {
        let form = match self.share {
            Share::Permit(NonZeroU32::MAX) => String::new(),
            Share::Permit(permits) => format!("of-{permits}-"),
            _ => "held-".to_owned(),
        };
        format!("{}{form}{}{:010}", holder_prefix(holder), self.marker, self.sequence)
    }

    /// The name of an entry for `holder` that has the same position and another share.
    pub(crate) fn converted(&self, holder: Holder, to: Share, form: Form) -> String {
        format!("{}{:010}", entry_prefix(holder, to, form), self.sequence)
    }

    /// The name of the vacancy that replaces this entry. No claim has the holder `nobody`.
    pub(crate) fn vacancy(&self, nobody: Holder) -> String {
        let share = match self.share {
            Share::Permit(permits) => format!("of{permits}"),
            share => share.to_string(),
        };
        format!("{VACANCY_PREFIX}{}_{share}_{:010}", guid(nobody), self.sequence)
    }
}

/// The parts of a name that ends in a known marker and a number.
struct MarkedName<'a> {
    /// The text before the marker.
    start: &'a str,
    marker: &'static str,
    /// The share that the marker stands for.
    share: Share,
    sequence: i32,
}

impl MarkedName<'_> {
    fn split(node: &str, space: Space) -> Option<MarkedName<'_>> {
        let markers: &[_] = match space {
            Space::Locks => &LOCK_MARKERS,
            Space::Permits => &PERMIT_MARKERS,
        };
        let digits = node.bytes().rev().take_while(u8::is_ascii_digit).count();
        let text = &node[..node.len() - digits];
        // A final dash either ends the marker, or is the sign of an overflowed number.
        let without_sign = text.strip_suffix('-').unwrap_or(text);
        for &(marker, share) in markers {
            let Some(start) = text.strip_suffix(marker).or_else(|| without_sign.strip_suffix(marker)) else { continue };
            let sequence = node[start.len() + marker.len()..].parse().ok()?;
            return Some(MarkedName { start, marker, share, sequence });
        }
        None
    }
}

/// The number that ZooKeeper has appended to a name without a known marker.
fn appended_sequence(node: &str) -> Option<i32> {
    if node.len() <= SEQUENCE_LENGTH {
        return None;
    }
    let digits = node.get(node.len() - SEQUENCE_LENGTH..)?;
    // `parse` would also accept a sign.
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    digits.parse().ok()
}

/// The name prefix of all entries of this holder. It is used to find an entry whose creation or conversion got no
/// reply.
pub(crate) fn holder_prefix(holder: Holder) -> String {
    format!("_c_{}-", guid(holder))
}

/// The name of an entry, without its number.
pub(crate) fn entry_prefix(holder: Holder, share: Share, form: Form) -> String {
    let (marker, permits) = marker_of(share);
    let form = match (form, permits) {
        // The zero makes the name differ from the replaced one, in a way that every release parses.
        (Form::Held, Some(permits)) => format!("of-0{permits}-"),
        (_, Some(permits)) => format!("of-{permits}-"),
        (Form::Value(ttl), None) => format!("value-{}-", ttl.as_millis()),
        (Form::Upgrade(attempt), None) => format!("upgrade-{attempt:08x}-"),
        (Form::Held, None) => "held-".to_owned(),
        (Form::Record | Form::Vacancy, None) => String::new(),
    };
    format!("{}{form}{marker}", holder_prefix(holder))
}

/// The holder in the name of an ephemeral entry.
pub(crate) fn holder_of(node: &str) -> Option<Holder> {
    parse_guid(node.strip_prefix("_c_")?).filter(|holder| node.starts_with(&holder_prefix(*holder)))
}

/// The marker for entries of this share, and the number of permits.
fn marker_of(share: Share) -> (&'static str, Option<NonZeroU32>) {
    match share {
        Share::Write => ("__WRIT__", None),
        Share::Read => ("__READ__", None),
        Share::Permit(permits) => ("lease-", Some(permits)),
        _ => ("lock-", None),
    }
}

/// The exclusive share of this space.
fn exclusive(space: Space) -> Share {
    match space {
        Space::Locks => Share::Lock,
        Space::Permits => Share::Permit(NonZeroU32::MIN),
    }
}

/// The share and the number in the name of a vacancy, after its prefix.
fn parse_vacancy(text: &str) -> Option<(Share, i32)> {
    let (rest, digits) = text.rsplit_once('_')?;
    Some((parse_share(rest.rsplit_once('_')?.1)?, digits.parse().ok()?))
}

/// The share in the name of a vacancy.
fn parse_share(text: &str) -> Option<Share> {
    match text {
        "lock" => Some(Share::Lock),
        "write" => Some(Share::Write),
        "read" => Some(Share::Read),
        permits => Some(Share::Permit(permits.strip_prefix("of")?.parse().ok()?)),
    }
}

/// Parses the form that precedes the marker, and the share of a permit that states its limit. Returns `None` for an
/// unknown form.
fn parse_form(start: &str) -> Option<(Form, Option<Share>)> {
    // Fast path for long queues: most entries have no form.
    if start.len() <= "_c_".len() + GUID_LENGTH + "-".len() || !start.starts_with("_c_") {
        return Some((Form::Record, None));
    }
    let form = start.get("_c_".len() + GUID_LENGTH..)?;
    let number = |prefix: &str| form.strip_prefix(prefix)?.strip_suffix('-');
    Some(if form == "-held-" {
        (Form::Held, None)
    } else if let Some(attempt) = number("-upgrade-") {
        (Form::Upgrade(u32::from_str_radix(attempt, 16).ok()?), None)
    } else if let Some(millis) = number("-value-") {
        (Form::Value(Duration::from_millis(millis.parse().ok()?)), None)
    } else {
        let permits = number("-of-")?;
        let form = if permits.starts_with('0') { Form::Held } else { Form::Record };
        (form, Some(Share::Permit(permits.parse().ok()?)))
    })
}

/// Formats the holder as a Curator GUID.
fn guid(holder: Holder) -> String {
    let digits = holder.to_string();
    let a = &digits[..8];
    let b = &digits[8..12];
    let c = &digits[12..16];
    let d = &digits[16..20];
    let e = &digits[20..];
    format!("{a}-{b}-{c}-{d}-{e}")
}

fn parse_guid(text: &str) -> Option<Holder> {
    text.get(..GUID_LENGTH)?.chars().filter(|c| *c != '-').collect::<String>().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permit(permits: u32) -> Share {
        Share::Permit(NonZeroU32::new(permits).unwrap())
    }

    fn parse(node: &str) -> Option<EntryName> {
        let space = if node.contains("lease-") || node.contains("_of") { Space::Permits } else { Space::Locks };
        EntryName::parse(node.to_owned(), space)
    }

    #[test]
    fn entry_names_round_trip() {
        let holder = Holder::from_u128(0xab);
        let value = Form::Value(Duration::from_secs(10));
        for (share, form, name) in [
            (Share::Lock, Form::Record, "lock-"),
            (Share::Lock, value, "value-10000-lock-"),
            (Share::Write, Form::Record, "__WRIT__"),
            (Share::Write, Form::Upgrade(7), "upgrade-00000007-__WRIT__"),
            (Share::Read, Form::Record, "__READ__"),
            (Share::Read, Form::Held, "held-__READ__"),
            (permit(3), Form::Record, "of-3-lease-"),
            (permit(3), Form::Held, "of-03-lease-"),
        ] {
            let prefix = entry_prefix(holder, share, form);
            assert_eq!(prefix, format!("_c_00000000-0000-0000-0000-0000000000ab-{name}"));
            for (digits, sequence) in [("0000000007", 7), ("-2147483648", i32::MIN), ("-000000001", -1)] {
                let entry = parse(&format!("{prefix}{digits}")).unwrap();
                assert_eq!((entry.sequence, entry.share, entry.form), (sequence, share, form));
                assert_eq!(entry.holder(), Some(holder));
                assert!(entry.node.len() <= MAX_NAME_LENGTH);
                let replacement = parse(&entry.replacement(Holder::from_u128(7))).unwrap();
                assert_eq!((replacement.sequence, replacement.share), (sequence, share));
                let vacancy = parse(&entry.vacancy(Holder::from_u128(7))).unwrap();
                assert_eq!((vacancy.sequence, vacancy.share, vacancy.form), (sequence, share, Form::Vacancy));
                assert_eq!(vacancy.holder(), Some(Holder::from_u128(7)));
                let other = if share.space() == Space::Locks { Space::Permits } else { Space::Locks };
                assert_eq!(EntryName::parse(vacancy.node, other), None);
            }
        }
    }

    #[test]
    fn foreign_nodes_are_recognized_by_their_markers() {
        for (node, share) in [
            ("lock-0000000007", Share::Lock),
            ("0123456789abcdef0123456789abcdef__lock__0000000007", Share::Lock),
            ("0123456789abcdef0123456789abcdef__rlock__0000000007", Share::Read),
            ("_c_3f0ff5f5-6a6a-4a5c-8a0e-7c9df5d3f3a1-__WRIT__0000000007", Share::Write),
            ("_c_3f0ff5f5-6a6a-4a5c-8a0e-7c9df5d3f3a1-lease-0000000007", permit(u32::MAX)),
        ] {
            let entry = parse(node).unwrap();
            assert_eq!((entry.sequence, entry.share, entry.form), (7, share, Form::Record), "{node}");
            let replacement = entry.replacement(Holder::fresh());
            assert!(replacement.ends_with(&format!("{}0000000007", entry.marker)), "{replacement}");
        }
        for node in ["leases", "locks", "lock-", "lock-x", "order-42", "0000000007"] {
            assert_eq!(parse(node), None, "{node}");
        }
        assert_eq!(holder_of("_c_nonsense-lock-0000000007"), None);
    }

    #[test]
    fn vacancy_sorts_last_and_contains_no_lock_marker() {
        let entry = parse("lock-0000000007").unwrap();
        for share in [Share::Lock, Share::Write, Share::Read, permit(2)] {
            let vacancy = EntryName { share, ..entry.clone() }.vacancy(Holder::fresh());
            let mut markers = LOCK_MARKERS.iter().chain(&PERMIT_MARKERS);
            assert!(markers.all(|(marker, _)| !vacancy.contains(marker)) && vacancy.as_str() > "9", "{vacancy}");
        }
    }
}
