//! [`Token`]: the secret in `--token-file`.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold::Error;
use leasehold::store::kit::read_text;

use crate::output;

const MIN_TOKEN_BYTES: usize = 16;
const MAX_TOKEN_FILE_BYTES: u64 = 4096;

pub(super) enum Token {
    /// A regular file, which is read for each request. Unlike a store's password, the last token does not stay in use
    /// without it, because deleting or emptying the file is how an operator revokes access.
    File { path: PathBuf, has_warned: AtomicBool },
    /// The token from a pipe, which can be read only once.
    Fixed(String),
}

impl Token {
    /// Fails unless the file has a valid token now.
    pub(super) fn open(file: &Path) -> Result<Token, Error> {
        // On macOS, opening such a path duplicates the descriptor, so a second read would start at the file's end.
        let shares_offset =
            cfg!(target_os = "macos") && (file.starts_with("/dev/fd") || file.starts_with("/dev/stdin"));
        let can_be_read_again = file.is_file() && !shares_offset;
        let token = read_token(file)?;
        if can_be_read_again {
            Ok(Token::File { path: file.to_owned(), has_warned: AtomicBool::new(false) })
        } else {
            Ok(Token::Fixed(token))
        }
    }

    /// Returns `None` while the file has no valid token, and warns when that begins.
    pub(super) fn current(&self) -> Option<String> {
        let (path, has_warned) = match self {
            Token::File { path, has_warned } => (path, has_warned),
            Token::Fixed(token) => return Some(token.clone()),
        };
        let read = read_token(path);
        let had_warned = has_warned.swap(read.is_err(), Ordering::Relaxed);
        if let Err(error) = &read
            && !had_warned
        {
            output::print_warning(&format!("warning: only probes are answered until there is a token again: {error}"));
        }
        read.ok()
    }
}

fn read_token(file: &Path) -> Result<String, Error> {
    let refused = |why: String| Error::invalid_config(format!("token file {}: {why}", file.display()));
    // The token itself may have been given in place of the path.
    let text = read_text(file, MAX_TOKEN_FILE_BYTES)
        .map_err(|error| Error::invalid_config(format!("cannot read the --token-file: {error}")))?;
    let token = text.trim();
    if token.len() < MIN_TOKEN_BYTES || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(refused(format!(
            "expected at least {MIN_TOKEN_BYTES} ASCII characters without spaces; create it with `openssl rand -hex 32`"
        )));
    }
    Ok(token.to_owned())
}
