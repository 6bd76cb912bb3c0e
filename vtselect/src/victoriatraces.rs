//! The parameters that VictoriaTraces has on all its select routes, and its route for the version.

use crate::{logsql, prometheus, tempo};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common_base::config::Period;
use common_server::http::victoriatraces::{RouteGroup, TIMEOUT, check_options};
use serde_json::json;
use std::time::Duration;

/// These return nothing about spans. A proxy may add its parameters to all requests.
const PATHS_WITHOUT_SPANS: [&str; 5] = [
    "/ui",
    "/select/vmui",
    "/select/ui/session",
    BUILD_INFO_PATH,
    "/.well-known",
];
const BUILD_INFO_PATH: &str = "/select/buildinfo";
/// These change nothing, also with `POST`.
const READ_ONLY_PATHS: [&str; 2] = [tempo::BASE_PATH, "/select/ui/find"];

pub(crate) fn router() -> Router {
    let build_info = json!({"status": "success", "data": {"version": env!("CARGO_PKG_VERSION")}});
    Router::new().route(BUILD_INFO_PATH, get(Json(build_info)))
}

/// Middleware that rejects the options that a route cannot apply, and applies `timeout`.
pub(crate) async fn handle_options(request: Request, next: Next) -> Response {
    let path = request.uri().path();
    // The LogsQL API checks the options itself, together with those in its form.
    if path.starts_with(logsql::api::BASE) || PATHS_WITHOUT_SPANS.iter().any(|prefix| path.starts_with(prefix)) {
        return next.run(request).await;
    }
    if let Err(error) = check_options(
        RouteGroup::OtherQueries,
        request.uri().query().unwrap_or_default(),
        request.headers(),
    ) {
        return (StatusCode::BAD_REQUEST, format!("{error}\n")).into_response();
    }
    let Some(timeout) = requested_timeout(&request).filter(|_| !path.starts_with(prometheus::BASE_PATH)) else {
        return next.run(request).await;
    };
    let response = tokio::time::timeout(timeout, next.run(request)).await;
    response.unwrap_or_else(|_| {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("the query has exceeded timeout={timeout:?}\n"),
        )
            .into_response()
    })
}

/// As in VictoriaTraces, an invalid value leaves the default limit in effect. A request that changes something is never
/// interrupted.
fn requested_timeout(request: &Request) -> Option<Duration> {
    let text = TIMEOUT.values(request.uri(), request.headers()).into_iter().next()?;
    let timeout = match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok()?,
        Err(_) => text.parse::<Period>().ok()?.as_duration(),
    };
    let path = request.uri().path();
    let only_reads = request.method().is_safe() || READ_ONLY_PATHS.iter().any(|prefix| path.starts_with(prefix));
    (only_reads && !timeout.is_zero()).then_some(timeout)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    #[test]
    fn a_timeout_applies_to_a_posted_search_but_not_to_a_change() {
        let timeout_of = |path: &str| {
            let request = Request::post(format!("{path}?timeout=2s")).body(Body::empty());
            requested_timeout(&request.unwrap())
        };
        for path in ["/select/tempo/api/search", "/select/ui/find"] {
            assert_eq!(timeout_of(path), Some(Duration::from_secs(2)), "{path}");
        }
        assert_eq!(timeout_of("/select/archive"), None);
    }
}
