//! The sequencer header of a request, and the lock name that its path gives.

use ::http::request::Parts;
use ::http::{HeaderMap, HeaderName, HeaderValue};
use lock_core::{Result, Sequencer};
use percent_encoding::percent_decode_str;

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

/// Returns the request's percent-decoded path without leading slashes, as the lock name for
/// [`FenceLayer::new`](super::FenceLayer::new). The lock `my file` protects `/my%20file`.
///
/// Dot segments and trailing slashes are kept. If your service ignores them, normalize the path first.
///
/// axum's `Router::nest` removes its prefix from the path. To keep it in the name, add the layer to the outer router.
pub fn name_from_path(request: &Parts) -> String {
    percent_decode_str(request.uri.path()).decode_utf8_lossy().trim_start_matches('/').to_owned()
}
