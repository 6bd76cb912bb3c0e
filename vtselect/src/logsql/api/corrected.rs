//! The `corrected_query` endpoint: fixes typos in a query, for clients that correct user input before running it.

use axum::extract::Request;
use axum::response::Response;
use serde_json::json;

use super::arguments::LogsqlArgs;
use super::error::LogsqlApiError;
use super::execute::json_response;
use vtselect_logsql::{ParseContext, corrected_query};

/// Returns the corrected query, or the original if it needs no correction or none is found.
pub(super) async fn corrected(request: Request) -> Result<Response, LogsqlApiError> {
    let args = LogsqlArgs::from_request(request).await?;
    let input = args
        .get("query")
        .ok_or_else(|| LogsqlApiError::bad_request("missing query"))?;
    let correction = corrected_query(input, &ParseContext::at(args.now));
    let response = json!({ "query": correction.as_deref().unwrap_or(input) });
    Ok(json_response(response.to_string()))
}
