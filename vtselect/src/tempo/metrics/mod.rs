//! TraceQL metrics: time series computed from spans. Storage nodes aggregate their local spans, column by column if a
//! span-level filter selects the spans, and otherwise trace by trace. This module queries them (`function`, `compare`,
//! `function_result`), turns their groups into series (`groups`), evaluates the rest of the query on those series
//! (`combine`), and builds the response (`evaluate`).

mod attributes;
mod combine;
mod compare;
mod evaluate;
mod exemplars;
mod function;
mod function_result;
mod groups;
mod incremental;
mod internal_api;
mod intervals;
mod quantile;
mod request;
mod series;
mod span_selection;
#[cfg(test)]
mod tests;
mod value_counts;

pub(crate) use attributes::column_to_attribute;
pub(super) use incremental::StreamingRangeQuery;
pub(crate) use internal_api::{MetricsSeriesSet, compile_metrics_filter, query_series};
pub use intervals::{MetricsIntervals, MetricsRangeError, default_step};

use super::TempoApi;
use super::encoding;
use super::error::TempoApiError;
use super::message::QueryInstantResponse;
use super::request::{TempoCall, TempoFormCall};
use axum::extract::State;
use axum::response::Response;
use common_plan::contract::QueryError;
use evaluate::{MetricsQueryResult, run_metrics_query};
use prost::Message;
use request::MetricsQueryKind;
use serde::Serialize;
use std::sync::Arc;

/// `GET /api/metrics/query_range`
pub(super) async fn range(
    State(api): State<Arc<TempoApi>>,
    TempoFormCall(call): TempoFormCall,
) -> Result<Response, TempoApiError> {
    handle_metrics_query(
        &api,
        &call,
        MetricsQueryKind::Range,
        MetricsQueryResult::into_range_response,
    )
    .await
}

/// `GET /api/metrics/query`
pub(super) async fn instant(
    State(api): State<Arc<TempoApi>>,
    TempoFormCall(call): TempoFormCall,
) -> Result<Response, TempoApiError> {
    handle_metrics_query(
        &api,
        &call,
        MetricsQueryKind::Instant,
        MetricsQueryResult::into_instant_response,
    )
    .await
}

async fn handle_metrics_query<M: Message + Serialize + 'static>(
    api: &TempoApi,
    call: &TempoCall,
    kind: MetricsQueryKind,
    to_message: fn(MetricsQueryResult) -> Result<M, QueryError>,
) -> Result<Response, TempoApiError> {
    let is_protobuf = call.wants_protobuf;
    let write = move |result: MetricsQueryResult| {
        let context = result.context().clone();
        encoding::encode_message(&to_message(result)?, is_protobuf, &context)
    };
    let (body, session) = run_metrics_query(api, call, kind, write).await?;
    Ok(encoding::finish_response(session, is_protobuf, body))
}

/// Runs an instant query, which returns one value per series for the whole time range.
pub(super) async fn query_instant(api: &TempoApi, call: &TempoCall) -> Result<QueryInstantResponse, TempoApiError> {
    let (message, session) = run_metrics_query(
        api,
        call,
        MetricsQueryKind::Instant,
        MetricsQueryResult::into_instant_response,
    )
    .await?;
    session.finish();
    Ok(message)
}
