//! Small files that people edit: configuration, passwords and certificates.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use crate::support::input::likely_mistake::warn_of_mistake;
use crate::types::{Error, Result};

const MAX_SECRET_BYTES: u64 = 64 * 1024;

/// Reads a file of at most `limit` bytes.
pub(crate) fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(invalid_data(format!("it exceeds the limit of {} KiB; check the path", limit / 1024)));
    }
    Ok(bytes)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark as Windows tools write it. The mark is dropped.
pub(crate) fn decode(bytes: &[u8]) -> Option<String> {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without a mark is often valid UTF-8, in which a parser would silently find no settings.
    if is_malformed || text.trim_end_matches('\0').contains('\0') {
        return None;
    }
    Some(text.into_owned())
}

/// Reads a text file of at most `limit` bytes, in UTF-8 or in UTF-16 with a byte order mark.
///
/// # Errors
///
/// If the file cannot be read; [`InvalidData`](io::ErrorKind::InvalidData) if it is too large or has another encoding.
pub fn read_text(path: &Path, limit: u64) -> io::Result<String> {
    let text = decode(&read(path, limit)?);
    text.ok_or_else(|| {
        invalid_data("it is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8".to_owned())
    })
}

fn invalid_data(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Reads a password or token from a file of at most 64 KiB, without its final line end and any blank lines
/// after it. Logs a warning if it is empty or has other surrounding whitespace.
///
/// # Errors
///
/// [`InvalidConfig`](crate::ErrorKind::InvalidConfig), with a message that does not quote the path, which may be
/// the password itself.
pub fn read_secret(file: &Path) -> Result<String> {
    let secret = read_secret_silently(file).map_err(|error| {
        Error::invalid_config(format!(
            "cannot read the `password-file`: {error}; give the path of a file with the password"
        ))
    })?;
    let oddity = match secret.as_str() {
        "" => "is empty",
        _ if secret.contains(['\n', '\r']) => "has more than one line, and all of them are used as the password",
        _ if secret.trim() != secret => "starts or ends with whitespace, which is used as part of the password",
        _ => return Ok(secret),
    };
    warn_of_mistake(format_args!("the password file {} {oddity}", file.display()));
    Ok(secret)
}

/// Like [`read_secret`], without the warnings.
pub(crate) fn read_secret_silently(file: &Path) -> io::Result<String> {
    let text = read_text(file, MAX_SECRET_BYTES)?;
    // Spaces on the last line of text stay, because a password can end with one.
    let text_end = text.trim_end().len();
    let line_end = text[text_end..].find(['\r', '\n']).map_or(text.len(), |offset| text_end + offset);
    Ok(text[..line_end].to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_excludes_the_final_line_ending_and_blank_lines() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, secret) in
            [("a b", "a b"), ("a \n", "a "), ("a\r\n", "a"), ("a\n \r\n\n", "a"), ("a\nb\n", "a\nb"), ("", "")]
        {
            std::fs::write(file.path(), text).expect("a file");
            assert_eq!(read_secret(file.path()).expect("it is there"), secret);
        }
        let missing = read_secret(Path::new("/missing/secret")).expect_err("it is not there");
        let missing = missing.to_string();
        assert!(missing.contains("`password-file`") && !missing.contains("/missing"), "{missing}");
    }

    #[test]
    fn a_byte_order_mark_is_not_part_of_the_text() {
        for bytes in [&b"\xef\xbb\xbfab"[..], b"\xff\xfea\0b\0", b"\xfe\xff\0a\0b", b"ab"] {
            assert_eq!(decode(bytes).as_deref(), Some("ab"));
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_remedy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (encoding, bytes) in [
            ("Latin-1", &b"caf\xe9"[..]),
            ("truncated UTF-16", b"\xff\xfea"),
            ("UTF-16 without a mark", b"a\0b\0"),
            ("UTF-16 appended to UTF-8", b"a\nb\0\n\0"),
            ("UTF-32", b"\xff\xfe\0\0a\0\0\0"),
        ] {
            std::fs::write(file.path(), bytes).unwrap();
            let error = read_text(file.path(), 1024).expect_err(encoding);
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{encoding}");
            assert!(error.to_string().ends_with("save it as UTF-8"), "{encoding}: {error}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn an_endless_file_is_refused_with_the_limit() {
        let error = read_secret(Path::new("/dev/zero")).unwrap_err().to_string();
        assert!(error.contains("64 KiB"), "{error}");
    }
}
