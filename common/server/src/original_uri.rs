//! The URI of a request before its path was normalized for routing.

use axum::extract::Request;
use axum::http::Uri;

/// A request extension that is present if normalization changed the URI.
#[derive(Clone, Debug)]
pub(crate) struct OriginalRequestUri(pub(crate) Uri);

/// Returns the URI as the client sent it.
pub(crate) fn original_uri(request: &Request) -> &Uri {
    let original = request.extensions().get::<OriginalRequestUri>();
    original.map_or(request.uri(), |original| &original.0)
}
