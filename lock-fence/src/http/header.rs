//! The request header that carries a sequencer.

use ::http::{HeaderMap, HeaderName, HeaderValue};
use lock_core::{Result, Sequencer};

/// The `leasehold-sequencer` request header. Its value is a [`Sequencer`], which identifies the lock, token
/// and holder.
pub const SEQUENCER: HeaderName = HeaderName::from_static("leasehold-sequencer");

/// Sets the sequencer header of a request, replacing any existing value.
pub fn set_sequencer(headers: &mut HeaderMap, sequencer: &Sequencer) {
    let value = HeaderValue::try_from(sequencer.to_string()).expect("BUG: a sequencer is one word of ASCII");
    headers.insert(SEQUENCER, value);
}

/// Parses the request's sequencer header, if present.
pub(super) fn sequencer(headers: &HeaderMap) -> Result<Option<Sequencer>> {
    let mut values = headers.get_all(SEQUENCER).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(lock_core::Error::invalid_config("the header appears more than once"));
    }
    // Invalid UTF-8 fails to parse like any other malformed sequencer.
    String::from_utf8_lossy(value.as_bytes()).parse().map(Some)
}
