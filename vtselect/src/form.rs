//! Reads the parameters of a query that may be too long for a URL.

use crate::api_error::{ApiErrorFormat, QueryApiError};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use common_server::http::victoriatraces::{RouteGroup, check_options};
use vtselect_runner::http::read_body;

pub(crate) const MAX_FORM_BYTES: usize = 1 << 20;

/// Returns the parameters of the form in `body`, if it has one, followed by those of the URL. They are still encoded.
pub(crate) async fn read_form_and_url<F: ApiErrorFormat>(
    parts: &Parts,
    body: Body,
) -> Result<String, QueryApiError<F>> {
    let content_type = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let in_url = parts.uri.query().unwrap_or_default();
    if !content_type.is_some_and(|kind| kind.starts_with("application/x-www-form-urlencoded")) {
        return Ok(in_url.to_owned());
    }
    let form = read_body(body, MAX_FORM_BYTES, "form").await?;
    let query = format!("{}&{in_url}", String::from_utf8_lossy(&form));
    // The middleware has seen only the URL.
    check_options(RouteGroup::OtherQueries, &query, &parts.headers)
        .map_err(|error| QueryApiError::<F>::bad_request(error.to_string()))?;
    Ok(query)
}
