//! [`name_from_path`].

use ::http::request::Parts;
use percent_encoding::percent_decode_str;

/// Returns the request's percent-decoded path without leading slashes, as the lock name for
/// [`FenceLayer::new`](super::FenceLayer::new). The lock `my file` protects `/my%20file`.
///
/// Dot segments and trailing slashes are kept. If your service ignores them, normalize the path first.
pub fn name_from_path(request: &Parts) -> String {
    percent_decode_str(request.uri.path()).decode_utf8_lossy().trim_start_matches('/').to_owned()
}
