//! What the three services share: conditions into plans, traces into messages.

use super::super::envelope::ApiError;
use super::super::expression::{LEVELS, OPERATORS};
use super::super::handlers::{Call, find_dependencies, find_operations, find_services};
use super::super::search::{Conditions, DEFAULT_LIMIT};
use super::super::service::shown;
use super::super::{JaegerApi, adjust};
use super::message::expression::Call as FilterExpression;
use super::message::storage::{
    Dependency, FilterCapabilities, GetCapabilitiesResponse, Operation, SearchCapabilities, ServiceSummary, Time,
    TracesData,
};
use crate::http::with_estimated_header;
use common::contract::QueryContext;
use common::ids::TraceId;
use common::otlp::encode::{by_origin, protobuf};
use common::query::traces::{SpanCounts, SummariesQuery, TraceSummary};
use common::query::{Answer, Order, Plan, Shape};
use common::span::{Span, SpanKind, Trace};
use common::time::{TimeRange, UnixNanos};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Response, Status};

pub(super) type Answers<T> = BoxStream<'static, Result<T, Status>>;

/// Clients take messages of 4 MiB at most, as a rule.
const MESSAGE: usize = 3 << 20;

/// A search in the words of any of the services.
#[derive(Default)]
pub(super) struct Search<'q> {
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

impl Search<'_> {
    /// `shape` is given the limit of traces.
    pub(super) fn plan(self, api: &JaegerApi, call: &Call, shape: impl FnOnce(usize) -> Shape) -> Result<Plan, Status> {
        let given = |text| Some(text).filter(|text: &&str| !text.is_empty());
        let duration = |time: Option<Time>| time.map_or(0, |time| i64::try_from(time.nanos().0).unwrap_or(i64::MAX));
        let conditions = Conditions {
            service: given(self.service),
            operation: given(self.operation),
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
        Ok(Plan {
            tenant: call.tenant()?,
            range: range(self.start, self.end)?,
            filter: conditions.filter_or(self.filter)?,
            shape: shape(limit),
        })
    }
}

pub(super) fn newest(limit: usize) -> Shape {
    Shape::Search {
        limit,
        order: Order::Newest,
    }
}

pub(super) fn summaries_shape(limit: usize) -> Shape {
    Shape::Summaries(SummariesQuery::new(limit, Order::Newest, 0, Vec::new()))
}

/// From the first time on, and before the second. Without them, all of time.
fn range(start: Option<Time>, end: Option<Time>) -> Result<TimeRange, Status> {
    let start = start.map_or(TimeRange::ALL.start, |time| time.nanos());
    let end = end.map_or(TimeRange::ALL.end, |time| UnixNanos(time.nanos().0.saturating_sub(1)));
    match start <= end {
        true => Ok(TimeRange::new(start, end)),
        false => Err(Status::invalid_argument(
            "the end of the time range must be after its start",
        )),
    }
}

impl Time {
    /// Since 1970, or between two times; none is before.
    fn nanos(self) -> UnixNanos {
        let all = i128::from(self.seconds) * 1_000_000_000 + i128::from(self.nanos);
        UnixNanos(u64::try_from(all.max(0)).unwrap_or(u64::MAX))
    }

    pub(super) fn of(nanos: u64) -> Self {
        Self {
            seconds: i64::try_from(nanos / 1_000_000_000).unwrap_or(i64::MAX),
            nanos: i32::try_from(nanos % 1_000_000_000).unwrap_or_default(),
        }
    }
}

/// The traces of a plan, with Jaeger's repairs unless they are wanted as stored.
pub(super) async fn traces(api: &JaegerApi, call: &Call, plan: Plan, raw: bool) -> Result<Vec<Trace>, Status> {
    let (tenant, max_skew) = (plan.tenant, api.max_clock_skew);
    let whole = call.ask(api, plan).await?;
    let Answer::Traces { found, .. } = whole.answer else {
        return Ok(Vec::new());
    };
    if found.is_empty() {
        whole.partial.check_not_found().map_err(ApiError::from)?;
    }
    let mut traces: Vec<Trace> = found.into_iter().map(|found| found.trace).collect();
    if let Some(warning) = whole.partial.warning() {
        adjust::say_incomplete(&mut traces, &warning);
    }
    if raw {
        return Ok(traces);
    }
    let repair = move || {
        for trace in &mut traces {
            adjust::standard(&mut trace.spans, max_skew);
        }
        traces
    };
    let pool = api.runner.pool();
    let repaired = pool.done(tenant, &QueryContext::unlimited(), repair).await;
    repaired.map_err(|error| ApiError::from(error).into())
}

/// Traces one after the other, each in as many messages as it takes. They are written when the client takes them.
pub(super) fn messages<T: Send + 'static>(
    traces: Vec<Trace>,
    write: impl Fn(&[Span]) -> T + Clone + Send + 'static,
    size: impl Fn(&T) -> usize + Clone + Send + 'static,
) -> Answers<T> {
    let of_trace = move |trace: Trace| {
        let mut out = Vec::new();
        cut(&trace.spans, &write, &size, &mut out);
        stream::iter(out.into_iter().map(Ok))
    };
    stream::iter(traces).flat_map(of_trace).boxed()
}

/// What was found, in as many messages as it takes: none where there is nothing.
pub(super) fn found<I, T: Send + 'static>(
    items: &[I],
    write: impl Fn(&[I]) -> T,
    size: impl Fn(&T) -> usize,
) -> Answers<T> {
    let mut out = Vec::new();
    if !items.is_empty() {
        cut(items, &write, &size, &mut out);
    }
    stream::iter(out.into_iter().map(Ok)).boxed()
}

/// Writes items in messages that clients take, in halves where they are too many for one.
fn cut<I, T>(items: &[I], write: &impl Fn(&[I]) -> T, size: &impl Fn(&T) -> usize, out: &mut Vec<T>) {
    let message = write(items);
    if size(&message) <= MESSAGE || items.len() <= 1 {
        out.push(message);
        return;
    }
    drop(message);
    let (first, second) = items.split_at(items.len() / 2);
    cut(first, write, size, out);
    cut(second, write, size, out);
}

/// The traces as OTLP.
pub(super) fn otlp(traces: Vec<Trace>) -> Answers<TracesData> {
    messages(traces, traces_data, |message| message.encoded_len())
}

fn traces_data(spans: &[Span]) -> TracesData {
    let written = protobuf(by_origin(spans));
    // The same message: only its parts are told apart.
    TracesData::decode(written.as_slice()).unwrap_or_default()
}

pub(super) async fn services(api: &JaegerApi, call: &Call) -> Result<Vec<String>, Status> {
    let (services, _) = find_services(api, call).await?;
    Ok(services.into_iter().collect())
}

/// The operations of a service, of one kind if one is given. Those without a kind have the empty text, which only the HTTP API of
/// version 3 shows as another one.
pub(super) async fn operations(
    api: &JaegerApi,
    call: &Call,
    service: &str,
    kind: &str,
) -> Result<Vec<Operation>, Status> {
    let kind = match SpanKind::from_name(&kind.to_ascii_lowercase()) {
        None => return Ok(Vec::new()),
        wanted => wanted.filter(|_| !kind.is_empty()),
    };
    let (found, _) = find_operations(api, call, service, kind).await?;
    // Kinds without a name look alike.
    let operations: BTreeSet<_> = found.iter().map(|of| (&*of.name, of.kind.name())).collect();
    let operation = |(name, kind): (&str, &str)| Operation {
        name: name.to_owned(),
        span_kind: kind.to_owned(),
    };
    Ok(operations.into_iter().map(operation).collect())
}

/// Calls between services; only the metadata have room to say that they are estimated. Both times are needed, as in Jaeger.
pub(super) async fn dependencies(
    api: &JaegerApi,
    call: &Call,
    start: Option<Time>,
    end: Option<Time>,
) -> Result<Response<Vec<Dependency>>, Status> {
    if start.is_none() || end.is_none() {
        return Err(Status::invalid_argument("start_time and end_time are required"));
    }
    let (found, headers) = with_estimated_header(find_dependencies(api, call, range(start, end)?)).await;
    let (edges, _) = found?;
    let dependency = |((parent, child), call_count)| Dependency {
        parent,
        child,
        call_count,
        source: String::new(),
    };
    let edges = edges.into_iter().map(dependency).collect();
    Ok(Response::from_parts(
        MetadataMap::from_headers(headers),
        edges,
        Extensions::new(),
    ))
}

/// The traces of a search without their spans.
pub(super) async fn summaries(api: &JaegerApi, call: &Call, plan: Plan) -> Result<Vec<TraceSummary>, Status> {
    let whole = call.ask(api, plan).await?;
    match whole.answer {
        Answer::Summaries { found, .. } if !found.is_empty() => Ok(found),
        _ => {
            whole.partial.check_not_found().map_err(ApiError::from)?;
            Ok(Vec::new())
        }
    }
}

/// The services of a summary as they are shown.
pub(super) fn services_of(summary: &TraceSummary) -> Vec<ServiceSummary> {
    let mut services: BTreeMap<String, SpanCounts> = BTreeMap::new();
    for (name, counts) in &summary.services {
        let all = services.entry(shown(&**name).into_owned()).or_default();
        all.spans += counts.spans;
        all.errors += counts.errors;
    }
    let service = |(name, counts): (String, SpanCounts)| ServiceSummary {
        name,
        span_count: count(counts.spans),
        error_span_count: count(counts.errors),
    };
    services.into_iter().map(service).collect()
}

/// Service and name of the root.
pub(super) fn root_of(summary: &TraceSummary) -> (String, String) {
    let root = summary.root.as_ref();
    root.map(|root| (shown(&*root.service).into_owned(), root.name.to_string()))
        .unwrap_or_default()
}

pub(super) fn count(spans: u64) -> i32 {
    i32::try_from(spans).unwrap_or(i32::MAX)
}

/// What searches can do, over gRPC and HTTP.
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

/// An id of 16 bytes, or of 8, which are the end of one.
pub(super) fn trace_id(bytes: &[u8]) -> Result<TraceId, Status> {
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

/// The service that all calls share.
pub(super) type Api = Arc<JaegerApi>;
