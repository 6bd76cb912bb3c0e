//! Which paths pages of other sites may call from a browser. Browsers ask that first (CORS, fetch.spec.whatwg.org), without
//! credentials: so the answer stands before the gate that asks for them, and also on answers that refuse.

use axum::http::{HeaderValue, Method};
use std::fmt;
use std::str::FromStr;
use tower_http::cors::{AllowHeaders, AllowOrigin, Any, CorsLayer};

/// Paths and what holds for them and all below. What is not listed, no other site's page may call.
#[derive(Clone, Default)]
pub struct CrossOrigin(Vec<(&'static str, CorsLayer)>);

/// Sites as browsers name them: `https://shop.example`, `https://*.shop.example` with whatever stands for the asterisk, or
/// `*` for all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site(String);

/// A text that names no site.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected an origin such as https://shop.example, or *, got {0:?}")]
pub struct SiteError(String);

impl FromStr for Site {
    type Err = SiteError;

    fn from_str(text: &str) -> Result<Self, SiteError> {
        let mut site = text.trim().trim_end_matches('/').to_ascii_lowercase();
        // Browsers leave out the port that is usual.
        for (scheme, port) in [("https://", ":443"), ("http://", ":80")] {
            if site.starts_with(scheme) && site.ends_with(port) {
                site.truncate(site.len() - port.len());
            }
        }
        let host = site.split_once("://").map(|(_, host)| host);
        let is_host = |host: &str| !host.is_empty() && !host.contains(['/', ' ', '?', '#']);
        match site == "*" || host.is_some_and(is_host) {
            true => Ok(Self(site)),
            false => Err(SiteError(text.chars().take(200).collect())),
        }
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Site {
    /// Whether it is that of a header `Origin`.
    fn is(&self, origin: &HeaderValue) -> bool {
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

impl CrossOrigin {
    /// Lets pages of all sites ask at these paths. Credentials they must bring themselves: what the browser knows of a user
    /// is not sent for them, or any page could read as that user.
    pub fn open(paths: &[&'static str]) -> Self {
        Self::asking(paths, Any.into())
    }

    /// Lets pages of these sites ask at these paths, in the same way.
    pub fn readers(paths: &[&'static str], sites: &[Site]) -> Self {
        match sites.is_empty() {
            true => Self::default(),
            false => Self::asking(paths, one_of(sites)),
        }
    }

    fn asking(paths: &[&'static str], origins: AllowOrigin) -> Self {
        let rules = CorsLayer::new()
            .allow_origin(origins)
            .allow_methods([Method::GET, Method::POST])
            // Not `*`, which does not mean `authorization`.
            .allow_headers(AllowHeaders::mirror_request())
            .expose_headers(Any);
        Self(paths.iter().map(|path| (*path, rules.clone())).collect())
    }

    /// Lets pages of these sites send to these paths, with what the browser knows of a user: some browsers send it with all
    /// that a page reports when it is closed.
    pub fn sites(paths: &[&'static str], sites: &[Site]) -> Self {
        if sites.is_empty() {
            return Self::default();
        }
        let rules = CorsLayer::new()
            .allow_origin(one_of(sites))
            .allow_methods([Method::POST])
            .allow_headers(AllowHeaders::mirror_request())
            .allow_credentials(true);
        Self(paths.iter().map(|path| (*path, rules.clone())).collect())
    }

    /// These and `others`.
    pub fn and(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        self
    }

    /// What holds for a path.
    pub(super) fn at(&self, path: &str) -> Option<&CorsLayer> {
        let is_below = |listed: &str| match path.strip_prefix(listed) {
            Some(rest) => rest.is_empty() || rest.starts_with('/'),
            None => false,
        };
        let listed = self.0.iter().find(|(listed, _)| is_below(listed));
        listed.map(|(_, rules)| rules)
    }
}

fn one_of(sites: &[Site]) -> AllowOrigin {
    let sites = sites.to_vec();
    AllowOrigin::predicate(move |origin, _| sites.iter().any(|site| site.is(origin)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sites_are_names_of_origins() {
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
            assert_eq!(site.parse::<Site>().unwrap().is(&origin), expected, "{site} {origin:?}");
        }
        for bad in [
            "",
            "shop.example",
            "https://",
            "https://shop.example/app",
            "https://a b",
        ] {
            assert!(bad.parse::<Site>().is_err(), "{bad:?}");
        }
    }
}
