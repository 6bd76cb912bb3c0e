//! Chooses the encoding of query responses.
//!
//! Grafana forwards a browser's `Accept-Encoding` to its data sources, but decodes some responses itself. It cannot read
//! zstd, and some releases of its Jaeger data source read no encoding at all in the lists of services and operations.

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::ACCEPT_ENCODING;

/// Leaves only gzip for a client that accepts it, or nothing for Jaeger's lists. Other clients are not browsers, and get
/// what they ask for.
pub(crate) async fn restrict_encodings(mut request: Request) -> Request {
    let values = request.headers().get_all(ACCEPT_ENCODING).iter();
    let accepts_gzip = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        .any(is_accepted_gzip);
    if accepts_gzip {
        let path = request.uri().path();
        let is_list = path.ends_with("/services") || path.ends_with("/operations");
        let encoding = if is_list { "identity" } else { "gzip" };
        request
            .headers_mut()
            .insert(ACCEPT_ENCODING, HeaderValue::from_static(encoding));
    }
    request
}

fn is_accepted_gzip(entry: &str) -> bool {
    let (name, parameter) = entry.split_once(';').unwrap_or((entry, ""));
    let quality = parameter
        .split_once('=')
        .and_then(|(_, quality)| quality.trim().parse::<f32>().ok());
    name.trim().eq_ignore_ascii_case("gzip") && quality.is_none_or(|quality| quality > 0.0)
}
