//! Queries and ids as messages, and back.

use super::proto::{self, QueryRequest};
use crate::cluster::{Extent, ExtentRange, NodeQuery, SlotSet};
use crate::contract::{QueryContext, QueryError, SharedMemory};
use crate::ids::Epoch;
use crate::wire::{Schema, decode_plan, encode_plan};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// The largest plan.
const MAX_PLAN: usize = 3 << 20;

/// A query as a message, with what its context still allows. `schema` is one that the node knows.
///
/// # Errors
/// [`QueryError::Invalid`] for a plan that is too large.
pub fn query_request(query: &NodeQuery, schema: Schema, context: &QueryContext) -> Result<QueryRequest, QueryError> {
    let plan = encode_plan(&query.plan, schema).map_err(|error| QueryError::Invalid(error.to_string()))?;
    if plan.len() > MAX_PLAN {
        return Err(QueryError::Invalid(format!(
            "the query is larger than {MAX_PLAN} bytes"
        )));
    }
    Ok(QueryRequest {
        schema: schema.number(),
        plan: plan.into(),
        version: query.version,
        scope: Some(extent_to(&query.extent)),
        timeout_micros: u64::try_from(context.remaining().as_micros()).unwrap_or(u64::MAX),
        memory_limit: context.memory_limit() as u64,
        last_resort: query.last_resort,
        for_erasure: context.is_for_erasure(),
        counts_rows: context.counts_rows(),
        first_version: context.first_version().unwrap_or_default(),
        partial_allowed: context.is_partial_allowed(),
        names_only: context.is_names_only(),
        enough_groups: context.enough_groups().unwrap_or_default() as u64,
    })
}

/// Reads [`query_request`]: the query, the schema that its answer shall have, and a context with its limits, which are cut to
/// `memory_limit`.
///
/// # Errors
/// [`QueryError::Invalid`] where it is none; [`QueryError::Unavailable`] where it is in a schema of another release, so that
/// the caller greets this node anew.
pub fn query_of(
    request: &QueryRequest,
    memory: &Arc<SharedMemory>,
) -> Result<(NodeQuery, Schema, QueryContext), QueryError> {
    let schema = Schema::of(request.schema).ok_or_else(|| {
        QueryError::Unavailable(format!(
            "this storage node supports the query schemas {:?}, not {}: it runs a different release",
            Schema::offered(),
            request.schema
        ))
    })?;
    let plan = decode_plan(&request.plan, schema).map_err(|error| QueryError::Invalid(format!("plan: {error}")))?;
    let asked = usize::try_from(request.memory_limit).unwrap_or(usize::MAX);
    let context = QueryContext::sharing(Duration::from_micros(request.timeout_micros), asked, memory.clone());
    context.begin_under(request.first_version);
    context.allow_partial(request.partial_allowed);
    if request.for_erasure {
        context.set_for_erasure();
    }
    if request.counts_rows {
        context.set_counts_rows();
    }
    if request.names_only {
        context.set_names_only();
    }
    context.set_enough_groups(usize::try_from(request.enough_groups).unwrap_or(usize::MAX));
    if schema < Schema::V3 {
        context.forbid_weights();
    }
    let query = NodeQuery {
        plan,
        version: request.version,
        extent: extent_of(request.scope.as_ref()).ok_or_else(|| QueryError::Invalid("no scope".to_owned()))?,
        last_resort: request.last_resort,
    };
    Ok((query, schema, context))
}

/// An extent as a message. The protobuf files call it `Scope`.
pub(super) fn extent_to(extent: &Extent) -> proto::Scope {
    let range = |range: &ExtentRange| proto::ScopeRange {
        first_epoch: range.epochs.0.0,
        last_epoch: range.epochs.1.0,
        slots: range.slots.to_bytes().into(),
    };
    proto::Scope {
        slots: extent.slots.into(),
        ranges: extent.ranges.iter().map(range).collect(),
    }
}

/// Reads [`extent_to`].
pub(super) fn extent_of(scope: Option<&proto::Scope>) -> Option<Extent> {
    let scope = scope?;
    let range = |range: &proto::ScopeRange| {
        Some(ExtentRange {
            epochs: (Epoch(range.first_epoch), Epoch(range.last_epoch)),
            slots: slots_of(&range.slots)?,
        })
    };
    Some(Extent {
        slots: u16::try_from(scope.slots).ok()?,
        ranges: scope.ranges.iter().map(range).collect::<Option<_>>()?,
    })
}

/// A set of slots from its bitmap.
pub(super) fn slots_of(bytes: &[u8]) -> Option<SlotSet> {
    SlotSet::from_bytes(bytes)
}

/// A 128-bit id as bytes.
pub fn id_to(id: u128) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

/// Reads [`id_to`].
pub fn id_of(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}
