//! Whole plans and answers as bytes: postcard of their serde forms. These are of the newest [`Schema`]; where it has changed a
//! type, the form that it had is kept for the earlier ones, and chosen here.

use super::Schema;
use super::error::WireError;
use super::groups_v1::{self, GROUPS};
use super::span_lists::TraceTable;
use super::span_table::TRACES;
use crate::otlp::SharedResources;
use crate::query::{Answer, Plan, ScanStats};
use serde::{Deserialize, Serialize};

/// A plan as a node is asked that knows the schema.
pub fn encode_plan(plan: &Plan, schema: Schema) -> Result<Vec<u8>, WireError> {
    match schema {
        Schema::V1 | Schema::V2 | Schema::V3 => encode(plan),
    }
}

/// Reads [`encode_plan`].
///
/// # Errors
/// For bytes that are no plan, regular expressions that do not compile included.
pub fn decode_plan(bytes: &[u8], schema: Schema) -> Result<Plan, WireError> {
    match schema {
        Schema::V1 | Schema::V2 | Schema::V3 => decode(bytes),
    }
}

/// A part of an answer in the schema of its question. Resources, scopes and texts that repeat over its spans are in it once.
pub fn encode_answer(answer: &Answer, schema: Schema) -> Result<Vec<u8>, WireError> {
    match (schema, answer) {
        (Schema::V1, Answer::Groups { groups, stats }) => encode(&groups_v1::sent(groups, stats)),
        (Schema::V1 | Schema::V2 | Schema::V3, answer) => encode(answer),
    }
}

/// Reads [`encode_answer`].
///
/// # Errors
/// For bytes that are no answer.
pub fn decode_answer(bytes: &[u8], schema: Schema) -> Result<Answer, WireError> {
    match (schema, bytes.split_first()) {
        (Schema::V1, Some((&GROUPS, fields))) => groups_v1::received(decode(fields)?),
        (Schema::V1 | Schema::V2 | Schema::V3, _) => decode(bytes),
    }
}

/// As [`decode_answer`]. Spans of traces share `resources`, which other answers had too.
///
/// # Errors
/// For bytes that are no answer.
pub fn decode_answer_sharing(bytes: &[u8], resources: &SharedResources, schema: Schema) -> Result<Answer, WireError> {
    // Traces have the same form in all schemas: see [`super::SpanWriter`].
    let Some((&TRACES, fields)) = bytes.split_first() else {
        return decode_answer(bytes, schema);
    };
    let (table, stats): (TraceTable<'_>, ScanStats) = decode(fields)?;
    let found = table.read(Some(resources));
    let found = found.map_err(|error| WireError::Decode(error.to_string()))?;
    Ok(Answer::Traces { found, stats })
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>, WireError> {
    postcard::to_extend(value, Vec::with_capacity(FIRST)).map_err(|error| WireError::Encode(error.to_string()))
}

/// Bytes that there is room for from the start.
const FIRST: usize = 1 << 10;

fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, WireError> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(WireError::TooLong(rest.len())),
        Err(error) => Err(WireError::Decode(error.to_string())),
    }
}
