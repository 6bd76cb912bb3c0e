//! `corrected_query`: a query as it was meant, for those who mend what people type before they ask.

use axum::extract::Request;
use axum::response::Response;
use serde_json::json;

use super::super::{ParseContext, corrected_query};
use super::arguments::Call;
use super::error::ApiError;
use super::handle::json_response;

/// What needs no correction, or has none, comes back as it is.
pub(super) async fn corrected(request: Request) -> Result<Response, ApiError> {
    let call = Call::read(request).await?;
    let typed = call
        .get("query")
        .ok_or_else(|| ApiError::bad_request("missing query"))?;
    let meant = corrected_query(typed, &ParseContext::at(call.now));
    let answer = json!({ "query": meant.as_deref().unwrap_or(typed) });
    Ok(json_response(answer.to_string()))
}
