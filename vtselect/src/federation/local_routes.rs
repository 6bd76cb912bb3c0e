//! Some routes report only on this deployment. In a federation, their responses say so.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use common_plan::contract::QueryCaveats;
use std::sync::Arc;
use vtselect_runner::http::track_caveats;
use vtselect_runner::query::QueryRunner;

/// Middleware that adds a caveat if this node has other members.
pub(crate) async fn warn_of_omitted_members(
    State(runner): State<Arc<QueryRunner>>,
    request: Request,
    next: Next,
) -> Response {
    let response = next.run(request).await;
    let members = runner.federation().remote_member_names();
    if response.status().is_success() && !members.is_empty() {
        let message = format!(
            "this result covers only this deployment: send the request to each member for its own ({})",
            members.join(", ")
        );
        let caveats = QueryCaveats::default();
        caveats.add_out_of_scope(&message);
        track_caveats(&caveats);
    }
    response
}
