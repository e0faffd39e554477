//! Torn tails, damage, and files that are removed or replaced while a fence is open.

use super::*;

#[test]
fn torn_tail_loses_only_the_last_record() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fence.raise(&name("a"), &token(5)).unwrap();
    let kept = fs::read(&path).unwrap();
    fence.raise(&name("a \"quoted\" näme"), &token(6)).unwrap();
    let whole = fs::read(&path).unwrap();
    for cut in kept.len()..=whole.len() {
        for zeros in [0, 1, 50] {
            let (_directory, path) = temp_path();
            let torn = [&whole[..cut], &vec![0; zeros]].concat();
            fs::write(&path, &torn).unwrap();
            let fence = Fence::open(&path).unwrap_or_else(|error| panic!("cut at {cut}, {zeros} zeros: {error}"));
            assert_eq!(kind(fence.enter_blocking(&name("a"), &token(4))), ErrorKind::Fenced);
            fence.raise(&name("a"), &token(7)).unwrap();
            fence.raise(&name("b"), &token(8)).unwrap();
            let again = Fence::open(&path).unwrap();
            assert_eq!(again.highest(&name("a")).unwrap(), Some(token(7)), "cut at {cut}, {zeros} zeros");
            assert_eq!(again.highest(&name("b")).unwrap(), Some(token(8)));
            // A record that lacks only its newline is complete.
            if zeros == 0 {
                let last = again.highest(&name("a \"quoted\" näme")).unwrap();
                assert_eq!(last, (cut + 1 >= whole.len()).then(|| token(6)), "cut at {cut}");
            }
        }
    }
}

#[test]
fn torn_tail_from_another_handle_is_ignored() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fence.raise(&name("a"), &token(5)).unwrap();
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de {\"rea").unwrap();
    fence.raise(&name("a"), &token(6)).unwrap();
    assert_eq!(Fence::open(&path).unwrap().list().unwrap(), [(name("a"), token(6))]);
}

#[test]
fn shorter_record_replaces_the_whole_torn_tail() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fence.raise(&name("a"), &token(5)).unwrap();
    let mark = fs::read(&path).unwrap().split(|byte| *byte == b'\n').nth(1).unwrap().len() + 1;
    // One byte longer than the next record, which would leave an empty line.
    File::options().append(true).open(&path).unwrap().write_all(&[&vec![0; mark], &b"\n"[..]].concat()).unwrap();
    fence.raise(&name("a"), &token(6)).unwrap();
    assert_eq!(Fence::open(&path).unwrap().list().unwrap(), [(name("a"), token(6))]);
}

#[test]
fn damage_at_any_offset_is_an_error() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    for number in 1..=3 {
        fence.raise(&name("a"), &token(number)).unwrap();
    }
    let whole = fs::read(&path).unwrap();
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        let (_directory, path) = temp_path();
        fs::write(&path, damaged).unwrap();
        let error = Fence::open(&path).err().unwrap_or_else(|| panic!("damage at {at} was not noticed"));
        assert_eq!(error.kind(), ErrorKind::InvalidConfig, "{error}");
    }
}

#[test]
fn zeros_over_more_than_one_record_are_damage() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fence.raise(&name("a"), &token(100)).unwrap();
    let start = fs::read(&path).unwrap();
    let record = start.split_inclusive(|byte| *byte == b'\n').next_back().unwrap();
    let whole = [start.clone(), record.repeat(100)].concat();
    let (header, first, end) = (start.len() - record.len(), start.len(), whole.len());
    let last = end - record.len();
    for zeroed in [header..end, first - 1..end, first - 1..first + record.len() - 1, last - 20..last] {
        let mut damaged = whole.clone();
        damaged[zeroed.clone()].fill(0);
        fs::write(&path, damaged).unwrap();
        let error = Fence::open(&path).err().unwrap_or_else(|| panic!("zeros at {zeroed:?} were not noticed"));
        assert!(error.to_string().contains("is damaged"), "{error}");
    }
}

#[test]
fn record_above_the_append_limit_causes_a_rewrite() {
    let longest = name(&"\"".repeat(LockName::MAX_BYTES));
    for (realm, is_appended) in [(200, true), (2_000, false)] {
        let (_directory, path) = temp_path();
        let fence = Fence::open(&path).unwrap();
        let empty = fs::metadata(&path).unwrap();
        let token = FencingToken::new(Realm::new("r".repeat(realm)), u64::MAX);
        fence.raise(&longest, &token).unwrap();
        assert_eq!(Fence::open(&path).unwrap().highest(&longest).unwrap(), Some(token));
        assert_eq!(fs::metadata(&path).unwrap().ino() == empty.ino(), is_appended);
        if is_appended {
            let mut torn = fs::read(&path).unwrap();
            torn[empty.len() as usize..].fill(0);
            fs::write(&path, torn).unwrap();
            assert_eq!(Fence::open(&path).unwrap().list().unwrap(), []);
        }
    }
}

#[test]
fn foreign_file_is_refused_and_left_unchanged() {
    let check = |text: &str, says: &str| {
        let (_directory, path) = temp_path();
        fs::write(&path, text).unwrap();
        let error = Fence::open(&path).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        assert!(error.to_string().contains(says), "{error}");
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
    };
    check("", "is empty");
    check("SQLite format 3\0", "is not a fence file");
    check("leasehold fence 2\nwhatever", "has format 2");
    check("leasehold fence 1", "is not a fence file");
    check("leasehold fence 10\n", "has format 10");
    let newer = r#"{"realm":"test:one","future":1}"#;
    check(&format!("leasehold fence 1\n{:08x} {newer}\n", crc32fast::hash(newer.as_bytes())), "newer version");
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(kind(Fence::open(directory.path())), ErrorKind::InvalidConfig);
    assert_eq!(kind(Fence::open(directory.path().join("missing/fence"))), ErrorKind::InvalidConfig);
}

#[test]
fn removed_or_rolled_back_file_admits_no_token() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    fence.raise(&name("a"), &token(1)).unwrap();
    let older = fs::read(&path).unwrap();
    fence.raise(&name("a"), &token(2)).unwrap();
    let newer = fs::read(&path).unwrap();
    let copy = |bytes: &[u8]| {
        fs::write(with_suffix(&path, ".copy"), bytes).unwrap();
        fs::rename(with_suffix(&path, ".copy"), &path).unwrap();
    };
    let refused = || fence.enter_blocking(&name("a"), &token(9)).unwrap_err();
    fs::write(&path, &older).unwrap();
    assert!(refused().to_string().contains("older copy"), "{}", refused());
    copy(&older);
    assert!(refused().to_string().contains("older copy"), "{}", refused());
    fs::remove_file(&path).unwrap();
    assert!(refused().to_string().contains("removed"), "{}", refused());
    copy(&newer);
    drop(fence.enter_blocking(&name("a"), &token(2)).unwrap());
}

#[test]
fn outdated_file_is_compacted_and_other_handles_follow() {
    let (_directory, path) = temp_path();
    let (one, two) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    one.raise(&name("kept"), &token(3)).unwrap();
    two.raise(&name("kept"), &token(3)).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
    let (inode, mut longest, mut number) = (fs::metadata(&path).unwrap().ino(), 0, 0);
    while fs::metadata(&path).unwrap().ino() == inode {
        number += 1;
        assert!(number < 5_000, "the file was not rewritten after {number} records");
        one.raise(&name("a"), &token(number)).unwrap();
        longest = longest.max(fs::metadata(&path).unwrap().len());
    }
    assert!(fs::metadata(&path).unwrap().len() < longest / 10);
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o640);
    assert_eq!(kind(two.enter_blocking(&name("a"), &token(number - 1))), ErrorKind::Fenced);
    two.raise(&name("b"), &token(1)).unwrap();
    let expected = [(name("a"), token(number)), (name("b"), token(1)), (name("kept"), token(3))];
    for fence in [one, two, Fence::open(&path).unwrap()] {
        assert_eq!(fence.list().unwrap(), expected);
    }
}

#[test]
fn io_error_reports_that_the_token_may_be_stored() {
    let (_directory, path) = temp_path();
    let fence = Fence::open(&path).unwrap();
    // After a torn write the file must be rewritten, and here it cannot.
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de {\"rea").unwrap();
    fs::create_dir(with_suffix(&path, ".new")).unwrap();
    let error: Error = fence.enter_blocking(&name("a"), &token(1)).unwrap_err();
    assert!(error.may_have_taken_effect() && error.to_string().contains("invoices.fence"), "{error}");
    fs::remove_dir(with_suffix(&path, ".new")).unwrap();
    drop(fence.enter_blocking(&name("a"), &token(1)).unwrap());
}

/// Enters `fence` with token 6 while `pass` is held. Checks that the entry waits for the file lock before and after
/// `meanwhile` runs.
fn still_waits(path: &Path, fence: &Fence, pass: Pass, meanwhile: impl FnOnce()) {
    let entered = AtomicU64::new(0);
    let until_it_waits = || {
        let inode = format!(":{} ", fs::metadata(path).unwrap().ino());
        let waits = |line: &str| line.contains("-> FLOCK") && line.contains(&inode);
        while !fs::read_to_string("/proc/locks").unwrap().lines().any(waits) {
            assert_eq!(entered.load(Ordering::SeqCst), 0, "two conflicting passes are held");
            thread::yield_now();
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            let pass = fence.enter_blocking(&name("a"), &token(6)).unwrap();
            entered.store(6, Ordering::SeqCst);
            drop(pass);
        });
        until_it_waits();
        meanwhile();
        until_it_waits();
        drop(pass);
    });
    assert_eq!(entered.load(Ordering::SeqCst), 6);
}

#[test]
fn removing_sibling_files_keeps_exclusion() {
    let (directory, path) = temp_path();
    let (one, two) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    let pass = one.enter_blocking(&name("a"), &token(5)).unwrap();
    for entry in fs::read_dir(directory.path()).unwrap() {
        let entry = entry.unwrap().path();
        if entry != path {
            fs::remove_file(entry).unwrap();
        }
    }
    still_waits(&path, &two, pass, || ());
}

#[test]
fn rewrite_during_a_pass_admits_no_other_holder() {
    // In memory, since it takes a thousand records.
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let path = directory.path().join("fence");
    let (one, two) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    let pass = one.enter_blocking(&name("a"), &token(5)).unwrap();
    let before = fs::metadata(&path).unwrap().ino();
    still_waits(&path, &two, pass, || {
        for number in 1.. {
            one.raise(&name("b"), &token(number)).unwrap();
            if fs::metadata(&path).unwrap().ino() != before {
                break;
            }
        }
    });
}

#[test]
fn waiter_stays_excluded_during_a_rewrite() {
    let directory = tempfile::tempdir_in("/dev/shm").unwrap();
    let path = directory.path().join("fence");
    let fences = [Fence::open(&path).unwrap(), Fence::open(&path).unwrap()];
    // Nearly enough outdated records for a rewrite.
    for number in 1..=980 {
        fences[0].raise(&name("b"), &token(number)).unwrap();
    }
    let before = fs::metadata(&path).unwrap().ino();
    writes_never_go_down(&fences);
    assert_ne!(fs::metadata(&path).unwrap().ino(), before, "the file was not rewritten");
}

#[test]
fn readopted_realm_keeps_its_tokens() {
    on_both(|fence| {
        fence.raise(&name("a"), &token(7)).unwrap();
        fence.adopt(foreign(0).realm()).unwrap();
        fence.raise(&name("a"), &foreign(2)).unwrap();
        fence.adopt(token(0).realm()).unwrap();
        assert_eq!(kind(fence.enter_blocking(&name("a"), &token(3))), ErrorKind::Fenced);
        assert_eq!(fence.list().unwrap(), [(name("a"), token(7))]);
        // The other realm's holder has replaced this one.
        assert_eq!(kind(fence.enter_blocking(&name("a"), &token(7))), ErrorKind::Fenced);
        drop(fence.enter_blocking(&name("a"), &token(8)).unwrap());
    });
}

#[test]
fn rewrite_keeps_the_tokens_of_all_realms() {
    let (_directory, path) = temp_path();
    let (fence, other) = (Fence::open(&path).unwrap(), Fence::open(&path).unwrap());
    fence.raise(&name("a"), &token(7)).unwrap();
    fence.adopt(foreign(0).realm()).unwrap();
    // After a torn write it is rewritten.
    File::options().append(true).open(&path).unwrap().write_all(b"0badc0de").unwrap();
    let before = fs::metadata(&path).unwrap().ino();
    fence.adopt(&Realm::new("test:three")).unwrap();
    assert_ne!(fs::metadata(&path).unwrap().ino(), before);
    for fence in [fence, other, Fence::open(&path).unwrap()] {
        assert_eq!(fence.realm().unwrap(), Some(Realm::new("test:three")));
        assert_eq!(kind(fence.enter_blocking(&name("a"), &token(8))), ErrorKind::Fenced);
    }
    let fence = Fence::open(&path).unwrap();
    fence.adopt(token(0).realm()).unwrap();
    assert_eq!(fence.highest(&name("a")).unwrap(), Some(token(7)));
}

#[test]
fn a_file_of_the_first_version_is_read() {
    let (_directory, path) = temp_path();
    // The file that version 1 writes after: token 7 of `a` in one realm, the adoption of another
    // realm, tokens 2 and 3 of `a` there.
    fs::write(&path, FIRST_VERSION).unwrap();
    let fence = Fence::open(&path).unwrap();
    assert_eq!(fence.list().unwrap(), [(name("a"), foreign(3))]);
    drop(fence.enter_blocking(&name("a"), &foreign(4)).unwrap());
    fence.adopt(token(0).realm()).unwrap();
    assert_eq!(fence.highest(&name("a")).unwrap(), Some(token(7)));
}

const FIRST_VERSION: &str = "leasehold fence 1\n608819f9 {\"realm\":\"test:one\",\"seen\":[\"a\",7]}\n\
    f5d3c8d0 {\"realm\":\"test:two\"}\n\
    6b738817 {\"realm\":\"test:two\",\"seen\":[\"a\",2]}\n\
    6ab1e220 {\"realm\":\"test:two\",\"seen\":[\"a\",3]}\n";

#[test]
fn a_huge_damaged_file_is_refused_without_being_read() {
    let (_directory, path) = temp_path();
    Fence::open(&path).unwrap().raise(&name("a"), &token(5)).unwrap();
    // The file is sparse, and larger than the memory of a test machine.
    File::options().write(true).open(&path).unwrap().set_len(1 << 40).unwrap();
    let refusal = Fence::open(&path).unwrap_err().to_string();
    assert!(refusal.contains("is damaged"), "{refusal}");
}

#[test]
#[cfg(feature = "test-util")]
fn an_edited_file_is_refused_or_loses_at_most_its_last_record() {
    use crate::client::fence::format::{HEADER, line};
    use crate::client::fence::highest::HighestTokens;

    let (_directory, path) = temp_path();
    for seed in 0..500 {
        let mut random = crate::client::testing::Random::new(seed);
        let (mut tokens, mut bytes, mut lists) = (HighestTokens::default(), HEADER.as_bytes().to_vec(), Vec::new());
        for number in 1..=2 + random.below(4) {
            let name = name(random.one_of(&["a", "b \"c\"", "鍵", "\\n"]));
            let record = tokens.admit(&name, &token(number)).unwrap().unwrap();
            bytes.extend(line(&record).bytes());
            tokens.apply(record);
            lists.push(tokens.list());
        }
        let read = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            Fence::open(&path).and_then(|fence| fence.list())
        };
        assert_eq!(read(&bytes).unwrap(), tokens.list(), "seed {seed}");
        let (at, any) = (random.below(bytes.len() as u64) as usize, random.next_u64() as u8);
        bytes[at] = random.one_of(&[0, b'\n', b' ', b'1', 0xff, any]);
        match read(&bytes) {
            Ok(list) => assert!(lists[lists.len() - 2..].contains(&list), "seed {seed}"),
            Err(error) => assert_eq!(error.kind(), ErrorKind::InvalidConfig, "seed {seed}: {error}"),
        }
    }
}
