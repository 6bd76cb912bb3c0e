//! The `matches` endpoint: the fields and values that make spans match a filter.

use axum::extract::{Request, State};
use common_server::api::matched_values::MatchedValues;
use std::sync::Arc;

use super::LogsqlApi;
use super::arguments::{LogsqlArgs, LogsqlFilterParams};
use super::error::LogsqlResponse;
use vtselect_runner::http::openapi::{PartialResponseParam, TenantHeaders};

const DEFAULT_LIMIT: usize = 100;

/// Lists the distinct fields and values that make spans match a filter.
///
/// Checks at most 10,000 matching spans. Of a long value, it lists the words that contain the first match.
#[utoipa::path(
    method(get, post),
    path = "/select/logsql/matches",
    params(
        TenantHeaders,
        LogsqlFilterParams,
        PartialResponseParam,
        ("limit" = Option<u64>, Query, description = "Maximum number of values. Default: 100."),
    ),
    responses((status = 200, description = "The values, and what is left out.", body = MatchedValues))
)]
pub(super) async fn list_matched_values(State(api): State<Arc<LogsqlApi>>, request: Request) -> LogsqlResponse {
    let request = LogsqlArgs::from_request(request).await?.into_filter()?;
    let limit = match request.args.get_u64("limit")? {
        0 => DEFAULT_LIMIT,
        limit => usize::try_from(limit).unwrap_or(usize::MAX),
    };
    api.execute_json(&request, move |engine, query, out| {
        Ok(out.json(&engine.matched_values(query, limit)?)?)
    })
    .await
}
