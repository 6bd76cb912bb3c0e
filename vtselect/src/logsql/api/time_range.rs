//! The `query_time_range` endpoint: returns the time range of a query without running it.

use axum::extract::Request;

use super::arguments::LogsqlArgs;
use super::error::LogsqlResponse;
use super::execute::json_response;
use vtselect_logsql::plan::apply_time_offset;
use vtselect_logsql::value::{LogsqlTimeRange, format_rfc3339};

pub(super) async fn query_time_range(request: Request) -> LogsqlResponse {
    let mut args = LogsqlArgs::from_request(request).await?;
    // The query's own filter replaces `end`, so it does not refer to it.
    args.set_default("time", "now");
    let request = args.into_query_without_range()?;
    let shifted = apply_time_offset(&request.query);
    let own_range = shifted.as_ref().unwrap_or(&request.query).time_range();
    let has_filter = own_range != LogsqlTimeRange::ALL;
    // The request's bounds are reported exactly as they were given.
    let start = match own_range.start {
        i64::MIN => request.window.start,
        start => start,
    };
    let end = match own_range.end {
        i64::MAX => request.window.end,
        end => end,
    };
    Ok(json_response(format!(
        "{{\"start\":\"{}\",\"end\":\"{}\",\"hasTimeFilter\":{has_filter}}}",
        format_rfc3339(start),
        format_rfc3339(end)
    )))
}
