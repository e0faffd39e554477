use super::*;
use crate::memory::MemoryDriver;
use crate::types::{ClockKind, ErrorKind, Fault};

fn profile(text: &str) -> Profile {
    let config: Config = toml::from_str(&format!("[locks.p]\n{text}")).unwrap();
    config.locks["p"].clone()
}

#[test]
fn a_table_and_a_url_give_the_same_store() {
    for (url, table) in [
        ("memory:", r#"scheme = "memory""#),
        ("sqlite:/a/b%20c?busy=2s", r#"scheme = "sqlite", path = "/a/b c", keys = { busy = "2s" }"#),
        (
            "redis://me:p%40ss@[::1]:7000,b/2?wait=1&tls=true",
            r#"scheme = "redis", hosts = ["[::1]:7000", "b"], path = "/2", user = "me", password = "p@ss",
               keys = { wait = 1, tls = true }"#,
        ),
        ("redis://:pass@h", r#"scheme = "redis", hosts = ["h"], password = "pass""#),
        ("etcd://me@h", r#"scheme = "etcd", hosts = ["h"], user = "me""#),
    ] {
        let table = table.replace('\n', " ");
        let from_url = profile(&format!("url = {url:?}")).store_url().unwrap();
        assert_eq!(profile(&format!("store = {{ {table} }}")).store_url().unwrap(), from_url, "{url}");
    }
}

#[test]
fn every_setting_is_read() {
    let profile = profile(
        r#"
        url = "memory:"
        purpose = "correctness"
        ttl = "30s"
        wait = "0s"
        call-timeout = "500ms"
        margin = "1m 1ms"
        holder-info = "nightly"
        [locks.p.require]
        records-survive = ["crash"]
        tokens-survive = []
        expiry = { ttl = "boot-time" }
        waiting = "notified"
        "#,
    );
    assert_eq!(profile.purpose, Purpose::Correctness);
    assert_eq!((profile.ttl, profile.wait), (Some(Duration::from_secs(30)), Some(Duration::ZERO)));
    assert_eq!(profile.call_timeout, Some(Duration::from_millis(500)));
    assert_eq!(profile.margin, Some(Duration::from_millis(60_001)));
    assert_eq!(profile.holder_info.as_deref(), Some("nightly"));
    let asked = Guarantees::NONE
        .records_survive(Fault::Crash.into())
        .tokens_survive(Faults::NONE)
        .expiry(Expiry::Ttl(ClockKind::BootTime))
        .waiting(WaitStyle::Notified);
    assert_eq!(Guarantees::from(profile.require.unwrap()), asked);
}

#[test]
fn unknown_keys_and_invalid_values_are_refused() {
    for (text, says) in [
        ("[locks.p]\nurl = 'memory:'\nttl_ = '1s'", "unknown field"),
        ("[locks.p]\nurl = 'memory:'\nttl = '1 fortnight'", "a duration such as"),
        ("[locks.p]\nwait = '5M'", "for minutes, write 5m"),
        ("[locks.p]\nrequire.leases.longest-ttl = '5M'", "for minutes, write 5m"),
        ("[locks.p]\nurl = 'memory:'\npurpose = 'fun'", "unknown variant"),
        ("[locks.p]\nurl = 'memory:'\nrequire = { waiting_ = 'queued' }", "unknown field"),
        ("[locks.p]\nstore = { scheme = 'a', port = 1 }", "unknown field"),
        ("[locks.p]\nstore = { scheme = 'a', keys = { k = [] } }", "or a boolean"),
    ] {
        let error = toml::from_str::<Config>(text).unwrap_err().to_string();
        assert!(error.contains(says), "{error}");
    }
}

#[test]
fn other_sections_are_ignored() {
    let config: Config = toml::from_str("port = 80\n[database]\nurl = 'x'\n[locks.a]\nurl = 'memory:'").unwrap();
    assert_eq!(config.locks.len(), 1);
}

#[test]
fn a_password_comes_from_its_file_unless_the_url_has_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "p@ss w/rd\n").unwrap();
    for (store, user, password) in [
        ("url = 'redis://me@h'", "me", "p@ss w/rd"),
        ("url = 'redis://h'", "", "p@ss w/rd"),
        ("store = { scheme = 'redis', hosts = ['h'], user = 'me' }", "me", "p@ss w/rd"),
        ("url = 'redis://me:other@h'", "me", "other"),
    ] {
        let profile = profile(&format!("{store}\npassword-file = {:?}", file.path()));
        let url = profile.store_url().unwrap();
        assert_eq!((url.user(), url.password()), (Some(user), Some(password)), "{store}");
        assert!(!format!("{profile:?}").contains("p@ss"));
    }
}

#[test]
fn url_env_variable_must_be_set() {
    // `PATH` is always set, and is not a URL.
    let found = profile("url-env = 'PATH'").store_url().unwrap_err().to_string();
    assert!(!found.contains("not set"), "{found}");
    let missing = profile("url-env = 'LEASEHOLD_TEST_UNSET'").store_url().unwrap_err().to_string();
    assert!(missing.contains("`url-env`") && !missing.contains("LEASEHOLD_TEST_UNSET"), "{missing}");
}

#[test]
fn unknown_profile_error_lists_the_available_ones() {
    let registry = Registry::new().with(MemoryDriver);
    let config: Config = toml::from_str("[locks.b]\nurl='memory:'\n[locks.a]\nurl='memory:'").unwrap();
    let error = config.connect(&registry, "c").unwrap_err();
    assert_eq!(error.to_string(), "unknown lock profile; available profiles: a, b");
    assert!(Config::default().connect(&registry, "c").unwrap_err().to_string().ends_with("available profiles: none"));
}

#[test]
fn profile_needs_exactly_one_valid_store() {
    let registry = Registry::new();
    for (text, says) in [
        ("ttl = '1s'", "no store"),
        ("url = 'memory:'\nstore = { scheme = 'memory' }", "more than one store"),
        ("url = 'hunter2'", "no scheme"),
        ("store = { scheme = 'redis://me:hunter2@h' }", "a store scheme"),
        ("store = { scheme = 'redis', hosts = ['h:hunter2'] }", "a port must be a number"),
        ("store = { scheme = 'redis', hosts = ['hunter2@h'] }", "contains a login"),
        ("store = { scheme = 'redis', hosts = ['h'], path = 'hunter2' }", "must start with a slash"),
    ] {
        let config: Config = toml::from_str(&format!("[locks.ledger]\n{text}")).unwrap();
        let error = config.connect(&registry, "ledger").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidConfig);
        let error = error.to_string();
        assert!(error.contains(says) && error.contains("\"ledger\"") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn no_debug_text_shows_a_secret() {
    for text in [
        "url = 'redis://me:hunter2@h?sentinel_password=hunter2'",
        "url = 'hunter2'",
        "url-env = 'hunter2'\npassword-file = 'hunter2'",
        "store = { scheme = 'redis', password = 'hunter2', keys = { auth_token = 'hunter2' } }",
        "store = { scheme = 'hunter2:', password = 'hunter2' }",
    ] {
        let profile = profile(text);
        let shown = format!("{profile:?} {:?} {:?}", profile.store, profile.store.as_ref().map(|store| &store.keys));
        assert!(!shown.contains("hunter2"), "{shown}");
    }
}

#[tokio::test]
async fn correctness_profile_refuses_a_weak_store() {
    let registry = Registry::new().with(MemoryDriver);
    let text = r#"
        [locks.cheap]
        url = "memory:"
        [locks.ledger]
        url = "memory:"
        purpose = "correctness"
        [locks.demanding]
        url = "memory:"
        require = { records-survive = ["crash"] }
    "#;
    let config: Config = toml::from_str(text).unwrap();
    config.connect(&registry, "cheap").unwrap().await.unwrap();
    for name in ["ledger", "demanding"] {
        let refused = config.connect(&registry, name).unwrap().await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::TooWeak);
    }
    let refused = config.connect(&registry, "cheap").unwrap().for_correctness().await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TooWeak);
}

#[tokio::test]
async fn the_defaults_of_a_profile_reach_its_locks() {
    let registry = Registry::new().with(MemoryDriver);
    let text = "[locks.p]\nurl = 'memory:'\nttl = '77s'\nwait = '0s'\nholder-info = 'nightly'";
    let locks = toml::from_str::<Config>(text).unwrap().connect(&registry, "p").unwrap().await.unwrap();
    let guard = locks.lock("a").acquire().await.unwrap();
    assert_eq!(guard.ttl(), Duration::from_secs(77));
    let contended = locks.lock("a").acquire().await.unwrap_err();
    assert_eq!(contended.kind(), ErrorKind::Contended);
    assert!(contended.held_by().unwrap().to_string().contains("nightly"));
}

#[test]
fn serialization_hides_secrets_unless_revealed() {
    let text = r#"
        [locks.a]
        url = "redis://app:hunter2@h?sentinel_password=hunter2"
        ttl = "1m 30s"
        purpose = "correctness"
        require = { records-survive = ["crash"], expiry = { ttl = "boot-time" } }
        [locks.b]
        store = { scheme = "consul", hosts = ["h"], password = "hunter2", keys = { token = "hunter2", n = 1 } }
        [locks.c]
        url = "redis://app@h"
        password-file = "/run/secret"
    "#;
    let config: Config = toml::from_str(text).unwrap();
    let (hidden, revealed) = (toml::to_string(&config).unwrap(), toml::to_string(&config.reveal()).unwrap());
    assert_eq!(hidden, revealed.replace("hunter2", "***"));
    for read in [
        toml::from_str::<Config>(&revealed).unwrap(),
        serde_json::from_value(serde_json::json!(config.reveal())).unwrap(),
    ] {
        assert_eq!(format!("{read:?}"), format!("{config:?}"));
        for name in ["a", "b"] {
            assert_eq!(read.locks[name].store_url().unwrap(), config.locks[name].store_url().unwrap());
        }
    }
}

#[test]
fn a_misplaced_secret_is_not_part_of_an_error() {
    for parts in ["password = 31337", "keys = { token = 31337.5 }"] {
        let error = toml::from_str::<Config>(&format!("[locks.p]\nstore = {{ scheme = 'a', {parts} }}")).unwrap_err();
        assert!(error.message().contains("string") && !error.message().contains("31337"), "{error}");
    }
    let profile = profile("url-env = 'redis://:hunter2@h'");
    let shown = format!("{} {profile:?}", profile.store_url().unwrap_err());
    assert!(shown.contains("`url =`") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn override_gets_the_password_only_for_the_same_server() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "secret").unwrap();
    for (store, url, gets_password) in [
        ("url = 'redis://app@a'", "redis://app@a/2?prefix=x", true),
        ("url = 'redis://app@a'", "rediss://app@a", true),
        ("url = 'etcd://app@a,b/x'", "etcd://app@b/y", true),
        ("store = { scheme = 'postgres', hosts = ['a'] }", "postgresql://app@a/db", true),
        ("", "redis://a", true),
        ("", "sqlite:/x/locks.db", false),
        ("url = 'redis://app@a'", "sqlite:/x/locks.db", false),
        ("url = 'redis://app@a'", "memory:", false),
        ("url = 'redis://app@a'", "redis://app@b", false),
        ("url = 'redis://app@a'", "redis://app@a:7000", false),
        ("url = 'redis://app@a'", "postgres://app@a", false),
        ("url = 'rediss://app@a'", "redis://app@a", false),
        ("url = 'etcd://app@a'", "etcd://app@a,b", false),
        ("url = 'postgres://app@a/db'", "postgres:///db", false),
        ("url = 'postgres://app@a/db'", "postgres://app@a/db?host=b", false),
        ("url = 'redis+unix:///a.sock'", "redis+unix:///b.sock", false),
        ("url-env = 'LEASEHOLD_TEST_UNSET'", "redis://a", false),
    ] {
        let profile = profile(&format!("{store}\npassword-file = {:?}", file.path()));
        let swapped = profile.with_store("p", url.to_owned(), false).store_url().unwrap();
        assert_eq!(swapped.password(), gets_password.then_some("secret"), "from {store} to {url}");
    }
    let profile = profile(&format!("url = 'redis://a'\npassword-file = {:?}", file.path()));
    assert_eq!(profile.with_store("p", "redis://b".into(), true).store_url().unwrap().password(), Some("secret"));
}

#[test]
fn unusable_ttl_or_margin_fails_at_connect() {
    for (settings, says) in [
        ("ttl = '1ms'", "out of range"),
        ("ttl = '31days'", "out of range"),
        ("ttl = '2s'\nmargin = '2s'", "leaves no validity"),
        ("margin = '1m'", "leaves no validity"),
    ] {
        let config: Config = toml::from_str(&format!("[locks.p]\nurl = 'memory:'\n{settings}")).unwrap();
        let error = config.connect(&Registry::new().with(MemoryDriver), "p").unwrap_err().to_string();
        assert!(error.contains(says) && error.contains("\"p\""), "{error}");
    }
}

#[test]
fn keys_may_be_written_with_underscores() {
    let text = "url-env = 'A'\npassword-file = 'f'\ncall-timeout = '1s'\nholder-info = 'x'\n\
                require = { records-survive = ['crash'], tokens-survive = [], run-records = true, \
                leases = { longest-ttl = '1m', exact-hold = true } }";
    assert_eq!(format!("{:?}", profile(&text.replace('-', "_"))), format!("{:?}", profile(text)));
}

#[test]
fn config_field_works_flattened_and_says_so_otherwise() {
    #[derive(Deserialize)]
    struct Flattened {
        #[serde(flatten)]
        locks: Config,
    }
    #[derive(Deserialize)]
    struct Nested {
        locks: Config,
    }
    let text = "port = 80\n[locks.p]\nurl = 'memory:'\nttl = '1s'";
    toml::from_str::<Flattened>(text).unwrap().locks.profile("p").unwrap();
    let error = toml::from_str::<Nested>(text).unwrap().locks.profile("p").unwrap_err();
    assert!(error.to_string().contains("#[serde(flatten)]"), "{error}");
}

#[test]
fn profiles_that_differ_only_in_spelling_are_refused() {
    let text = "[locks.nightly-jobs]\nurl = 'memory:a'\n[locks.nightly_jobs]\nurl = 'memory:b'\n[locks.other]";
    let config: Config = toml::from_str(text).unwrap();
    for name in ["nightly-jobs", "nightly_jobs"] {
        let error = config.profile(name).unwrap_err().to_string();
        assert!(error.contains("\"nightly-jobs\"") && error.contains("\"nightly_jobs\""), "{error}");
    }
    config.profile("other").unwrap();
}

#[test]
fn unexpanded_variable_in_a_table_is_refused() {
    for (part, place) in [("path = '/${ENV}'", "`path`"), ("keys = { prefix = '$ENV:' }", "`prefix`")] {
        let error = profile(&format!("store = {{ scheme = 'a', {part} }}")).store_url().unwrap_err().to_string();
        assert!(error.contains(&format!("{place} has an unexpanded variable")), "{error}");
    }
    profile("store = { scheme = 'a', path = '/c#', password = '$A', keys = { token = '$A' } }").store_url().unwrap();
}
