//! Compares the tables of finding codes in the store pages with each store's codes.
//!
//! The conformance suite checks that a store reports exactly these codes.

use std::collections::BTreeSet;

use leasehold::etcd::EtcdStore;
use leasehold::mysql::MySqlStore;
use leasehold::postgres::{AdvisoryStore, PostgresStore};
use leasehold::redis::RedisStore;
use leasehold::sqlite::SqliteStore;
use leasehold::zk::ZkStore;
use leasehold::{MemoryStore, Quorum, Severity};

const PAGES: &[(&str, &str, &[&str])] = &[
    ("docs/stores/memory.md", include_str!("../docs/stores/memory.md"), MemoryStore::FINDING_CODES),
    ("docs/stores/sqlite.md", include_str!("../docs/stores/sqlite.md"), SqliteStore::FINDING_CODES),
    ("docs/stores/redis.md", include_str!("../docs/stores/redis.md"), RedisStore::FINDING_CODES),
    ("docs/stores/postgres.md", include_str!("../docs/stores/postgres.md"), PostgresStore::FINDING_CODES),
    ("docs/stores/mysql.md", include_str!("../docs/stores/mysql.md"), MySqlStore::FINDING_CODES),
    ("docs/stores/etcd.md", include_str!("../docs/stores/etcd.md"), EtcdStore::FINDING_CODES),
    #[cfg(feature = "consul")]
    ("docs/stores/consul.md", include_str!("../docs/stores/consul.md"), leasehold::consul::ConsulStore::FINDING_CODES),
    ("docs/stores/zk.md", include_str!("../docs/stores/zk.md"), ZkStore::FINDING_CODES),
    ("docs/stores/redlock.md", include_str!("../docs/stores/redlock.md"), Quorum::FINDING_CODES),
    #[cfg(feature = "kubernetes")]
    ("docs/stores/kubernetes.md", include_str!("../docs/stores/kubernetes.md"), leasehold::kubernetes::FINDING_CODES),
    #[cfg(feature = "nats")]
    ("docs/stores/nats.md", include_str!("../docs/stores/nats.md"), leasehold::nats::FINDING_CODES),
    #[cfg(feature = "s3")]
    ("docs/stores/s3.md", include_str!("../docs/stores/s3.md"), leasehold::s3::FINDING_CODES),
    #[cfg(feature = "azure")]
    ("docs/stores/azure.md", include_str!("../docs/stores/azure.md"), leasehold::azure::FINDING_CODES),
];

/// The codes that several stores report, and that their pages may leave out.
const COMMON: (&str, &str, &[&str]) =
    ("docs/guides/operators.md", include_str!("../docs/guides/operators.md"), &["realm", "guarantees", "clock"]);

const HEADER: &str = "| code | severity | meaning | what to do |";

/// The cells of each row of the table of codes.
fn rows(page: &str) -> Vec<Vec<&str>> {
    let (_, table) = page.split_once(HEADER).expect("a table of codes");
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect()
}

fn listed_codes(page: &str) -> Vec<&str> {
    rows(page).iter().map(|row| row[0].trim_matches('`')).collect()
}

#[test]
fn each_store_page_lists_its_codes_in_order() {
    let (guide, text, common) = COMMON;
    assert_eq!(listed_codes(text), common, "{guide}");
    for &(page, text, codes) in PAGES {
        let listed = listed_codes(text);
        let mut expected = codes.to_vec();
        expected.retain(|code| listed.contains(code) || !common.contains(code));
        assert_eq!(listed, expected, "{page}");
    }
    assert_eq!(AdvisoryStore::FINDING_CODES, PostgresStore::FINDING_CODES, "both are on one page");
}

#[test]
fn each_row_has_severities_a_meaning_and_a_remedy() {
    let known = [Severity::Info, Severity::Warning, Severity::Error].map(|severity| severity.to_string());
    for (page, text, _) in PAGES.iter().chain([&COMMON]) {
        for row in rows(text) {
            let [code, severities, meaning, remedy] = row[..] else {
                panic!("{page}: {row:?} does not have four cells")
            };
            let listed: Vec<_> = severities.split(", ").map(str::to_owned).collect();
            let ordered: Vec<_> = known.iter().filter(|severity| listed.contains(severity)).cloned().collect();
            assert_eq!(listed, ordered, "{page}: {code}");
            assert!(!meaning.is_empty(), "{page}: {code} has no meaning");
            assert!(!remedy.is_empty() || !listed.contains(&"error".to_owned()), "{page}: {code} has no remedy");
        }
    }
}

#[test]
fn codes_are_unique_per_store() {
    for (page, _, codes) in PAGES {
        assert_eq!(codes.iter().collect::<BTreeSet<_>>().len(), codes.len(), "{page}");
    }
}
