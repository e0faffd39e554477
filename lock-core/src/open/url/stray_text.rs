//! Stray text in a URL that parses. In a path or prefix it silently selects another set of locks.

use super::StoreUrl;
use crate::input::redact::is_secret;

/// Describes the first stray text in `text`, which parsed as `url`. In a path or prefix, it would silently select
/// another set of locks. `path` and `query` are still percent-encoded, so encoding a character marks it as intended.
pub(super) fn find(url: &StoreUrl, text: &str, path: &str, query: &str) -> Option<String> {
    let values = query.split('&').filter_map(|pair| pair.split_once('=')).filter(|(key, value)| !is_secret(key, value));
    let parts: Vec<_> = values.map(|(_, value)| value).chain([path]).collect();
    let has_variable = |part: &&str| {
        part.contains("{{") || part.split('$').skip(1).any(|name| name.starts_with(|c| matches!(c, '{' | 'A'..='Z')))
    };
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    // A zone, as in `[fe80::1%eth0]`, is not an escape.
    let has_zone = url.hosts.iter().any(|(host, _)| host.contains(':') && host.contains('%'));
    let mistake = if parts.iter().any(has_variable) {
        "has an unexpanded variable, which is used literally; expand it, or write $ as %24 and { as %7B"
    } else if parts.iter().any(|part| part.contains('#')) {
        "has a #, which does not start a comment; remove it, or write it as %23"
    } else if !url.hosts.is_empty() && path.contains(',') {
        "has a comma in its path; list all hosts before the path, as in a:2181,b:2181/app, or write it as %2C"
    } else if !has_zone && !text.split('%').skip(1).all(is_escape) {
        "has a % without two hexadecimal digits, which is used literally; write it as %25"
    } else {
        return None;
    };
    Some(format!("the store URL {url} {mistake}"))
}
