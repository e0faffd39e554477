//! [`Profile`]: one profile of `~/.aws/config` and `~/.aws/credentials`.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use lock_core::kit::read_text;
use lock_core::{Error, Result};

use crate::client::settings::variable;

/// The last is the former name of the session token.
const KEY_SETTINGS: [&str; 4] =
    ["aws_access_key_id", "aws_secret_access_key", "aws_session_token", "aws_security_token"];

/// A generated file can have a profile for each role in thousands of accounts.
const MAX_FILE_BYTES: u64 = 16 * 1024 * 1024;

type Settings = BTreeMap<String, String>;

#[derive(Default)]
pub(super) struct Profile {
    pub(super) name: String,
    /// The paths of both files, for messages.
    pub(super) files: String,
    /// `None` if neither file has the profile.
    settings: Option<Settings>,
}

impl Profile {
    /// The profile that the variables name, unless it is the default one.
    pub(super) fn selected() -> Option<String> {
        variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE")).filter(|name| name != "default")
    }

    pub(super) fn load() -> Result<Profile> {
        let name = Profile::selected().unwrap_or_else(|| "default".to_owned());
        let paths = [path("AWS_CONFIG_FILE", "config"), path("AWS_SHARED_CREDENTIALS_FILE", "credentials")];
        let files: Vec<_> = paths.iter().flatten().map(|path| path.display().to_string()).collect();
        let [config, credentials] = paths.map(|path| match path.filter(|path| path.exists()) {
            Some(path) => read(&path),
            None => Ok(String::new()),
        });
        Ok(Profile { settings: merge(&name, &config?, &credentials?), name, files: files.join(" or ") })
    }

    pub(super) fn exists(&self) -> bool {
        self.settings.is_some()
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.settings.as_ref()?.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// The key's ID, secret and session token.
    pub(super) fn key(&self) -> [Option<&str>; 3] {
        let [id, secret, session_token, security_token] = KEY_SETTINGS.map(|setting| self.get(setting));
        [id, secret, session_token.or(security_token)]
    }

    pub(super) fn endpoint(&self) -> Result<Option<String>> {
        if self.get("services").is_some() {
            return Err(self.refusal("has a services section, which is not read; add endpoint= to the URL"));
        }
        Ok(self.get("endpoint_url").map(str::to_owned))
    }

    pub(super) fn refusal(&self, why: &str) -> Error {
        Error::invalid_config(format!("the AWS profile {:?} {why}", self.name))
    }
}

fn read(path: &Path) -> Result<String> {
    read_text(path, MAX_FILE_BYTES).map_err(|error| {
        let remedy = if error.kind() == io::ErrorKind::InvalidData { "" } else { "; check its permissions" };
        Error::invalid_config(format!("cannot read {}: {error}{remedy}", path.display())).with_source(error)
    })
}

/// True if [`Profile::load`] could open a file, but refused its encoding or size.
pub(super) fn has_invalid_contents(error: &Error) -> bool {
    let cause = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::InvalidData)
}

fn path(name: &str, default: &str) -> Option<PathBuf> {
    let path = env::var_os(name).filter(|path| !path.is_empty());
    let path = path.map_or_else(|| ["~", ".aws", default].iter().collect(), PathBuf::from);
    match path.strip_prefix("~") {
        Ok(rest) => Some(env::home_dir()?.join(rest)),
        Err(_) => Some(path),
    }
}

fn merge(name: &str, config: &str, credentials: &str) -> Option<Settings> {
    let config = section(config, |header| match header.split_once(char::is_whitespace) {
        Some(("profile", rest)) => rest.trim().trim_matches(['"', '\'']) == name,
        _ => header == "default" && name == "default",
    });
    let credentials = section(credentials, |header| header == name);
    if config.is_none() && credentials.is_none() {
        return None;
    }
    let mut merged = config.unwrap_or_default();
    let credentials = credentials.unwrap_or_default();
    // As in the AWS CLI, the key in `config` ranks below a key in `credentials` and below a process. The parts of a key
    // must come from one file.
    let process = credentials.get("credential_process").or(merged.get("credential_process"));
    if credentials.contains_key(KEY_SETTINGS[0]) || process.is_some_and(|line| !line.is_empty()) {
        merged.retain(|key, _| !KEY_SETTINGS.contains(&key.as_str()));
    }
    merged.extend(credentials);
    Some(merged)
}

/// The settings of the matching sections. `configparser` would keep a comment after a value, or else also cut a
/// `credential_process` at its `#`. `rust-ini` would mix nested settings, as under `s3 =`, with the profile's own.
fn section(text: &str, matches: impl Fn(&str) -> bool) -> Option<Settings> {
    let mut found = None::<Settings>;
    let mut is_inside = false;
    let mut indent = usize::MAX;
    for line in text.split(['\r', '\n']) {
        let content = line.trim();
        let depth = line.len() - line.trim_start().len();
        if let Some((header, _)) = content.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = matches(header.trim());
            indent = usize::MAX;
            if is_inside {
                found.get_or_insert_default();
            }
        } else if is_inside
            && depth <= indent
            && !content.starts_with(['#', ';'])
            && let Some((key, value)) = content.split_once(['=', ':'])
        {
            indent = depth;
            let key = key.trim().to_ascii_lowercase();
            let comment = [" #", " ;", "\t#", "\t;"].iter().filter_map(|start| value.find(start)).min();
            let end = match comment {
                Some(start) if key != "credential_process" => start,
                _ => value.len(),
            };
            found.get_or_insert_default().insert(key, value[..end].trim().to_owned());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(name: &str, config: &str, credentials: &str) -> Option<Vec<String>> {
        Some(merge(name, config, credentials)?.iter().map(|(key, value)| format!("{key}={value}")).collect())
    }

    #[test]
    fn comments_and_nested_settings_are_skipped() {
        let config = "[default] # mine\r\n  Region = eu-west-1 ; near\r\n  # a = b\r\n  s3 =\r\n    region = x\r\n\
                      [profile \"a b\"]\ncredential_process = get --tag ' #1' k=v\n[ci]\nregion = y\n[profile empty]";
        assert_eq!(settings("default", config, "").unwrap(), ["region=eu-west-1", "s3="]);
        assert_eq!(settings("a b", config, "").unwrap(), ["credential_process=get --tag ' #1' k=v"]);
        assert_eq!(settings("empty", config, ""), Some(Vec::new()));
        assert_eq!(settings("ci", config, ""), None);
    }

    #[test]
    fn colons_and_carriage_returns_are_read() {
        let config = "[default]\rregion: eu-west-1\rendpoint_url = http://a:1\rcredential_process: get k=v";
        let expected = ["credential_process=get k=v", "endpoint_url=http://a:1", "region=eu-west-1"];
        assert_eq!(settings("default", config, "").unwrap(), expected);
    }

    #[test]
    fn process_ranks_between_the_keys_of_the_two_files() {
        let key = "[default]\naws_access_key_id = id\n";
        let process = "[default]\ncredential_process = get\n";
        assert_eq!(settings("default", &format!("{key}{process}"), "").unwrap(), ["credential_process=get"]);
        assert_eq!(settings("default", key, process).unwrap(), ["credential_process=get"]);
        assert_eq!(settings("default", process, key).unwrap(), ["aws_access_key_id=id", "credential_process=get"]);
    }

    #[test]
    fn session_token_has_two_names() {
        for lines in ["aws_security_token = t", "aws_security_token = old\naws_session_token = t"] {
            let profile = Profile { settings: merge("ci", "", &format!("[ci]\n{lines}")), ..Profile::default() };
            assert_eq!(profile.key(), [None, None, Some("t")]);
        }
    }

    #[test]
    fn key_in_the_credentials_file_replaces_the_whole_key() {
        let config = "[profile ci]\nregion = r\naws_access_key_id = old\naws_session_token = old";
        let merged = settings("ci", config, "[ci]\naws_access_key_id=new\n[other]\nregion=x");
        assert_eq!(merged.unwrap(), ["aws_access_key_id=new", "region=r"]);
    }
}
