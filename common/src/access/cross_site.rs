//! Requests that a web page of another site has an operator's browser send. The page cannot read the answer, but an order is
//! carried out all the same. Only browsers say where a page is from; programs such as curl do not, and are let through.

use super::needs::Needs;
use axum::extract::Request;
use axum::http::header::{HOST, ORIGIN};
use axum::http::{Method, StatusCode};

/// What browsers say of the page, on connections that they take for safe.
const SITE: &str = "sec-fetch-site";

/// Refuses an order to what is for operators if a page of another site sends it. Links to what only shows something work.
///
/// # Errors
/// The answer to such a request.
pub(crate) fn refuse_cross_site(needs: &Needs, request: &Request) -> Result<(), (StatusCode, &'static str)> {
    let shows = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
    if shows || !needs.at(request.uri().path()).is_for_operators() || !is_cross_site(request) {
        return Ok(());
    }
    metrics::counter!("vt_requests_refused_total", "reason" => "cross-site").increment(1);
    tracing::warn!(
        path = request.uri().path(),
        origin = ?request.headers().get(ORIGIN),
        "rejected a cross-site admin request from a browser"
    );
    Err((
        StatusCode::FORBIDDEN,
        "cross-site admin requests are not allowed; use vtctl or curl\n",
    ))
}

/// Whether a web page of another site, or of another program on this host, has a browser send the request.
pub fn is_cross_site(request: &Request) -> bool {
    let headers = request.headers();
    if let Some(site) = headers.get(SITE) {
        return site != "same-origin" && site != "none";
    }
    let Some(origin) = headers.get(ORIGIN) else {
        return false;
    };
    let page = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
    // HTTP/2 has the host in the address.
    let own = match request.uri().authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(HOST).and_then(|host| host.to_str().ok()),
    };
    match (page, own) {
        (Some((_, page)), Some(own)) => !page.eq_ignore_ascii_case(own),
        // An origin that is not told, as of a file or a sandbox.
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::super::needs::{Need, Right};
    use super::*;
    use axum::body::Body;

    fn outcome(method: &str, path: &str, headers: &[(&str, &str)]) -> bool {
        let needs = Needs::of(&[("/insert", Need::Right(Right::Insert))]);
        let request = headers.iter().fold(Request::builder(), |request, (name, value)| {
            request.header(*name, *value)
        });
        let request = request.method(method).uri(path).body(Body::empty()).unwrap();
        refuse_cross_site(&needs, &request).is_ok()
    }

    #[test]
    fn a_page_of_another_site_gives_no_orders() {
        const PAUSE: &str = "/cluster/transfers/pause";
        let host = ("host", "node:10491");
        for foreign in [
            &[host, ("origin", "http://elsewhere.example")][..],
            &[host, ("origin", "http://node")],
            &[host, ("origin", "null")],
            &[host, ("sec-fetch-site", "cross-site")],
            &[host, ("sec-fetch-site", "same-site"), ("origin", "http://node:10491")],
            &[("origin", "http://node:10491")],
        ] {
            assert!(!outcome("POST", PAUSE, foreign), "{foreign:?}");
            assert!(outcome("GET", "/cluster/status", foreign), "{foreign:?}");
            assert!(
                outcome("POST", "/insert/opentelemetry/v1/traces", foreign),
                "{foreign:?}"
            );
        }
        for own in [
            &[host][..],
            &[],
            &[host, ("origin", "http://NODE:10491")],
            &[
                ("host", "behind-a-proxy"),
                ("origin", "https://ops.example"),
                ("sec-fetch-site", "same-origin"),
            ],
        ] {
            assert!(outcome("POST", PAUSE, own), "{own:?}");
        }
        assert!(outcome(
            "POST",
            "http://node:10491/internal/force_merge",
            &[("origin", "http://node:10491")]
        ));
    }
}
