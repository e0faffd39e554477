//! The request header that carries the proof of a lease.

use ::http::{HeaderMap, HeaderName, HeaderValue};
use lock_core::{Result, Sequencer};

/// The request header `leasehold-sequencer`: the [`Sequencer`] of the lease as text, which names the
/// lock, the token and the holder.
pub const SEQUENCER: HeaderName = HeaderName::from_static("leasehold-sequencer");

/// Puts the proof of a lease into the headers of a request, in place of one that is there.
pub fn set_sequencer(headers: &mut HeaderMap, sequencer: &Sequencer) {
    let value = HeaderValue::try_from(sequencer.to_string()).expect("BUG: a sequencer is one word of ASCII");
    headers.insert(SEQUENCER, value);
}

/// The proof in the headers of a request, if it has one.
pub(super) fn sequencer(headers: &HeaderMap) -> Result<Option<Sequencer>> {
    let mut values = headers.get_all(SEQUENCER).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(lock_core::Error::invalid_config("the header appears more than once"));
    }
    // What is no text is no sequencer either, and is refused as one.
    String::from_utf8_lossy(value.as_bytes()).parse().map(Some)
}
