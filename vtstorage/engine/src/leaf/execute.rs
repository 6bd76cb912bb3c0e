//! Executes a plan on the query pool, never on the async runtime's threads.

use super::aggregate::differences::{self, PreparedDifferences};
use super::aggregate::{self, PreparedAggregation};
use super::query::LeafQuery;
use super::stream::{self, LeafResultPart, LeafResultSender, LeafResultStream};
use super::summaries::{PreparedSpanGroups, PreparedSummaries};
use super::traces::{TraceFetchScope, send_traces};
use super::{catalog, columns, parts, rows, search, weights};
use common_model::ids::TraceId;
use common_model::span::Trace;
use common_model::span::sampling::SamplingRules;
use common_plan::contract::{QueryError, QueryResultStream};
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, QueryShape, RankedTrace};
use common_plan::wire::{WireSchema, decode_result};
use futures::StreamExt as _;
use std::collections::HashSet;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Starts a query whose result is consumed in this process.
pub(super) fn start_local(query: LeafQuery) -> Result<QueryResultStream, QueryError> {
    let results = start(query)?.map(|part| match part? {
        LeafResultPart::Decoded(result) => Ok(result),
        LeafResultPart::Encoded(part) => {
            decode_result(&part, WireSchema::V5).map_err(|error| QueryError::Storage(error.to_string()))
        }
    });
    Ok(results.boxed())
}

/// Starts a query. If it is restricted to an extent, its traces are returned encoded, because they are sent to another
/// node.
pub(super) fn start(query: LeafQuery) -> Result<LeafResultStream, QueryError> {
    if query.plan.shape.is_interactive() {
        query.context.usage().set_urgent();
    }
    start_in_background(query)
}

/// Like `start`, for a query that no user is waiting for. It is never marked urgent, whatever its shape.
pub(super) fn start_in_background(mut query: LeafQuery) -> Result<LeafResultStream, QueryError> {
    query.context.check()?;
    query.plan.check()?;
    let compiled = CompiledShape::new(&query.plan, query.context.sampling_rules())?;
    let pool = query.pool.clone();
    let context = query.context.clone();
    let tenant = query.tenant();
    // The plans of a request share one memory budget, and a request may continue after one of them has failed or was
    // cancelled.
    query.context = context.scoped();
    let (sender, result_stream) = stream::channel(query.context.clone());
    let query = Arc::new(query);
    let sender = Arc::new(sender);
    pool.spawn(tenant, &context, move || {
        let outcome = execute(&query, &sender, compiled);
        if outcome.is_err() {
            // The stream keeps the scope alive, and the caller may start its next plan before it drops the stream.
            query.context.release(usize::MAX);
        }
        // Dropped first, because the consumer may close the store as soon as it sees the end of the stream.
        drop(query);
        sender.end(outcome.map_err(QueryError::from));
    });
    Ok(result_stream)
}

/// The compiled form of a plan's shape, prepared before the plan runs.
enum CompiledShape {
    /// The shape needs no preparation.
    Direct,
    Aggregate(Arc<PreparedAggregation>),
    Summaries(Box<PreparedSummaries>),
    Differences(Arc<PreparedDifferences>),
    SpanGroups(Box<PreparedSpanGroups>),
}

impl CompiledShape {
    fn new(plan: &QueryPlan, sampling: Option<&SamplingRules>) -> Result<Self, QueryError> {
        Ok(match &plan.shape {
            QueryShape::Aggregate(query) => Self::Aggregate(PreparedAggregation::new(query)?.into()),
            QueryShape::Summaries(query) => Self::Summaries(PreparedSummaries::new(plan, query)?.into()),
            QueryShape::Differences(query) => Self::Differences(PreparedDifferences::new(query, None)?.into()),
            QueryShape::DifferencesOf(query, only) => {
                Self::Differences(PreparedDifferences::new(query, Some(only))?.into())
            }
            QueryShape::DifferencesOverTime(query, limit) => {
                Self::Differences(PreparedDifferences::over_time(query, *limit)?.into())
            }
            QueryShape::SpanGroups(spec) => Self::SpanGroups(PreparedSpanGroups::new(plan, spec, sampling)?.into()),
            _ => Self::Direct,
        })
    }
}

fn execute(
    query: &Arc<LeafQuery>,
    sender: &Arc<LeafResultSender>,
    compiled: CompiledShape,
) -> Result<(), StorageError> {
    query.context.check()?;
    weights::flag_downsampled_range(query);
    match compiled {
        CompiledShape::Direct => {}
        CompiledShape::Summaries(spec) => return spec.send(query, sender),
        CompiledShape::Aggregate(spec) => return send_groups(query, sender, aggregate::aggregate(query, spec)?),
        CompiledShape::SpanGroups(spec) => return send_groups(query, sender, spec.execute(query)?),
        CompiledShape::Differences(spec) => {
            return send_groups(query, sender, differences::count_differences(query, spec)?);
        }
    }
    match &query.plan.shape {
        QueryShape::TracesById(ids) => {
            let mut seen = HashSet::with_capacity(ids.len());
            let ids: Vec<(u64, TraceId)> = ids.iter().filter(|id| seen.insert(**id)).map(|id| (0, *id)).collect();
            send_traces(
                query,
                sender,
                &ids,
                TraceFetchScope::Extent,
                query.context.trace_limit(),
            )
        }
        QueryShape::Search { limit, order } => {
            let found = search::search(query, *limit, *order)?;
            let trace_limit = query.context.for_trace_search().trace_limit();
            send_traces(query, sender, &found, TraceFetchScope::AllLocal, trace_limit)
        }
        QueryShape::Ranking { limit, order } => {
            let found = search::search(query, *limit, *order)?;
            send_ranking(query, sender, found)
        }
        QueryShape::Catalog(request) => Ok(sender.send(catalog::query_catalog(query, request)?, 0)?),
        QueryShape::Rows(spec) => rows::send_rows(query, sender, spec),
        QueryShape::ServiceGraph(spec) => send_groups(query, sender, aggregate::service_graph(query, spec)?),
        QueryShape::Usage(spec) => send_groups(query, sender, aggregate::usage::compute_usage(query, spec)?),
        QueryShape::Columns => {
            let spans = columns::count_spans_per_column(query)?;
            let stats = query.take_stats();
            Ok(sender.send(QueryResult::Columns { spans, stats }, 0)?)
        }
        QueryShape::Part(spec) => Ok(sender.send(parts::execute(query, spec)?, 0)?),
        // `LeafQuery::new` has replaced it with the shape that it restricts.
        QueryShape::Restricted(_) => Ok(()),
        // Handled above as a `CompiledShape`.
        QueryShape::Aggregate(_) | QueryShape::Summaries(_) | QueryShape::SpanGroups(_) => Ok(()),
        QueryShape::Differences(_) | QueryShape::DifferencesOf(..) | QueryShape::DifferencesOverTime(..) => Ok(()),
        QueryShape::Reserved(reserved) => match *reserved {},
    }
}

/// Sends groups that occupy `bytes` of reserved memory.
fn send_groups(
    query: &LeafQuery,
    sender: &LeafResultSender,
    (groups, bytes): (AggregateGroups, usize),
) -> Result<(), StorageError> {
    let stats = query.take_stats();
    Ok(sender.send(QueryResult::Groups { groups, stats }, bytes)?)
}

fn send_ranking(query: &LeafQuery, sender: &LeafResultSender, ranked: Vec<(u64, TraceId)>) -> Result<(), StorageError> {
    let without_spans = |(rank, trace_id)| RankedTrace {
        rank,
        trace: Trace {
            trace_id,
            spans: Vec::new(),
        },
    };
    let found = ranked.into_iter().map(without_spans).collect();
    let stats = query.take_stats();
    Ok(sender.send(QueryResult::Traces { found, stats }, 0)?)
}
