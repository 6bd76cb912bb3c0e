//! Cross-origin resource sharing (CORS, fetch.spec.whatwg.org): the paths that pages on other sites may call from a
//! browser. Browsers send preflight requests without credentials, so this layer runs before the auth middleware, and
//! also adds its headers to rejections.

use crate::access::{AccessRequirement, Permission, is_below};
use axum::http::header::ORIGIN;
use axum::http::{HeaderMap, HeaderValue, Method};
use std::fmt;
use std::str::FromStr;
use tower_http::cors::{AllowHeaders, AllowOrigin, Any, CorsLayer};

/// The CORS rules of a process. Routes without rules allow no cross-origin requests.
#[derive(Clone, Default)]
pub struct CorsPolicy {
    /// For all routes that receive spans.
    senders: Option<CorsRules>,
    /// By path prefix.
    readers: Vec<(&'static str, CorsRules)>,
}

#[derive(Clone)]
pub(super) struct CorsRules {
    origins: Vec<OriginPattern>,
    pub(super) layer: CorsLayer,
}

impl CorsRules {
    /// True if the request comes from a page that these rules allow.
    pub(super) fn allows_origin(&self, headers: &HeaderMap) -> bool {
        let origin = headers.get(ORIGIN);
        origin.is_some_and(|origin| self.origins.iter().any(|pattern| pattern.matches(origin)))
    }
}

/// A pattern for origins: `https://shop.example`, `https://*.shop.example` where the asterisk matches anything, or `*`
/// for all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginPattern(String);

/// The string is not a valid origin pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected an origin such as https://shop.example, or *, got {0:?}")]
pub struct OriginPatternError(String);

impl FromStr for OriginPattern {
    type Err = OriginPatternError;

    fn from_str(text: &str) -> Result<Self, OriginPatternError> {
        let mut site = text.trim().trim_end_matches('/').to_ascii_lowercase();
        // Browsers omit the default port.
        for (scheme, port) in [("https://", ":443"), ("http://", ":80")] {
            if site.starts_with(scheme) && site.ends_with(port) {
                site.truncate(site.len() - port.len());
            }
        }
        let host = site.split_once("://").map(|(_, host)| host);
        let is_host = |host: &str| !host.is_empty() && !host.contains(['/', ' ', '?', '#']);
        if site == "*" || host.is_some_and(is_host) {
            Ok(Self(site))
        } else {
            Err(OriginPatternError(text.chars().take(200).collect()))
        }
    }
}

impl fmt::Display for OriginPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl OriginPattern {
    /// True if the pattern matches an `Origin` header.
    fn matches(&self, origin: &HeaderValue) -> bool {
        let Ok(origin) = origin.to_str() else { return false };
        match self.0.split_once('*') {
            None => self.0.eq_ignore_ascii_case(origin),
            Some((start, end)) => {
                let rest = origin.to_ascii_lowercase();
                rest.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
            }
        }
    }
}

impl CorsPolicy {
    /// Allows pages from any origin to query these paths. They must supply their own credentials: the browser's stored
    /// credentials are not allowed, because any page could then read as that user.
    pub fn allow_any_reader(paths: &[&'static str]) -> Self {
        Self::for_readers(paths, &[OriginPattern("*".to_owned())], Any.into())
    }

    /// Like `allow_any_reader`, but only for pages from these origins.
    pub fn allow_readers(paths: &[&'static str], origins: &[OriginPattern]) -> Self {
        if origins.is_empty() {
            Self::default()
        } else {
            Self::for_readers(paths, origins, allow_origins(origins))
        }
    }

    fn for_readers(paths: &[&'static str], origins: &[OriginPattern], allow_origin: AllowOrigin) -> Self {
        let layer = CorsLayer::new()
            .allow_origin(allow_origin)
            .allow_methods([Method::GET, Method::POST])
            // Not `*`, which does not cover `authorization`.
            .allow_headers(AllowHeaders::mirror_request())
            .expose_headers(Any);
        let origins = origins.to_vec();
        let rules = CorsRules { origins, layer };
        Self {
            senders: None,
            readers: paths.iter().map(|path| (*path, rules.clone())).collect(),
        }
    }

    /// Allows pages from these origins to send spans, including the browser's stored credentials. Some browsers attach
    /// those to everything that a page sends while it is closing.
    pub fn allow_senders(origins: &[OriginPattern]) -> Self {
        if origins.is_empty() {
            return Self::default();
        }
        let layer = CorsLayer::new()
            .allow_origin(allow_origins(origins))
            .allow_methods([Method::POST])
            .allow_headers(AllowHeaders::mirror_request())
            .allow_credentials(true);
        let origins = origins.to_vec();
        Self {
            senders: Some(CorsRules { origins, layer }),
            readers: Vec::new(),
        }
    }

    /// Adds the rules of `others`.
    pub fn and(mut self, others: Self) -> Self {
        self.senders = self.senders.or(others.senders);
        self.readers.extend(others.readers);
        self
    }

    /// Returns the rules for a path, which requires `requirement` if the listener has access control.
    pub(super) fn for_route(&self, path: &str, requirement: Option<AccessRequirement>) -> Option<&CorsRules> {
        if requirement == Some(AccessRequirement::Permission(Permission::Insert)) {
            return self.senders.as_ref();
        }
        let entry = self.readers.iter().find(|(entry, _)| is_below(path, entry));
        entry.map(|(_, rules)| rules)
    }
}

fn allow_origins(patterns: &[OriginPattern]) -> AllowOrigin {
    let patterns = patterns.to_vec();
    AllowOrigin::predicate(move |origin, _| patterns.iter().any(|pattern| pattern.matches(origin)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origin_patterns_parse_and_match() {
        for (site, origin, expected) in [
            ("https://shop.example", "https://shop.example", true),
            ("https://Shop.example/", "https://shop.example", true),
            ("https://shop.example", "http://shop.example", false),
            ("https://shop.example", "https://shop.example:8443", false),
            ("https://shop.example", "https://shop.example.evil", false),
            ("https://shop.example:443", "https://shop.example", true),
            ("http://shop.example:443", "http://shop.example:443", true),
            ("https://*.shop.example", "https://www.shop.example", true),
            ("https://*.shop.example", "https://shop.example", false),
            ("http://localhost:*", "http://localhost:3000", true),
            ("*", "null", true),
        ] {
            let origin = HeaderValue::from_static(origin);
            assert_eq!(
                site.parse::<OriginPattern>().unwrap().matches(&origin),
                expected,
                "{site} {origin:?}"
            );
        }
        for bad in [
            "",
            "shop.example",
            "https://",
            "https://shop.example/app",
            "https://a b",
        ] {
            assert!(bad.parse::<OriginPattern>().is_err(), "{bad:?}");
        }
    }
}
