//! The `query_time_range` endpoint: returns the time range of a query without running it.

use axum::extract::Request;

use super::arguments::LogsqlArgs;
use super::error::LogsqlResponse;
use super::execute::json_response;
use common_plan::query::scalar::format_rfc3339_nanos;
use vtselect_logsql::value::LogsqlTimeRange;

pub(super) async fn query_time_range(request: Request) -> LogsqlResponse {
    let request = LogsqlArgs::from_request(request).await?.into_query_without_range()?;
    let query_range = request.query.time_range();
    let has_filter = query_range != LogsqlTimeRange::ALL;
    // The request's bounds are reported exactly as they were given.
    let range = query_range.intersect(LogsqlTimeRange {
        start: request.window.start,
        end: request.window.end,
    });
    Ok(json_response(format!(
        "{{\"start\":\"{}\",\"end\":\"{}\",\"hasTimeFilter\":{has_filter}}}",
        format_rfc3339_nanos(range.start),
        format_rfc3339_nanos(range.end)
    )))
}
