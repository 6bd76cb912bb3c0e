//! Protection against pages on other sites. Such a page can make its visitor's browser send any simple request. It
//! cannot read the response, but the request would still be executed, and its duration can reveal data. Only browsers
//! report a page's origin; clients such as curl do not, and are allowed.

use super::challenge::CUSTOM_LOGIN_HEADER;
use super::permissions::{AccessRequirement, Permission};
use super::rejection::AuthRejection;
use axum::extract::Request;
use axum::http::Method;
use axum::http::header::{HOST, ORIGIN};

/// The headers in which browsers describe the requesting page. They send them only on connections that they consider
/// secure.
const SEC_FETCH_SITE: &str = "sec-fetch-site";
const SEC_FETCH_MODE: &str = "sec-fetch-mode";

const REPLACED_HOST_ADVICE: &str = ". The Origin header differs from Host. If a reverse proxy replaces Host, make it \
    forward the original (in nginx: proxy_set_header Host $http_host), or use HTTPS";

/// A request extension: the CORS rules of the request's path allow its origin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AllowedOrigin;

/// Rejects a cross-site request, unless it follows a link, or an allowed origin sends or queries spans.
pub(super) fn check(requirement: AccessRequirement, request: &Request) -> Result<(), AuthRejection> {
    if !is_cross_site(request) || is_link(request) {
        return Ok(());
    }
    let sends_or_queries = matches!(
        requirement,
        AccessRequirement::Permission(Permission::Insert)
            | AccessRequirement::MultiTenantSelect
            | AccessRequirement::TenantListing
    );
    let can_be_allowed = sends_or_queries || is_read_only(request);
    // The web UI behind a proxy that replaces `Host`. Another site can set this header only if CORS allows that.
    let is_own_page = may_have_replaced_host(request) && request.headers().contains_key(CUSTOM_LOGIN_HEADER);
    if can_be_allowed && (is_own_page || request.extensions().get::<AllowedOrigin>().is_some()) {
        return Ok(());
    }
    let reason = if sends_or_queries {
        "cross-site requests are allowed only from the origins in --http.corsOrigins"
    } else {
        "cross-site requests are not allowed for this path"
    };
    Err(AuthRejection::CrossSite(format!("{reason}{}", advice(request))))
}

fn is_read_only(request: &Request) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD)
}

/// True if the browser navigates to the URL, as opposed to loading it for a script or an image.
fn is_link(request: &Request) -> bool {
    let headers = request.headers();
    is_read_only(request)
        && !headers.contains_key(ORIGIN)
        && headers.get(SEC_FETCH_MODE).is_none_or(|mode| mode == "navigate")
}

/// Over plain HTTP, a request whose `Host` was replaced cannot be told from a forged one. `X-Forwarded-Host` is no
/// evidence, because a page that CORS allows could set it.
fn may_have_replaced_host(request: &Request) -> bool {
    is_cross_site(request) && !request.headers().contains_key(SEC_FETCH_SITE)
}

/// Returns the suffix for the message that rejects a cross-site request. It is empty unless a proxy may be the cause.
pub(super) fn advice(request: &Request) -> &'static str {
    if may_have_replaced_host(request) {
        REPLACED_HOST_ADVICE
    } else {
        ""
    }
}

/// True if a browser sent the request for a page on another site, or for a page served by another process on this host.
pub(super) fn is_cross_site(request: &Request) -> bool {
    let headers = request.headers();
    if let Some(site) = headers.get(SEC_FETCH_SITE) {
        return site != "same-origin" && site != "none";
    }
    let Some(origin) = headers.get(ORIGIN) else {
        return false;
    };
    let page = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    // In HTTP/2, the host is part of the URI.
    let server_host = match request.uri().authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(HOST).and_then(|host| host.to_str().ok()),
    };
    match (page, server_host) {
        (Some((_, page)), Some(server_host)) => !page.eq_ignore_ascii_case(server_host),
        // An opaque origin, such as that of a local file or a sandboxed frame.
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    const HOST_HEADER: (&str, &str) = ("host", "node:10491");
    const INSERT: AccessRequirement = AccessRequirement::Permission(Permission::Insert);
    const ADMIN: AccessRequirement = AccessRequirement::Permission(Permission::Admin);
    const QUERY: AccessRequirement = AccessRequirement::MultiTenantSelect;
    const ARCHIVE: AccessRequirement = AccessRequirement::Permission(Permission::Select);
    const SIGN_IN: AccessRequirement = AccessRequirement::Public;

    fn request(method: &str, headers: &[(&str, &str)]) -> Request {
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| {
            request.header(*name, *value)
        });
        request.method(method).body(Body::empty()).unwrap()
    }

    #[test]
    fn a_replaced_host_is_rejected_with_the_setting_to_change() {
        let proxied = [
            ("host", "127.0.0.1:10428"),
            ("origin", "http://traces.example"),
            ("x-forwarded-host", "traces.example"),
        ];
        assert!(advice(&request("POST", &proxied)).contains("proxy_set_header Host"));
        let forged = [&proxied[..], &[(SEC_FETCH_SITE, "cross-site")]].concat();
        assert_eq!(advice(&request("POST", &forged)), "");

        let from_web_ui = request("POST", &[&proxied[..], &[(CUSTOM_LOGIN_HEADER, "page")]].concat());
        assert!(check(QUERY, &from_web_ui).is_ok() && check(ADMIN, &from_web_ui).is_err());
    }

    #[test]
    fn only_requests_from_the_same_origin_are_accepted() {
        for requirement in [INSERT, ADMIN, QUERY, SIGN_IN] {
            for cross_site in [
                &[HOST_HEADER, ("origin", "http://elsewhere.example")][..],
                &[HOST_HEADER, ("origin", "http://node")],
                &[HOST_HEADER, ("origin", "null")],
                &[(SEC_FETCH_SITE, "cross-site"), (SEC_FETCH_MODE, "no-cors")],
                &[
                    HOST_HEADER,
                    (SEC_FETCH_SITE, "same-site"),
                    ("origin", "http://node:10491"),
                ],
                &[("origin", "http://node:10491")],
            ] {
                for method in ["GET", "POST"] {
                    let outcome = check(requirement, &request(method, cross_site));
                    assert!(outcome.is_err(), "{requirement:?} {method} {cross_site:?}");
                }
            }
            for same_site in [
                &[HOST_HEADER][..],
                &[],
                &[HOST_HEADER, ("origin", "http://NODE:10491")],
                &[
                    ("host", "behind-a-proxy"),
                    ("origin", "https://ops.example"),
                    (SEC_FETCH_SITE, "same-origin"),
                ],
            ] {
                assert!(check(requirement, &request("POST", same_site)).is_ok(), "{same_site:?}");
            }
        }
        let mut over_http2 = request("POST", &[("origin", "http://node:10491")]);
        *over_http2.uri_mut() = "http://node:10491/internal/force_merge".parse().unwrap();
        assert!(check(ADMIN, &over_http2).is_ok());
    }

    #[test]
    fn links_work_but_forms_do_not() {
        let navigation = [(SEC_FETCH_SITE, "cross-site"), (SEC_FETCH_MODE, "navigate")];
        assert!(check(QUERY, &request("GET", &navigation)).is_ok());
        assert!(check(INSERT, &request("POST", &navigation)).is_err());
    }

    #[test]
    fn an_allowed_origin_can_only_send_and_read() {
        for (requirement, may_post) in [
            (INSERT, true),
            (QUERY, true),
            (ARCHIVE, false),
            (ADMIN, false),
            (SIGN_IN, false),
        ] {
            for (method, expected) in [("GET", true), ("POST", may_post)] {
                let mut request = request(method, &[HOST_HEADER, ("origin", "https://shop.example")]);
                request.extensions_mut().insert(AllowedOrigin);
                assert_eq!(
                    check(requirement, &request).is_ok(),
                    expected,
                    "{requirement:?} {method}"
                );
            }
        }
    }
}
