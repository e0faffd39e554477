//! What a store's diagnosis says about the version of its server.

use leasehold::inspecting::{Evidence, Finding};

/// The first version that a server reported, without the finding's remarks.
pub(crate) fn reported_version(findings: &[Finding]) -> Option<String> {
    let mut versions = findings.iter().filter(|finding| finding.code == "version");
    versions.find_map(|finding| version_in(&finding.text))
}

/// The number at the start of a finding, with the product's name if that comes first, as in `Valkey 9.0.1`.
fn version_in(text: &str) -> Option<String> {
    let words: Vec<_> = text.split_whitespace().take(2).map(|word| word.trim_matches(['"', ',', ';'])).collect();
    let number = words.iter().position(|word| word.starts_with(|first: char| first.is_ascii_digit()))?;
    Some(words[..=number].join(" "))
}

/// The first finding that the server's version has a bug. A version that is merely untested has none.
pub(crate) fn known_bug(findings: Vec<Finding>) -> Option<String> {
    let is_bug = |finding: &Finding| finding.code == "version" && finding.evidence == Some(Evidence::Refuted);
    findings.into_iter().find(is_bug).map(|finding| finding.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_shown_without_remarks() {
        for (text, version) in [
            ("10.11.6-MariaDB", Some("10.11.6-MariaDB")),
            ("6.2.1 is older than 7.0", Some("6.2.1")),
            ("\"3.4.23\" has a bug", Some("3.4.23")),
            ("Kvrocks 2.14.0, on which waiters poll", Some("Kvrocks 2.14.0")),
            ("unknown: no reply within 5s", None),
        ] {
            let findings = [Finding::info("quorum", "3 members"), Finding::info("version", text)];
            assert_eq!(reported_version(&findings).as_deref(), version);
        }
    }
}
