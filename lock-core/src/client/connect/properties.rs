//! Seeded property tests of the parsers of external input: none panics, and round trips hold.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use crate::client::testing::Random;
use crate::kit::HolderRecord;
use crate::open::url::{StoreUrl, without_secrets};
use crate::support::input::redact::{redact, resembles_store_url};
use crate::{FenceMarks, FencingToken, Holder, HolderInfo, LockName, Realm, Sequencer, Share};

const CASES: u64 = 2_000;

/// Up to eight pieces, most of which mean something to a parser.
fn text(random: &mut Random) -> String {
    let pieces =
        "a|Z|0|7|.|:|/|//|@|?|&|=|#|,|;|%|%2F|%ff| |'|\"|\\|[|]|(|$|{|\n|\0|é|鍵|\u{202e}|redis:|postgres://|password=";
    let pieces: Vec<_> = pieces.split('|').collect();
    (0..=random.below(8)).map(|_| random.one_of(&pieces)).collect()
}

/// The text with a random range replaced.
fn edited(random: &mut Random, valid: &str) -> String {
    let mut letters: Vec<_> = valid.chars().collect();
    let start = random.below(letters.len() as u64 + 1) as usize;
    let end = letters.len().min(start + random.below(4) as usize);
    letters.splice(start..end, text(random).chars());
    letters.into_iter().collect()
}

fn round_trips<T: FromStr<Err: Debug> + Display + Debug + PartialEq>(random: &mut Random, value: &T) {
    assert_eq!(&value.to_string().parse::<T>().unwrap(), value);
    if let Ok(other) = edited(random, &value.to_string()).parse::<T>() {
        assert_eq!(other.to_string().parse::<T>().unwrap(), other);
    }
}

#[test]
fn urls_round_trip() {
    for seed in 0..CASES {
        let random = &mut Random::new(seed);
        let mut url = StoreUrl::new(random.one_of(&["redis", "postgres", "sqlite"]));
        if random.one_in(2) {
            url = url.with_user(text(random), random.one_in(2).then(|| text(random)));
        }
        for _ in 0..random.below(3) {
            url = url.with_host(random.one_of(&["db", "10.0.0.1", "::1"]), random.one_of(&[None, Some(1)]));
        }
        url = url.with_path(format!("/{}", text(random))).with_key(text(random), text(random));
        assert!(url.reveal().parse::<StoreUrl>().unwrap() == url, "seed {seed}");
        for other in [edited(random, &url.reveal()), text(random)] {
            let _ = (redact(&other), resembles_store_url(&other));
            if let Ok(url) = other.parse::<StoreUrl>() {
                assert!(url.reveal().parse::<StoreUrl>().is_ok_and(|again| again == url), "{other:?} as {url}");
            }
        }
    }
}

#[test]
fn no_form_of_a_url_shows_its_password() {
    for seed in 0..CASES {
        let random = &mut Random::new(seed);
        let form = random.one_of(&[
            "redis://:{}@h",
            "redis:/:{}@h",
            "redis:app:{}@h",
            "postgres:/app:{}@h/db",
            "postgres:///app:{}@h/db",
            "jdbc:mysql://app:{}@h/db",
            "app:{}@tcp(h:3306)/db",
            "app:{}@h:5432/db",
            "redis://h?Pass={}",
            "mysql://h/db;pwd={}",
        ]);
        let middle = random.one_of(&["", "@", ":", "/", "//", "?", "#", " ", "'", "\"", "\\", "%", ",", "=", "é"]);
        let url = form.replace("{}", &format!("S3c{middle}S3c"));
        let shown = format!("{} {:?}", without_secrets(&url, false), url.parse::<StoreUrl>());
        assert!(!shown.contains("S3c"), "{url}: {shown}");
    }
}

#[test]
fn tokens_sequencers_and_marks_round_trip() {
    for seed in 0..CASES {
        let random = &mut Random::new(seed);
        let token = FencingToken::new(Realm::new(text(random)), random.next_u64() >> random.below(64));
        let token = token.of_share(random.one_of(&[Share::Lock, Share::Read]));
        let holder = Holder::from_u128(u128::from(random.next_u64()) << random.below(65));
        round_trips(random, &token);
        round_trips(random, &holder);
        round_trips(random, &FenceMarks::default().admit(&token).unwrap());
        if let Ok(name) = LockName::new(text(random)) {
            round_trips(random, &Sequencer::new(name, token, holder));
        }
    }
}

#[test]
fn holder_records_round_trip() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Extra {
        note: String,
    }

    let again = |bytes: &[u8]| HolderRecord::<Extra>::decode(bytes).map(|record| record.encode());
    for seed in 0..CASES {
        let random = &mut Random::new(seed);
        let mut record = HolderRecord::blocker(Holder::from_u128(seed.into()), None, Extra { note: text(random) });
        record.info = HolderInfo::new(text(random), random.next_u64() as u32, &text(random));
        (record.since, record.revoked) = (random.one_in(2).then(|| random.next_u64()), random.one_in(2));
        let bytes = record.encode();
        assert_eq!(again(&bytes).as_ref(), Some(&bytes), "seed {seed}");
        if let Some(other) = again(edited(random, std::str::from_utf8(&bytes).unwrap()).as_bytes()) {
            assert_eq!(again(&other).as_ref(), Some(&other), "seed {seed}");
        }
    }
}
