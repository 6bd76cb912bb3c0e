//! Normalizes request paths: collapses repeated slashes and strips the configured prefix.

use crate::access::is_below;
use crate::original_uri::original_uri;
use axum::extract::Request;
use axum::http::header::LOCATION;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use std::fmt;
use std::str::FromStr;

/// The prefix of all paths. Either empty, or a path with a leading slash and no trailing slash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathPrefix(String);

/// Redirects a browser to `target` inside the directory that it requested, possibly without the trailing slash. The
/// location is relative, because the server cannot know which prefix a proxy has stripped.
pub fn redirect_into_directory(request: &Request, target: &str) -> Response {
    let original = original_uri(request).path();
    let folder = match original.rsplit('/').next() {
        None | Some("") => String::new(),
        Some(last) => format!("{last}/"),
    };
    let query = request
        .uri()
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    let location = format!("./{folder}{target}{query}");
    (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, location)]).into_response()
}

/// The string is not a valid path prefix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected a path such as /traces, got {0:?}")]
pub struct PathPrefixError(String);

impl FromStr for PathPrefix {
    type Err = PathPrefixError;

    fn from_str(text: &str) -> Result<Self, PathPrefixError> {
        let path = text.trim().trim_end_matches('/');
        if path.is_empty() {
            return Ok(Self::default());
        }
        let path = format!("/{}", path.trim_start_matches('/'));
        match path.parse::<Uri>() {
            Ok(uri) if uri.path() == path && !path.contains("//") => Ok(Self(path)),
            _ => Err(PathPrefixError(text.chars().take(200).collect())),
        }
    }
}

impl fmt::Display for PathPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The result of normalizing a request URI.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NormalizedUri {
    /// The URI needs no change.
    Unchanged,
    Rewritten(Uri),
    /// The path does not start with the prefix.
    OutsidePrefix,
}

impl PathPrefix {
    pub(super) fn normalize(&self, uri: &Uri) -> NormalizedUri {
        let path = uri.path();
        if self.0.is_empty() && !path.contains("//") {
            return NormalizedUri::Unchanged;
        }
        let collapsed = collapse_slashes(path);
        let Some(inner) = collapsed
            .strip_prefix(&self.0)
            .filter(|_| is_below(&collapsed, &self.0))
        else {
            return NormalizedUri::OutsidePrefix;
        };
        let inner = if inner.is_empty() { "/" } else { inner };
        let target = match uri.query() {
            Some(query) => format!("{inner}?{query}"),
            None => inner.to_owned(),
        };
        // Any suffix of a valid path is valid. If parsing failed anyway, the request would match no route.
        target
            .parse()
            .map_or(NormalizedUri::OutsidePrefix, NormalizedUri::Rewritten)
    }
}

fn collapse_slashes(path: &str) -> String {
    let mut collapsed = String::with_capacity(path.len());
    for c in path.chars() {
        if c != '/' || !collapsed.ends_with('/') {
            collapsed.push(c);
        }
    }
    collapsed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(prefix: &str, uri: &str) -> Option<String> {
        let uri: Uri = uri.parse().unwrap();
        match prefix.parse::<PathPrefix>().unwrap().normalize(&uri) {
            NormalizedUri::Unchanged => Some(uri.to_string()),
            NormalizedUri::Rewritten(uri) => Some(uri.to_string()),
            NormalizedUri::OutsidePrefix => None,
        }
    }

    #[test]
    fn slashes_are_collapsed_and_the_query_is_kept() {
        assert_eq!(route("", "/health").unwrap(), "/health");
        assert_eq!(
            route("", "//select///jaeger/api/traces?a=//b&c").unwrap(),
            "/select/jaeger/api/traces?a=//b&c"
        );
        assert_eq!(route("", "/a%2F%2Fb//c").unwrap(), "/a%2F%2Fb/c");
    }

    #[test]
    fn prefix_is_stripped_at_segment_boundaries_only() {
        assert_eq!(route("/vt", "/vt/health").unwrap(), "/health");
        assert_eq!(route("vt/", "//vt//health?x").unwrap(), "/health?x");
        assert_eq!(route("/vt", "/vt").unwrap(), "/");
        assert_eq!(route("/vt", "/vtx/health"), None);
        assert_eq!(route("/vt", "/health"), None);
    }

    #[test]
    fn prefixes_are_paths() {
        assert_eq!("/a/b/".parse::<PathPrefix>().unwrap().to_string(), "/a/b");
        assert_eq!("/".parse::<PathPrefix>().unwrap(), PathPrefix::default());
        for text in ["/a b", "/a?b", "/a//b"] {
            assert!(text.parse::<PathPrefix>().is_err(), "{text:?}");
        }
    }
}
