//! Conversion of queries and ids to and from protobuf messages.

use super::proto::{self, QueryRequest};
use bytes::Bytes;
use common_cluster::{Extent, ExtentRange, NodeQuery, SlotSet};
use common_model::ids::Epoch;
use common_model::span::sampling::{SamplingRules, SamplingSettings, SamplingSource};
use common_plan::contract::{
    ArrivalWindow, PlanHints, PlanOptions, QueryContext, QueryError, QueryMemoryPool, TraceSizeLimit,
};
use common_plan::wire::{WireError, WireSchema, decode_plan, encode_plan};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum size of an encoded plan.
const MAX_PLAN_BYTES: usize = 3 << 20;

/// Encodes a query together with the remaining limits of its context. The target node must support `schema`.
///
/// # Errors
/// [`QueryError::Invalid`] if the plan is too large, and [`QueryError::Unsupported`] if the schema cannot express it.
pub fn query_to_proto(
    query: &NodeQuery,
    schema: WireSchema,
    context: &QueryContext,
) -> Result<QueryRequest, QueryError> {
    let plan = encode_plan(&query.plan, schema).map_err(|error| match error {
        WireError::Unsupported(_) => QueryError::Unsupported(error.to_string()),
        _ => QueryError::Invalid(error.to_string()),
    })?;
    if plan.len() > MAX_PLAN_BYTES {
        return Err(QueryError::Invalid(format!(
            "the query is larger than {MAX_PLAN_BYTES} bytes"
        )));
    }
    Ok(QueryRequest {
        schema: schema.number(),
        plan: plan.into(),
        version: query.version,
        scope: Some(extent_to_proto(&query.extent)),
        timeout_micros: u64::try_from(context.remaining().as_micros()).unwrap_or(u64::MAX),
        memory_limit: context.memory_limit() as u64,
        last_resort: query.last_resort,
        for_erasure: context.is_for_erasure(),
        counts_rows: context.counts_rows(),
        sampling: context.sampling_rules().map(sampling_to_proto),
        unapplied_sampling: context.unapplied_sampling_rules().map(sampling_to_proto),
        first_version: context.first_version().unwrap_or_default(),
        partial_allowed: context.is_partial_allowed(),
        picks_exemplars: context.picks_exemplars(),
        has_exclusive_traces: context.has_exclusive_traces(),
        names_only: context.is_names_only(),
        matches_overlap: context.options().hints.matches_overlap,
        arrivals: context.options().hints.arrivals.map(arrivals_to_proto),
        enough_groups: context.enough_groups().unwrap_or_default() as u64,
        trace_limit: context.trace_limit().map(|limit| proto::TraceSizeLimit {
            spans: limit.spans as u64,
            bytes: limit.bytes as u64,
        }),
    })
}

/// The inverse of [`query_to_proto`]. Returns the query, the wire schema for its result, and a context with its limits.
/// The memory limit is capped at the per-query limit of `memory`.
///
/// # Errors
/// [`QueryError::Invalid`] if the request is malformed. [`QueryError::Unavailable`] if it uses the schema of another
/// release, so that the caller repeats the handshake with this node.
pub fn query_from_proto(
    request: &QueryRequest,
    memory: &Arc<QueryMemoryPool>,
) -> Result<(NodeQuery, WireSchema, QueryContext), QueryError> {
    let schema = WireSchema::from_number(request.schema).ok_or_else(|| {
        let number = request.schema;
        let problem = if number < WireSchema::OLDEST.number() {
            "too old for this storage node: stop all nodes, upgrade them, and start them"
        } else {
            "too new for this storage node: upgrade the storage nodes first"
        };
        QueryError::Unavailable(format!(
            "the querying node uses wire schema {number}, so its release is {problem}"
        ))
    })?;
    let plan = decode_plan(&request.plan, schema).map_err(|error| QueryError::Invalid(format!("plan: {error}")))?;
    let requested_limit = usize::try_from(request.memory_limit).unwrap_or(usize::MAX);
    let context = QueryContext::with_memory_pool(
        Duration::from_micros(request.timeout_micros),
        requested_limit,
        memory.clone(),
    );
    context.init_first_version(request.first_version);
    let options = PlanOptions {
        partial_allowed: request.partial_allowed,
        for_erasure: request.for_erasure,
        sampling: sampling_from_proto(request.sampling.as_ref())?,
        sampling_by_tenant: None,
        unapplied_sampling: sampling_from_proto(request.unapplied_sampling.as_ref())?,
        trace_limit: request.trace_limit.map(|limit| TraceSizeLimit {
            spans: usize::try_from(limit.spans).unwrap_or(usize::MAX),
            bytes: usize::try_from(limit.bytes).unwrap_or(usize::MAX),
        }),
        hints: PlanHints {
            counts_rows: request.counts_rows,
            names_only: request.names_only,
            matches_overlap: request.matches_overlap,
            picks_exemplars: request.picks_exemplars,
            has_exclusive_traces: request.has_exclusive_traces,
            enough_groups: usize::try_from(request.enough_groups).unwrap_or(usize::MAX),
            is_check: false,
            arrivals: request.arrivals.as_ref().and_then(arrivals_from_proto),
        },
    };
    let query = NodeQuery {
        plan,
        version: request.version,
        extent: extent_from_proto(request.scope.as_ref()).ok_or_else(|| QueryError::Invalid("no scope".to_owned()))?,
        last_resort: request.last_resort,
    };
    Ok((query, schema, context.with_options(options)))
}

fn arrivals_to_proto(window: ArrivalWindow) -> proto::ArrivalWindow {
    let age = |time: Instant| u64::try_from(time.elapsed().as_micros()).unwrap_or(u64::MAX);
    proto::ArrivalWindow {
        since_micros: age(window.since),
        required_since_micros: age(window.required_since),
    }
}

fn arrivals_from_proto(window: &proto::ArrivalWindow) -> Option<ArrivalWindow> {
    let time = |age| Instant::now().checked_sub(Duration::from_micros(age));
    Some(ArrivalWindow {
        since: time(window.since_micros)?,
        required_since: time(window.required_since_micros)?,
    })
}

fn sampling_to_proto(rules: &SamplingRules) -> proto::SamplingSettings {
    let settings = rules.settings();
    proto::SamplingSettings {
        sources: settings.sources.iter().map(ToString::to_string).collect(),
        max_weight: settings.max_weight,
        confirmed: rules.confirmed_weights().map(|weights| proto::ConfirmedWeights {
            weights: weights.iter().copied().collect(),
        }),
    }
}

fn sampling_from_proto(settings: Option<&proto::SamplingSettings>) -> Result<Option<SamplingRules>, QueryError> {
    let Some(settings) = settings else { return Ok(None) };
    let sources = settings.sources.iter().map(|source| source.parse::<SamplingSource>());
    let sources = sources.collect::<Result<Vec<_>, _>>().map_err(|error| {
        QueryError::Invalid(format!(
            "this storage node cannot apply --search.samplingSources: {error}"
        ))
    })?;
    let rules = SamplingRules::new(SamplingSettings::new(sources, settings.max_weight));
    Ok(Some(match &settings.confirmed {
        Some(confirmed) => rules.with_confirmed_weights(confirmed.weights.iter().copied().collect()),
        None => rules,
    }))
}

/// Converts an extent to its message, which the protobuf files call `Scope`.
pub(super) fn extent_to_proto(extent: &Extent) -> proto::Scope {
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

/// The inverse of [`extent_to_proto`].
pub(super) fn extent_from_proto(scope: Option<&proto::Scope>) -> Option<Extent> {
    let scope = scope?;
    let range = |range: &proto::ScopeRange| {
        Some(ExtentRange {
            epochs: (Epoch(range.first_epoch), Epoch(range.last_epoch)),
            slots: SlotSet::from_bytes(&range.slots)?,
        })
    };
    Some(Extent {
        slots: u16::try_from(scope.slots).ok()?,
        ranges: scope.ranges.iter().map(range).collect::<Option<_>>()?,
    })
}

/// Encodes a 128-bit id as big-endian bytes.
pub fn id_to_bytes(id: u128) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

/// The inverse of [`id_to_bytes`].
pub fn id_from_bytes(bytes: &[u8]) -> Option<u128> {
    bytes.try_into().ok().map(u128::from_be_bytes)
}
