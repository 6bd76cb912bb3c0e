//! TraceQL metrics: numbers of spans over time. Storage nodes compute them where the spans lie: by columns where a condition on single
//! spans tells which count, else by whole traces. This module asks them ([`function`], [`differences`], [`function_answer`]), makes
//! series of their groups ([`groups`]), does the rest of a query with these ([`combine`]), and answers ([`answer`]).

mod answer;
mod attributes;
mod combine;
mod differences;
mod exemplars;
mod function;
mod function_answer;
mod groups;
mod intervals;
mod numbers;
mod pieces;
mod quantile;
mod request;
mod series;
mod spans;
#[cfg(test)]
mod tests;
mod value_counts;

pub(crate) use attributes::attribute_of;
pub use intervals::{Intervals, default_step};
pub(crate) use numbers::{Numbers, filter_of_field, numbers};
pub(super) use pieces::InPieces;

use super::TempoApi;
use super::error::ApiError;
use super::message::QueryInstantResponse;
use super::request::Call;
use super::writing;
use answer::{Answered, answered};
use axum::extract::State;
use axum::response::Response;
use common::contract::QueryError;
use prost::Message;
use request::QueryKind;
use serde::Serialize;
use std::sync::Arc;

/// `GET /api/metrics/query_range`
pub(super) async fn range(State(api): State<Arc<TempoApi>>, call: Call) -> Result<Response, ApiError> {
    written(&api, &call, QueryKind::Range, Answered::into_range).await
}

/// `GET /api/metrics/query`
pub(super) async fn instant(State(api): State<Arc<TempoApi>>, call: Call) -> Result<Response, ApiError> {
    written(&api, &call, QueryKind::Instant, Answered::into_instant).await
}

async fn written<M: Message + Serialize + 'static>(
    api: &TempoApi,
    call: &Call,
    kind: QueryKind,
    message: fn(Answered) -> Result<M, QueryError>,
) -> Result<Response, ApiError> {
    let is_protobuf = call.wants_protobuf;
    let write = move |answered: Answered| {
        let query = answered.query().clone();
        writing::bytes(&message(answered)?, is_protobuf, &query)
    };
    let (body, asking) = answered(api, call, kind, write).await?;
    Ok(writing::response(asking, is_protobuf, body))
}

/// One number for all of the time.
pub(super) async fn query_instant(api: &TempoApi, call: &Call) -> Result<QueryInstantResponse, ApiError> {
    let (message, asking) = answered(api, call, QueryKind::Instant, Answered::into_instant).await?;
    asking.end();
    Ok(message)
}
