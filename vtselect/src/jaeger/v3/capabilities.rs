//! What searches can do, for clients that ask before they send one.

use super::super::grpc::capabilities as known;
use super::answer::{Failed, success};
use axum::response::Response;
use serde::Serialize;

#[derive(Serialize)]
struct Capabilities {
    search: Search,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Search {
    without_service_name: bool,
    same_span_conjunction: bool,
    filter: Filter,
    paginated: bool,
    span_search: bool,
}

#[derive(Serialize)]
struct Filter {
    levels: Vec<String>,
    operators: Vec<String>,
}

/// `GET /api/v3/capabilities`: what `GetCapabilities` answers, and what only HTTP has. Fields that are missing say that something is not possible.
pub(super) async fn capabilities() -> Result<Response, Failed> {
    let search = known().search.unwrap_or_default();
    let filter = search.filter.unwrap_or_default();
    let search = Search {
        without_service_name: search.without_service_name,
        same_span_conjunction: search.same_span_conjunction,
        filter: Filter {
            levels: filter.levels,
            operators: filter.operators,
        },
        paginated: true,
        span_search: true,
    };
    success(&Capabilities { search }, false)
}
