//! The stores within a profile: the one that it moves from, and the members of its quorum.

use std::fmt;

use serde::{Deserialize, Deserializer, de};

use super::Profile;
use crate::open::url::StoreUrl;
use crate::types::{Error, Result};

/// The keys that name a store. The others are settings of locks.
const STORE_KEYS: [&str; 5] = ["url", "url-env", "store", "password-file", "members"];

/// A URL, or a table with the keys that name a store.
pub(super) struct Nested(Profile);

impl<'de> Deserialize<'de> for Nested {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Nested, D::Error> {
        struct Visitor;

        impl<'de> de::Visitor<'de> for Visitor {
            type Value = Nested;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a store URL, or a table with `url` and `password-file`")
            }

            fn visit_str<E>(self, url: &str) -> Result<Nested, E> {
                Ok(Nested(Profile::at(url)))
            }

            fn visit_map<M: de::MapAccess<'de>>(self, map: M) -> Result<Nested, M::Error> {
                let profile = Profile::deserialize(de::value::MapAccessDeserializer::new(map))?;
                match first_lock_setting(&profile) {
                    Some(key) => Err(de::Error::custom(format!("`{key}` belongs in the profile itself"))),
                    None => Ok(Nested(profile)),
                }
            }
        }

        deserializer.deserialize_any(Visitor)
    }
}

/// The key of a setting in `profile` that does not name its store.
fn first_lock_setting(profile: &Profile) -> Option<String> {
    // A parsed profile does not remember its keys. Writing it out lists them all, and those that differ from the
    // default were set.
    let written = profile.written();
    let default = Profile::default().written();
    for (key, value) in written.as_object()? {
        let is_set = default[key] != *value;
        if is_set && !STORE_KEYS.contains(&key.as_str()) {
            return Some(key.clone());
        }
    }
    None
}

pub(super) fn old_store<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Box<Profile>>, D::Error> {
    Ok(Option::deserialize(deserializer)?.map(|Nested(profile)| Box::new(profile)))
}

pub(super) fn members<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Profile>, D::Error> {
    struct Visitor;

    impl<'de> de::Visitor<'de> for Visitor {
        type Value = Vec<Profile>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a list of stores")
        }

        // The deserializer's own error would quote the text, which may have a password.
        fn visit_str<E: de::Error>(self, _: &str) -> Result<Vec<Profile>, E> {
            Err(E::custom("`members` must be a list, as in [\"URL\", \"URL\", \"URL\"]"))
        }

        fn visit_seq<S: de::SeqAccess<'de>>(self, mut list: S) -> Result<Vec<Profile>, S::Error> {
            let mut members = Vec::new();
            while let Some(Nested(member)) = list.next_element()? {
                members.push(member);
            }
            Ok(members)
        }
    }

    deserializer.deserialize_any(Visitor)
}

impl Profile {
    /// The URL of the quorum of this profile's members. Its own URL, if it has one, gives the parameters.
    pub(super) fn quorum_url(&self) -> Result<StoreUrl> {
        let url = if self.has_no_store() { StoreUrl::new(StoreUrl::QUORUM) } else { self.configured_url()? };
        if url.scheme() != StoreUrl::QUORUM || !url.hosts().is_empty() || !url.path().is_empty() {
            return Err(Error::invalid_config(
                "both `members` and another store are configured; beside `members`, a URL can only set parameters, \
                 as in quorum:?longest_ttl=5m",
            ));
        }
        let mut members = Vec::new();
        for (number, member) in (1..).zip(&self.members) {
            let password_file = member.password_file.clone().or_else(|| self.password_file.clone());
            let member_url = Profile { password_file, ..member.clone() }.store_url();
            members.push(member_url.map_err(|error| Error::invalid_config(format!("member {number}: {error}")))?);
        }
        Ok(url.with_members(members))
    }
}
