//! Code shared by the three gRPC APIs: translates search parameters to query plans and traces to response messages.

use super::message::expression::Call as FilterExpression;
use super::message::storage::{
    Dependency, FilterCapabilities, FindTraceSummariesResponse, GetCapabilitiesResponse, GetDependenciesRequest,
    GetDependenciesResponse, GetOperationsRequest, Operation, SearchCapabilities, ServiceSummary, Time,
    TraceSummary as TraceSummaryMessage, TracesData,
};
use crate::jaeger::envelope::JaegerApiError;
use crate::jaeger::expression::{LEVELS, OPERATORS};
use crate::jaeger::handlers::{JaegerApiCall, MAX_INLINE_SPANS, find_dependencies, find_operations, find_services};
use crate::jaeger::search::{DEFAULT_LIMIT, JaegerSearchConditions};
use crate::jaeger::service::display_name;
use crate::jaeger::{JaegerApi, adjust};
use common_model::ids::TraceId;
use common_model::otlp::encode::{group_by_origin, protobuf};
use common_model::span::{Span, SpanKind, Trace};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::traces::{SpanCounts, SummariesQuery, TraceSummary};
use common_plan::query::{QueryPlan, QueryShape, TraceOrder};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::{Request, Response, Status};
use vtselect_runner::http::{ResponseRenderer, resource_groups};
use vtselect_runner::span_size::spans_bytes;

pub(super) type GrpcResult<T> = Result<Response<T>, Status>;

/// A stream of gRPC response messages.
pub(super) type GrpcResponseStream<T> = BoxStream<'static, Result<T, Status>>;

/// Maximum size of a response message. Clients usually accept at most 4 MiB.
const MAX_MESSAGE_BYTES: usize = 3 << 20;

/// Search parameters common to all three gRPC APIs.
#[derive(Default)]
pub(super) struct JaegerGrpcSearch<'q> {
    pub(super) service: &'q str,
    pub(super) operation: &'q str,
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) start: Option<Time>,
    pub(super) end: Option<Time>,
    pub(super) min_duration: Option<Time>,
    pub(super) max_duration: Option<Time>,
    pub(super) depth: i32,
    pub(super) filter: Option<&'q FilterExpression>,
}

impl JaegerGrpcSearch<'_> {
    /// Builds the query plan. `shape` is called with the maximum number of traces.
    pub(super) fn into_plan(
        self,
        api: &JaegerApi,
        call: &JaegerApiCall,
        shape: impl FnOnce(usize) -> QueryShape,
    ) -> Result<QueryPlan, Status> {
        let non_empty = |text| Some(text).filter(|text: &&str| !text.is_empty());
        let duration = |time: Option<Time>| time.map_or(0, |time| i64::try_from(time.to_nanos().0).unwrap_or(i64::MAX));
        let conditions = JaegerSearchConditions {
            service: non_empty(self.service),
            operation: non_empty(self.operation),
            min_duration: duration(self.min_duration),
            max_duration: duration(self.max_duration),
            tags: self.attributes,
        };
        if conditions.has_swapped_durations() {
            return Err(Status::invalid_argument("duration_max is less than duration_min"));
        }
        let limit = match usize::try_from(self.depth) {
            Ok(0) | Err(_) => DEFAULT_LIMIT.min(api.max_traces),
            Ok(depth) if depth <= api.max_traces => depth,
            Ok(depth) => {
                let message = format!("search_depth {depth} exceeds --search.maxTraces={}", api.max_traces);
                return Err(Status::invalid_argument(message));
            }
        };
        Ok(QueryPlan {
            tenant: call.tenant()?,
            range: time_range(self.start, self.end)?,
            filter: conditions.to_filter_with_expression(self.filter)?,
            shape: shape(limit),
        })
    }
}

pub(super) fn search_shape(limit: usize) -> QueryShape {
    QueryShape::Search {
        limit,
        order: TraceOrder::Newest,
    }
}

pub(super) fn summaries_shape(limit: usize) -> QueryShape {
    QueryShape::Summaries(SummariesQuery::new(limit, TraceOrder::Newest, 0, Vec::new()))
}

/// Returns the half-open range `[start, end)`. A missing bound is unlimited.
fn time_range(start: Option<Time>, end: Option<Time>) -> Result<TimeRange, Status> {
    let start = start.map_or(TimeRange::ALL.start, |time| time.to_nanos());
    // Go clients send the zero value of `time.Time`, which is in the year 1, for a time that is not set.
    let end = end.filter(|time| time.seconds > 0).map_or(TimeRange::ALL.end, |time| {
        UnixNanos(time.to_nanos().0.saturating_sub(1))
    });
    if start <= end {
        Ok(TimeRange::new(start, end))
    } else {
        Err(Status::invalid_argument(
            "the end of the time range must be after its start",
        ))
    }
}

impl Time {
    /// Converts a Unix timestamp or a duration to nanoseconds. Negative values become 0.
    fn to_nanos(self) -> UnixNanos {
        let total = i128::from(self.seconds) * 1_000_000_000 + i128::from(self.nanos);
        UnixNanos(u64::try_from(total.max(0)).unwrap_or(u64::MAX))
    }

    pub(super) fn from_nanos(nanos: u64) -> Self {
        Self {
            seconds: i64::try_from(nanos / 1_000_000_000).unwrap_or(i64::MAX),
            nanos: i32::try_from(nanos % 1_000_000_000).unwrap_or_default(),
        }
    }
}

/// The traces of a query result, before Jaeger's adjustments.
pub(super) struct GrpcTraces {
    traces: Vec<Trace>,
    /// `None` if the traces are not adjusted.
    max_clock_skew: Option<Duration>,
    renderer: ResponseRenderer,
}

/// Like [`fetch_traces`], for a single trace that must exist.
pub(super) async fn fetch_trace(
    api: &JaegerApi,
    call: &JaegerApiCall,
    id: TraceId,
    raw: bool,
) -> Result<GrpcTraces, Status> {
    let found = fetch_traces(api, call, QueryPlan::traces_by_id(call.tenant()?, vec![id]), raw).await?;
    if found.traces.is_empty() {
        return Err(JaegerApiError::trace_not_found().into());
    }
    Ok(found)
}

/// Runs `plan` and returns its traces, to be sent with Jaeger's adjustments unless `raw` is true.
pub(super) async fn fetch_traces(
    api: &JaegerApi,
    call: &JaegerApiCall,
    plan: QueryPlan,
    raw: bool,
) -> Result<GrpcTraces, Status> {
    let tenant = plan.tenant;
    let output = call.run_query(api, plan).await?;
    let found = output.result.into_traces().map_err(JaegerApiError::from)?;
    if found.is_empty() {
        output.caveats.check_not_found().map_err(JaegerApiError::from)?;
    }
    let mut traces: Vec<Trace> = found.into_iter().map(|found| found.trace).collect();
    adjust::add_caveat_warnings(&mut traces, &output.caveats);
    Ok(GrpcTraces {
        traces,
        max_clock_skew: (!raw).then_some(api.max_clock_skew),
        renderer: api.runner.renderer(tenant),
    })
}

/// Streams the traces in order, each split into as many messages as needed. A message is built only when the client
/// reads it. `write` returns `None` as soon as a message exceeds the given size.
pub(super) fn stream_traces<T: Send + 'static>(
    found: GrpcTraces,
    write: fn(&[Span], usize) -> Option<T>,
) -> Result<GrpcResponseStream<T>, Status> {
    let GrpcTraces {
        traces,
        max_clock_skew,
        renderer,
    } = found;
    let bytes = spans_bytes(traces.iter().flat_map(|trace| &trace.spans));
    let adjust_renderer = renderer.clone();
    let messages = stream::iter(traces)
        .then(move |trace| adjusted(trace.spans, max_clock_skew, adjust_renderer.clone()))
        .map_ok(move |spans| stream::iter(split_into_messages(spans, write)).map(Ok::<T, QueryError>))
        .try_flatten();
    let to_status = |error: QueryError| Status::from(JaegerApiError::from(error));
    let messages = renderer.stream_messages(bytes, messages.boxed()).map_err(to_status)?;
    Ok(messages.map_err(to_status).boxed())
}

/// Adjustments may copy resources, so only one trace at a time is adjusted.
async fn adjusted(
    mut spans: Vec<Span>,
    max_clock_skew: Option<Duration>,
    renderer: ResponseRenderer,
) -> Result<Vec<Span>, QueryError> {
    let Some(max_clock_skew) = max_clock_skew else {
        return Ok(spans);
    };
    let is_small = spans.len() <= MAX_INLINE_SPANS;
    let adjust_spans = move || {
        adjust::apply_all(&mut spans, max_clock_skew);
        spans
    };
    if is_small {
        Ok(adjust_spans())
    } else {
        renderer.run_on_pool(adjust_spans).await
    }
}

/// Streams summaries in as many messages as needed. The stream is empty if there are none.
pub(super) fn stream_summaries(
    found: &[TraceSummary],
    encode_id: fn(TraceId) -> Vec<u8>,
) -> GrpcResponseStream<FindTraceSummariesResponse> {
    let write = |found: &[TraceSummary], max_bytes: usize| {
        let summaries = found
            .iter()
            .map(|summary| to_summary_message(summary, encode_id))
            .collect();
        Some(FindTraceSummariesResponse { summaries }).filter(|message| message.encoded_len() <= max_bytes)
    };
    let mut out = Vec::new();
    if !found.is_empty() {
        out.extend(split_into_messages(found, write));
    }
    stream::iter(out.into_iter().map(Ok)).boxed()
}

/// Encodes `items` as messages within `MAX_MESSAGE_BYTES`, halving them while they do not fit.
fn split_into_messages<I, T>(
    items: impl AsRef<[I]>,
    write: impl Fn(&[I], usize) -> Option<T>,
) -> impl Iterator<Item = T> {
    let mut pending = vec![(0_usize, items.as_ref().len())];
    std::iter::from_fn(move || {
        loop {
            let (start, end) = pending.pop()?;
            let max_bytes = if end - start > 1 { MAX_MESSAGE_BYTES } else { usize::MAX };
            if let Some(message) = write(items.as_ref().get(start..end)?, max_bytes) {
                return Some(message);
            }
            let middle = start.midpoint(end);
            pending.extend([(middle, end), (start, middle)]);
        }
    })
}

/// Streams the traces as OTLP.
pub(super) fn stream_otlp(traces: GrpcTraces) -> Result<GrpcResponseStream<TracesData>, Status> {
    stream_traces(traces, traces_data)
}

fn traces_data(spans: &[Span], max_bytes: usize) -> Option<TracesData> {
    let mut message = TracesData::default();
    let mut bytes = 0;
    for group in resource_groups(&group_by_origin(spans)) {
        let encoded = protobuf(group.iter().copied());
        bytes += encoded.len();
        if bytes > max_bytes {
            return None;
        }
        // `TracesData` has the same wire format, so decoding only splits the message into its parts, and cannot fail.
        _ = message.merge(encoded.as_slice());
    }
    Some(message)
}

pub(super) async fn fetch_services<T: Sync>(api: &JaegerApi, request: &Request<T>) -> Result<Vec<String>, Status> {
    let call = JaegerApiCall::from_grpc(request, "GetServices");
    let (services, _) = find_services(api, &call).await?;
    Ok(services.into_iter().collect())
}

/// Returns the operations of a service, filtered by span kind if the request has one. Operations without a kind have an
/// empty string as their kind; only the v3 HTTP API substitutes another kind.
pub(super) async fn fetch_operations(
    api: &JaegerApi,
    request: &Request<GetOperationsRequest>,
) -> Result<Vec<Operation>, Status> {
    let call = JaegerApiCall::from_grpc(request, "GetOperations");
    let GetOperationsRequest { service, span_kind } = request.get_ref();
    let kind = match SpanKind::from_name(&span_kind.to_ascii_lowercase()) {
        None => return Ok(Vec::new()),
        parsed => parsed.filter(|_| !span_kind.is_empty()),
    };
    let (found, _) = find_operations(api, &call, service, kind).await?;
    // Deduplicate, because all kinds without a name map to the same empty string.
    let operations: BTreeSet<_> = found
        .iter()
        .map(|operation| (&*operation.name, operation.kind.name()))
        .collect();
    let operation = |(name, kind): (&str, &str)| Operation {
        name: name.to_owned(),
        span_kind: kind.to_owned(),
    };
    Ok(operations.into_iter().map(operation).collect())
}

/// Returns the calls between services. Both times are required, as in Jaeger.
pub(super) async fn fetch_dependencies(
    api: &JaegerApi,
    request: &Request<GetDependenciesRequest>,
) -> Result<GetDependenciesResponse, Status> {
    let call = JaegerApiCall::from_grpc(request, "GetDependencies");
    let GetDependenciesRequest { start_time, end_time } = *request.get_ref();
    if start_time.is_none() || end_time.is_none() {
        return Err(Status::invalid_argument("start_time and end_time are required"));
    }
    let (edges, _) = find_dependencies(api, &call, time_range(start_time, end_time)?).await?;
    let dependency = |((parent, child), call_count)| Dependency {
        parent,
        child,
        call_count,
        source: String::new(),
    };
    let dependencies = edges.into_iter().map(dependency).collect();
    Ok(GetDependenciesResponse { dependencies })
}

/// Returns the summaries of the traces that a search finds, without their spans.
pub(super) async fn fetch_summaries(
    api: &JaegerApi,
    call: &JaegerApiCall,
    plan: QueryPlan,
) -> Result<Vec<TraceSummary>, Status> {
    let output = call.run_query(api, plan).await?;
    let found = output.result.into_summaries().map_err(JaegerApiError::from)?;
    if found.is_empty() {
        output.caveats.check_not_found().map_err(JaegerApiError::from)?;
    }
    Ok(found)
}

/// Returns the span counts of a summary by service display name.
fn service_summaries(summary: &TraceSummary) -> Vec<ServiceSummary> {
    let mut services: BTreeMap<String, SpanCounts> = BTreeMap::new();
    for (name, counts) in &summary.services {
        let totals = services.entry(display_name(&**name).into_owned()).or_default();
        totals.spans += counts.spans;
        totals.errors += counts.errors;
    }
    let service = |(name, counts): (String, SpanCounts)| ServiceSummary {
        name,
        span_count: saturating_i32(counts.spans),
        error_span_count: saturating_i32(counts.errors),
    };
    services.into_iter().map(service).collect()
}

fn to_summary_message(summary: &TraceSummary, encode_id: fn(TraceId) -> Vec<u8>) -> TraceSummaryMessage {
    let root = summary.root.as_ref();
    let names = root.map(|root| (display_name(&*root.service).into_owned(), root.name.to_string()));
    let (root_service_name, root_operation_name) = names.unwrap_or_default();
    let counts = summary.counts();
    TraceSummaryMessage {
        trace_id: encode_id(summary.trace_id),
        root_service_name,
        root_operation_name,
        min_start_time_unix_nano: summary.start.0,
        max_end_time_unix_nano: summary.end.0,
        span_count: saturating_i32(counts.spans),
        error_span_count: saturating_i32(counts.errors),
        orphan_span_count: saturating_i32(summary.orphans),
        services: service_summaries(summary),
    }
}

fn saturating_i32(spans: u64) -> i32 {
    i32::try_from(spans).unwrap_or(i32::MAX)
}

/// Returns the search capabilities common to gRPC and HTTP.
pub(crate) fn capabilities() -> GetCapabilitiesResponse {
    let search = SearchCapabilities {
        without_service_name: true,
        same_span_conjunction: true,
        filter: Some(FilterCapabilities {
            levels: LEVELS.map(str::to_owned).into(),
            operators: OPERATORS.map(str::to_owned).into(),
        }),
    };
    GetCapabilitiesResponse { search: Some(search) }
}

/// Parses a 16-byte trace id, or an 8-byte id as its lower half.
pub(super) fn trace_id_from_bytes(bytes: &[u8]) -> Result<TraceId, Status> {
    let mut id = [0; 16];
    match (bytes.len(), id.split_at_mut(8)) {
        (8, (_, end)) => end.copy_from_slice(bytes),
        (16, _) => id.copy_from_slice(bytes),
        (other, _) => {
            let message = format!("a trace id must be 16 bytes, got {other}");
            return Err(Status::invalid_argument(message));
        }
    }
    Ok(TraceId(id))
}
