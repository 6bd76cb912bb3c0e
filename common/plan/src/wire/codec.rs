//! Encodes complete plans and results with postcard. Their serde forms are those of the newest [`WireSchema`]. If a
//! schema changed a type, the old form is kept for the previous schema and selected here.

use super::WireSchema;
use super::error::WireError;
use super::group_columns::{GROUP_COLUMNS_TAG, decode_groups, encode_groups};
use super::span_lists::TraceTable;
use super::span_table::TRACES_VARIANT;
use crate::query::graph::without_database_qualifiers;
use crate::query::parts::TraceGrouping;
use crate::query::{QueryPlan, QueryResult, QueryShape, ScanStats};
use common_model::otlp::ResourceCache;
use serde::{Deserialize, Serialize};

/// Encodes a plan for a node that supports `schema`.
///
/// # Errors
/// [`WireError::Unsupported`] if the schema cannot express the plan.
pub fn encode_plan(plan: &QueryPlan, schema: WireSchema) -> Result<Vec<u8>, WireError> {
    match schema {
        WireSchema::V5 if plan.searches_fields() => Err(WireError::Unsupported("a search in several fields")),
        WireSchema::V5 | WireSchema::V6 => encode(plan),
    }
}

/// The inverse of [`encode_plan`].
///
/// # Errors
/// Fails if the bytes are not a valid plan, which includes regular expressions that do not compile.
pub fn decode_plan(bytes: &[u8], schema: WireSchema) -> Result<QueryPlan, WireError> {
    match schema {
        WireSchema::V5 | WireSchema::V6 => decode(bytes),
    }
}

/// Encodes a plan for the cluster state. The stored bytes have no schema number and are never rewritten, so this form
/// must not change, even if a new schema changes that between nodes.
pub fn encode_stored_plan(plan: &QueryPlan) -> Result<Vec<u8>, WireError> {
    encode(plan)
}

/// The inverse of [`encode_stored_plan`].
pub fn decode_stored_plan(bytes: &[u8]) -> Result<QueryPlan, WireError> {
    decode(bytes)
}

/// Returns the function that gives a part of the result of `plan` the meaning that it has in `schema`.
pub fn result_adapter(plan: &QueryPlan, schema: WireSchema) -> fn(QueryResult) -> QueryResult {
    let is_graph = match &plan.shape {
        QueryShape::ServiceGraph(_) => true,
        QueryShape::Restricted(query) => matches!(query.grouping, TraceGrouping::Calls(_)),
        _ => false,
    };
    if !is_graph || schema >= WireSchema::V6 {
        return std::convert::identity;
    }
    |result| match result {
        QueryResult::Groups { groups, stats } => {
            let groups = without_database_qualifiers(groups);
            QueryResult::Groups { groups, stats }
        }
        other => other,
    }
}

/// Encodes one part of a result in the schema of its request. Resources, scopes and strings that repeat across its
/// spans are written once.
pub fn encode_result(result: &QueryResult, schema: WireSchema) -> Result<Vec<u8>, WireError> {
    match (schema, result) {
        (WireSchema::V5 | WireSchema::V6, QueryResult::Groups { groups, stats }) => match encode_groups(groups, stats)?
        {
            Some(bytes) => Ok(bytes),
            None => encode(result),
        },
        (WireSchema::V5 | WireSchema::V6, result) => encode(result),
    }
}

/// The inverse of [`encode_result`].
///
/// # Errors
/// Fails if the bytes are not a valid result.
pub fn decode_result(bytes: &[u8], schema: WireSchema) -> Result<QueryResult, WireError> {
    match (schema, bytes.split_first()) {
        (WireSchema::V5 | WireSchema::V6, Some((&GROUP_COLUMNS_TAG, fields))) => decode_groups(fields),
        (WireSchema::V5 | WireSchema::V6, _) => decode(bytes),
    }
}

/// Like [`decode_result`], but the spans of traces share resources with other results through the `resources` cache.
///
/// # Errors
/// Fails if the bytes are not a valid result.
pub fn decode_result_with_cache(
    bytes: &[u8],
    resources: &ResourceCache,
    schema: WireSchema,
) -> Result<QueryResult, WireError> {
    // Traces have the same encoding in all schemas; see [`super::SpanTableWriter`].
    let Some((&TRACES_VARIANT, fields)) = bytes.split_first() else {
        return decode_result(bytes, schema);
    };
    let (table, stats): (TraceTable<'_>, ScanStats) = decode(fields)?;
    let found = table.read(Some(resources));
    let found = found.map_err(|error| WireError::Decode(error.to_string()))?;
    Ok(QueryResult::Traces { found, stats })
}

pub(super) fn encode(value: &impl Serialize) -> Result<Vec<u8>, WireError> {
    postcard::to_extend(value, Vec::with_capacity(INITIAL_BUFFER_BYTES))
        .map_err(|error| WireError::Encode(error.to_string()))
}

/// Initial capacity of the output buffer.
const INITIAL_BUFFER_BYTES: usize = 1 << 10;

pub(super) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, WireError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(WireError::TrailingBytes(rest.len())),
        Err(error) => Err(WireError::Decode(error.to_string())),
    }
}
