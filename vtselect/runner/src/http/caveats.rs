//! Reports the caveats of a request's queries in response headers. A single layer does so for all HTTP APIs, so that
//! none can omit them.

use super::misspelled_params::watch_params;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use common_plan::contract::{CaveatReason, QueryCaveats};
use common_server::tenancy::IgnoredTenantName;
use std::cell::RefCell;
use std::fmt::Write as _;

/// With this request header, a client declares that it displays the response headers below.
const ACCEPT_CAVEATS_HEADER: HeaderName = HeaderName::from_static("x-accept-caveats");

const CAVEATS_HEADER: HeaderName = HeaderName::from_static("x-query-caveats");
const PARTIAL_HEADER: HeaderName = HeaderName::from_static("x-partial-response");
const PARTIAL_REASON_HEADER: HeaderName = HeaderName::from_static("x-partial-reason");
const ESTIMATED_HEADER: HeaderName = HeaderName::from_static("x-estimated-response");
const SAMPLING_WARNING_HEADER: HeaderName = HeaderName::from_static("x-sampling-warning");
const QUERY_WARNING_HEADER: HeaderName = HeaderName::from_static("x-query-warning");

const TRUE: HeaderValue = HeaderValue::from_static("true");

const IGNORED_NAME_WARNING: &str = "the tenant name is ignored, because no spans were sent under a name: names and \
    lists of them need --tenant.config, and ids belong in AccountID and ProjectID, as in AccountID: 1|2";

/// Proxies reject responses with large headers, so a text is cut after the character that reaches this length.
const MAX_HEADER_BYTES: usize = 1_000;

tokio::task_local! {
    /// The caveats of the queries that the current request has started.
    static TRACKED: RefCell<Vec<QueryCaveats>>;
    static ACCEPTS_CAVEATS: bool;
}

/// True if there is a current request, and its client displays the caveats in the headers.
pub(crate) fn client_accepts_caveats() -> bool {
    ACCEPTS_CAVEATS.try_with(|accepts| *accepts).unwrap_or(false)
}

/// Sets `X-Partial-Response: true` if `partial` is true.
pub fn mark_partial(mut response: Response, partial: bool) -> Response {
    if partial {
        response.headers_mut().insert(PARTIAL_HEADER, TRUE);
    }
    response
}

/// Registers the caveats of a query with the current request, if there is one.
pub fn track_caveats(caveats: &QueryCaveats) {
    _ = TRACKED.try_with(|tracked| tracked.borrow_mut().push(caveats.clone()));
}

/// Returns a copy of the caveats of all queries of the current request. It must be called on the request's own task.
pub fn request_caveats() -> QueryCaveats {
    let combined = QueryCaveats::default();
    _ = TRACKED.try_with(|tracked| tracked.borrow().iter().for_each(|caveats| combined.include(caveats)));
    combined
}

/// Middleware that sets the headers. A gRPC client sees them as metadata.
pub async fn add_caveat_headers(request: Request, next: Next) -> Response {
    let accepts_caveats = request
        .headers()
        .get(ACCEPT_CAVEATS_HEADER)
        .is_some_and(|value| value == "true");
    let handle = async {
        if request.extensions().get::<IgnoredTenantName>().is_some() {
            let caveats = QueryCaveats::default();
            caveats.add(CaveatReason::NoEffect, IGNORED_NAME_WARNING);
            track_caveats(&caveats);
        }
        let (mut response, misspellings) = watch_params(next.run(request)).await;
        if response.status().is_success() {
            track_caveats(&misspellings);
        }
        // An error has no result that the caveats could apply to.
        if !response.status().is_server_error() {
            response.headers_mut().extend(to_headers(&request_caveats()));
        }
        response
    };
    TRACKED
        .scope(RefCell::default(), ACCEPTS_CAVEATS.scope(accepts_caveats, handle))
        .await
}

fn to_headers(caveats: &QueryCaveats) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut reasons = Vec::new();
    let mut sampling_warnings = Vec::new();
    let mut query_warnings = Vec::new();
    for caveat in caveats.list() {
        reasons.push(caveat.reason.name());
        match caveat.reason {
            CaveatReason::Partial => _ = headers.insert(PARTIAL_HEADER, TRUE),
            CaveatReason::Downsampled | CaveatReason::Sampled => _ = headers.insert(ESTIMATED_HEADER, TRUE),
            CaveatReason::TraceSample => {
                headers.insert(ESTIMATED_HEADER, TRUE);
                query_warnings.push(caveat.message);
            }
            CaveatReason::SamplingWeights => sampling_warnings.push(caveat.message),
            _ => query_warnings.push(caveat.message),
        }
    }
    reasons.dedup();
    for (name, text) in [
        (CAVEATS_HEADER, reasons.join(", ")),
        (PARTIAL_REASON_HEADER, caveats.partial_cause().unwrap_or_default()),
        (SAMPLING_WARNING_HEADER, sampling_warnings.join("; ")),
        (QUERY_WARNING_HEADER, query_warnings.join("; ")),
    ] {
        headers.extend(to_header_value(&text).map(|value| (name, value)));
    }
    headers
}

/// Returns `None` for an empty text. Messages may quote the query or the spans, so all but printable ASCII is
/// percent-encoded. A percent sign is encoded only where a decoder would misread it, which keeps `10%` readable.
fn to_header_value(text: &str) -> Option<HeaderValue> {
    let text = text.trim_matches(' ');
    let mut encoded = String::new();
    for (index, character) in text.char_indices() {
        if encoded.len() >= MAX_HEADER_BYTES {
            encoded.push_str("...");
            break;
        }
        let is_plain = match text.as_bytes().get(index..) {
            Some([b'%', high, low, ..]) => !(high.is_ascii_hexdigit() && low.is_ascii_hexdigit()),
            _ => matches!(character, ' '..='~'),
        };
        if is_plain {
            encoded.push(character);
        } else {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                _ = write!(encoded, "%{byte:02X}");
            }
        }
    }
    HeaderValue::try_from(encoded).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_have_all_warnings_as_bounded_text() {
        let caveats = QueryCaveats::default();
        assert!(to_headers(&caveats).is_empty());
        caveats.add(CaveatReason::NoEffect, "a\r\nSet-Cookie: b");
        caveats.add(CaveatReason::LimitReached, "cut");
        assert_eq!(to_headers(&caveats)[QUERY_WARNING_HEADER], "cut; a%0D%0ASet-Cookie: b");
        caveats.add(CaveatReason::NoEffect, &"x".repeat(5_000));
        let headers = to_headers(&caveats);
        assert_eq!(headers[QUERY_WARNING_HEADER].len(), MAX_HEADER_BYTES + "...".len());
        assert_eq!(headers[CAVEATS_HEADER], "limit_reached, no_effect");
    }

    #[test]
    fn encoding_loses_nothing_and_keeps_ascii_readable() {
        let encoded = |text: &str| to_header_value(text).unwrap();
        assert_eq!(encoded(r#"{ .city = "Zürich" }"#), r#"{ .city = "Z%C3%BCrich" }"#);
        assert_eq!(encoded("10% of /a%20b, 5%"), "10% of /a%2520b, 5%");
        assert!(encoded(&"語".repeat(500)).as_bytes().ends_with(b"%E8%AA%9E..."));
    }
}
