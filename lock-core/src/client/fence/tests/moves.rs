//! Leases with a token from each of two stores.

use super::*;
use crate::client::fence::format::{line, parse};
use crate::client::testing::Random;

fn admits(fence: &Fence, lease: &str) -> bool {
    match fence.enter_blocking(&name("a"), &lease.parse().unwrap()) {
        Ok(_) => true,
        Err(refusal) => {
            assert_eq!(refusal.kind(), ErrorKind::Fenced, "{refusal}");
            false
        }
    }
}

#[test]
fn both_tokens_are_recorded() {
    on_both(|fence| {
        assert!(admits(&fence, "x.1.old"));
        fence.adopt(&Realm::new("new")).unwrap();
        assert!(admits(&fence, "x.3.old+x.1.new"));
        fence.adopt(&Realm::new("old")).unwrap();
        assert!(!admits(&fence, "x.2.old"));
        assert!(admits(&fence, "x.3.old+x.1.new"));
    });
}

#[test]
fn first_lease_with_one_token_decides_between_two_realms() {
    for (deciding, other) in [("x.5.old", "x.8.new"), ("x.8.new", "x.6.old")] {
        on_both(|fence| {
            assert!(admits(&fence, "x.5.old+x.7.new"));
            assert!(!admits(&fence, "x.4.old") && !admits(&fence, "x.6.new") && !admits(&fence, "x.9.third"));
            assert!(admits(&fence, deciding));
            assert!(!admits(&fence, other));
        });
    }
}

/// Covers the documented limit of moving back, and its remedy.
#[test]
fn unseen_token_of_a_readopted_realm_is_refused_only_after_a_lease_with_both() {
    for is_entered_by_both in [false, true] {
        on_both(|fence| {
            assert!(admits(&fence, "x.1.old"));
            fence.adopt(&Realm::new("new")).unwrap();
            assert!(admits(&fence, "x.1.new"));
            if is_entered_by_both {
                assert!(admits(&fence, "x.3.old+x.2.new"));
            }
            fence.adopt(&Realm::new("old")).unwrap();
            assert!(!admits(&fence, "x.1.old"));
            assert_eq!(admits(&fence, "x.2.old"), !is_entered_by_both);
        });
    }
}

/// The state that a file has after it was rewritten and read again.
fn rewritten(tokens: &HighestTokens) -> HighestTokens {
    let mut read = HighestTokens::default();
    for record in tokens.records() {
        read.apply(parse(line(&record).trim_end().as_bytes()).unwrap());
    }
    read
}

#[test]
fn rewriting_a_file_changes_no_answer() {
    let realms = ["r1", "r2", "r3"];
    for seed in 0..500 {
        let mut random = Random::new(seed);
        let mut kept = HighestTokens::default();
        let mut compacted = HighestTokens::default();
        for step in 0..40 {
            let realm = random.one_of(&realms);
            let mode = random.one_of(&["x", "x", "s"]);
            let mut lease = format!("{mode}.{}.{realm}", step / 8 + random.below(2));
            let second = random.one_of(&realms);
            if second != realm && random.one_in(2) {
                lease += &format!("+{mode}.{}.{second}", step / 8 + random.below(2));
            }
            let name = name(random.one_of(&["a", "b"]));
            let is_adoption = random.one_in(6);
            let change = |tokens: &mut HighestTokens| {
                let record = if is_adoption {
                    tokens.adopt(&Realm::new(realm))
                } else {
                    tokens.admit(&name, &lease.parse().unwrap()).map_err(|refusal| refusal.to_string())?
                };
                if let Some(record) = record {
                    tokens.apply(record);
                }
                Ok::<_, String>((tokens.list(), tokens.len()))
            };
            assert_eq!(change(&mut compacted), change(&mut kept), "seed {seed}, step {step}: {lease}");
            compacted = rewritten(&compacted);
            assert!(compacted.includes(&kept), "seed {seed}, step {step}");
        }
    }
}

#[test]
fn lease_is_recorded_if_only_one_of_its_tokens_is_new() {
    for (reader, stale) in [("s.7.old+s.5.new", "x.6.old"), ("s.5.old+s.7.new", "x.6.new")] {
        let fence = Fence::in_memory();
        assert!(admits(&fence, "s.5.old+s.5.new"));
        assert!(admits(&fence, reader));
        assert!(!admits(&fence, stale), "{stale} after {reader}");
    }
}
