//! No error of a configuration shows a password, wherever its URL stands.

use lock_core::{Config, Profile, Registry};
use serde::Deserialize;
use serde::de::value::{Error, MapDeserializer};
use serde::de::{Deserializer, Error as _, IntoDeserializer, Visitor};

#[derive(Debug, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    _locks: Config,
}

/// Lines that are refused, with `URL` as a value or a key.
const POSITIONS: &[&str] = &[
    "locks = URL",
    "locks.url = URL",
    "locks.URL = URL",
    "locks.p.URL = 1",
    "locks.p.store = URL",
    "locks.p.store.URL = 1",
    "locks.p.store.hosts = URL",
    "locks.p.store.keys = URL",
    "locks.p.members = [{ store = URL }]",
    "locks.p.members = [{ URL = 1 }]",
    "locks.p.move-from.store = URL",
    "locks.p.purpose = URL",
    "locks.p.purpose.URL = 1",
    "locks.p.ttl = URL",
    "locks.p.require = URL",
    "locks.p.require.URL = 1",
    "locks.p.require.records-survive = URL",
    "locks.p.require.tokens-survive = [URL]",
    "locks.p.require.offers = [URL]",
    "locks.p.require.expiry = URL",
    "locks.p.require.expiry.ttl = URL",
    "locks.p.require.waiting = URL",
    "locks.p.require.run-records = URL",
    "locks.p.require.leases = URL",
    "locks.p.require.leases.URL = 1",
    "locks.p.require.leases.longest-ttl = URL",
    "locks.p.require.leases.exact-hold = URL",
];

const SIMPLE_URLS: [&str; 3] = ["redis://:S3cS3c@h", "redis://S3cS3c@h", "consul://h?token=S3cS3c"];

fn secret_urls() -> Vec<String> {
    let mut urls = Vec::new();
    for form in
        ["redis://:{}@h", "redis://{}@h", "nats://{}@a,nats://{}@b", "postgres://app:{}@h:1/db", "consul://h?token={}"]
    {
        for middle in ["", " ", "@", "/", "?", "?X=", "\"", "`", "\\", "\n", "é"] {
            urls.push(form.replace("{}", &format!("S3c{middle}S3c")));
        }
    }
    urls
}

/// The error of each way to load this line.
fn errors(position: &str, url: &str) -> [String; 5] {
    let text = position.replace("URL", &format!("{url:?}"));
    let table: toml::Table = text.parse().unwrap();
    let json = serde_json::to_string(&table).unwrap();
    [
        toml::from_str::<Config>(&text).unwrap_err().message().to_owned(),
        toml::from_str::<Flattened>(&text).unwrap_err().message().to_owned(),
        // This one adds the path of keys.
        table.try_into::<Config>().unwrap_err().to_string(),
        serde_json::from_str::<Config>(&json).unwrap_err().to_string(),
        serde_json::from_str::<Flattened>(&json).unwrap_err().to_string(),
    ]
}

#[test]
fn misplaced_url_is_not_quoted_and_gets_advice() {
    for url in secret_urls() {
        for position in POSITIONS {
            // Only the rule for URLs applies to the path of keys that a format adds.
            if position.contains(".URL = URL") && !SIMPLE_URLS.contains(&url.as_str()) {
                continue;
            }
            for error in errors(position, &url) {
                assert!(!error.contains("S3c"), "{position} with {url}: {error}");
                // A duration has its own advice.
                let advice_count = usize::from(!position.ends_with("ttl = URL") || position.contains("expiry"));
                assert_eq!(error.matches("`locks.NAME.url`").count(), advice_count, "{position} with {url}: {error}");
            }
        }
    }
}

#[test]
fn url_in_the_path_of_another_error_is_redacted() {
    for url in SIMPLE_URLS {
        for position in ["locks.URL.ttl = 1", "locks.p.store.keys.URL = []"] {
            for error in errors(position, url) {
                assert!(!error.contains("S3c"), "{position} with {url}: {error}");
            }
        }
    }
}

#[test]
fn url_in_place_of_the_outermost_table_is_redacted() {
    let json = r#""redis://:S3c@h""#;
    for error in [serde_json::from_str::<Config>(json).unwrap_err(), serde_json::from_str::<Profile>(json).unwrap_err()]
    {
        assert!(error.to_string().contains("expected a table") && !error.to_string().contains("S3c"), "{error}");
    }
}

#[test]
fn no_refused_value_is_quoted() {
    for value in ["S3c", "app:S3c@localhost", "app:S3c@tcp(h)/db", "host=h password='S3c'", "a, expected S3c"] {
        for position in POSITIONS.iter().filter(|position| !position.contains(".URL = URL")) {
            for error in errors(position, value) {
                assert!(error.contains("expected") && !error.contains("S3c"), "{position} with {value}: {error}");
            }
        }
    }
}

#[test]
fn error_keeps_its_position() {
    for (line, value) in [
        ("purpose = 'redis://:S3c@h'", "'redis://:S3c@h'"),
        ("store = 'redis://:S3c@h'", "'redis://:S3c@h'"),
        ("password-file = 31337", "31337"),
        ("uri = 'redis://:S3c@h'", "uri"),
    ] {
        let text = format!("[locks.p]\nttl = '1s'\n{line}");
        let error = toml::from_str::<Config>(&text).unwrap_err();
        assert_eq!(error.span().map(|span| &text[span]), Some(value), "{error}");
    }
}

/// An environment variable, which becomes a boolean only on request, as in `config` and `figment`.
struct Variable<'a> {
    path: &'a [&'a str],
    value: &'a str,
}

impl<'de> Deserializer<'de> for Variable<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Some((key, path)) = self.path.split_first() else { return visitor.visit_str(self.value) };
        visitor.visit_map(MapDeserializer::new(std::iter::once((*key, Variable { path, value: self.value }))))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let flag = self.value.parse().map_err(|_| Error::custom(format!("{} is not a boolean", self.value)))?;
        visitor.visit_bool(flag)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }
}

impl IntoDeserializer<'_> for Variable<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

#[test]
fn format_may_convert_strings_and_word_its_own_errors() {
    let load = |value| Config::deserialize(Variable { path: &["locks", "p", "require", "run_records"], value });
    assert!(load("true").unwrap().locks["p"].require.unwrap().run_records);
    let error = load("redis://:S3c S3c@h").unwrap_err().to_string();
    assert!(error.ends_with("redis://:***@h is not a boolean"), "{error}");
}

#[test]
fn misplaced_url_that_loads_is_redacted_when_connecting() {
    let text = "[locks.'redis://:S3c@h']\n[locks.p]\nurl = 'memory:'\npassword-file = 'redis://:S3c@h'";
    let config: Config = toml::from_str(text).unwrap();
    for name in ["p", "unknown", "redis://:S3c@h", "redis://:S3c@other"] {
        let error = config.connect(&Registry::new(), name).unwrap_err().to_string();
        assert!(!error.contains("S3c"), "{error}");
    }
}

#[test]
fn serialization_hides_a_secret_with_unencoded_punctuation() {
    for secret in ["S3c/S3c", "S3c?S3c", "/S3c/S3c==", "S3c?key=S3c", "S3c/ S3c", "S3c@S3c?key=S3c"] {
        for password_file in [None, Some("/run/secret".into())] {
            let mut profile = Profile::at(format!("redis://{secret}@h/0"));
            profile.password_file = password_file;
            let written = serde_json::to_string(&profile).unwrap();
            assert!(written.contains("***") && !written.contains("S3c"), "{secret}: {written}");
        }
    }
}

#[test]
fn serialization_hides_a_password_that_starts_like_a_port() {
    let mut profile = Profile::at("redis://me@corp:1,S3c@h");
    profile.password_file = Some("/run/secret".into());
    let written = serde_json::to_string(&profile).unwrap();
    assert!(!written.contains("S3c"), "{written}");
}

#[test]
fn serialization_hides_a_url_in_place_of_a_name_or_path() {
    for position in
        ["locks.URL.ttl = '1s'", "locks.p.password-file = URL", "locks.p.store = { scheme = 'redis', path = URL }"]
    {
        let written = |value: &str| {
            let config: Config = toml::from_str(&position.replace("URL", &format!("{value:?}"))).unwrap();
            serde_json::to_string(&config).unwrap()
        };
        assert!(written("redis://:S3c@h").contains("redis://:***@h"), "{position}");
        assert!(written("/run/token=a/b").contains("/run/token=a/b"), "{position}");
    }
}
