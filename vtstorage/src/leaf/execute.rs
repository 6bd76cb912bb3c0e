//! Runs a plan: on the query pool, never on the async runtime's threads.

use super::aggregate::differences::{self, Differing};
use super::aggregate::{self, Aggregation};
use super::query::Query;
use super::stream::{self, Part, PartStream, Parts};
use super::summaries::{SpanGroups, Summaries};
use super::traces::Reach;
use super::{calls, catalogue, columns, rows, search, traces, weights};
use crate::engine::error::StorageError;
use common::contract::{AnswerStream, QueryError};
use common::ids::TraceId;
use common::query::{Answer, FoundTrace, Groups, Plan, Shape};
use common::span::Trace;
use common::wire::{Schema, decode_answer};
use futures::StreamExt as _;
use std::collections::HashSet;
use std::sync::Arc;

/// Whole traces that are read together.
const TRACES_AT_ONCE: usize = 256;

/// Starts a query, whose answer is for this process.
pub(super) fn answers(query: Query) -> Result<AnswerStream, QueryError> {
    let answers = start(query)?.map(|part| match part? {
        Part::Answer(answer) => Ok(answer),
        Part::Encoded(part) => decode_answer(&part, Schema::V1).map_err(|error| QueryError::Storage(error.to_string())),
    });
    Ok(answers.boxed())
}

/// Starts a query. Traces of one that is restricted to an extent come encoded, since they are for other nodes.
pub(super) fn start(query: Query) -> Result<PartStream, QueryError> {
    if query.plan.shape.is_for_browsing() {
        query.context.usage().set_urgent();
    }
    start_in_background(query)
}

/// The same of a query that nobody waits for, whatever its shape.
pub(super) fn start_in_background(mut query: Query) -> Result<PartStream, QueryError> {
    query.context.check()?;
    query.plan.check()?;
    let task = Task::new(&query.plan)?;
    let (pool, context, tenant) = (query.pool.clone(), query.context.clone(), query.tenant());
    // The plans of a request share one memory budget, and a request may continue after one of them has failed or was cancelled.
    query.context = context.scoped();
    let (parts, answer) = stream::channel(query.context.clone());
    let (query, parts) = (Arc::new(query), Arc::new(parts));
    pool.run(tenant, &context, move || {
        let outcome = execute(&query, &parts, task);
        if outcome.is_err() {
            // The stream keeps the scope alive, and the caller may start its next plan before it drops the stream.
            query.context.release(usize::MAX);
        }
        // Whoever sees the end may close the store.
        drop(query);
        parts.end(outcome.map_err(QueryError::from));
    });
    Ok(answer)
}

/// What of a plan's shape is made ready before it runs.
enum Task {
    AsPlanned,
    Aggregate(Arc<Aggregation>),
    Summaries(Box<Summaries>),
    Differences(Arc<Differing>),
    SpanGroups(Box<SpanGroups>),
}

impl Task {
    fn new(plan: &Plan) -> Result<Self, QueryError> {
        Ok(match &plan.shape {
            Shape::Aggregate(query) => Self::Aggregate(Aggregation::new(query)?.into()),
            Shape::Summaries(query) => Self::Summaries(Summaries::new(plan, query)?.into()),
            Shape::Differences(query) => Self::Differences(Differing::new(query, None)?.into()),
            Shape::DifferencesOf(query, only) => Self::Differences(Differing::new(query, Some(only))?.into()),
            Shape::DifferencesOverTime(query, most) => Self::Differences(Differing::over_time(query, *most)?.into()),
            Shape::SpanGroups(what) => Self::SpanGroups(SpanGroups::new(plan, what)?.into()),
            _ => Self::AsPlanned,
        })
    }
}

fn execute(query: &Arc<Query>, parts: &Arc<Parts>, task: Task) -> Result<(), StorageError> {
    query.context.check()?;
    weights::check_asker(query)?;
    weights::mark_thinned_days(query);
    match task {
        Task::AsPlanned => {}
        Task::Summaries(what) => return what.send(query, parts),
        Task::Aggregate(what) => return send_groups(query, parts, aggregate::aggregate(query, what)?),
        Task::SpanGroups(what) => return send_groups(query, parts, what.group(query)?),
        Task::Differences(what) => return send_groups(query, parts, differences::count(query, what)?),
    }
    match &query.plan.shape {
        Shape::TracesById(ids) => {
            let mut seen = HashSet::with_capacity(ids.len());
            let ids: Vec<(u64, TraceId)> = ids.iter().filter(|id| seen.insert(**id)).map(|id| (0, *id)).collect();
            send_traces(query, parts, &ids, Reach::Extent)
        }
        Shape::Search { limit, order } => {
            let found = search::search(query, *limit, *order)?;
            send_traces(query, parts, &found, Reach::Everything)
        }
        Shape::Ranking { limit, order } => {
            let found = search::search(query, *limit, *order)?;
            send_ranking(query, parts, found)
        }
        Shape::Catalogue(question) => Ok(parts.send(catalogue::answer(query, question)?, 0)?),
        Shape::Rows(what) => rows::rows(query, parts, what),
        Shape::ServiceGraph(what) => send_groups(query, parts, aggregate::service_graph(query, what)?),
        Shape::Usage(what) => send_groups(query, parts, aggregate::usage::answer(query, what)?),
        Shape::Columns => {
            let spans = columns::count(query)?;
            let stats = query.take_stats();
            Ok(parts.send(Answer::Columns { spans, stats }, 0)?)
        }
        // Made ready above.
        Shape::Aggregate(_) | Shape::Summaries(_) | Shape::SpanGroups(_) => Ok(()),
        Shape::Differences(_) | Shape::DifferencesOf(..) | Shape::DifferencesOverTime(..) => Ok(()),
        Shape::Calls => {
            let edges = calls::calls(query)?;
            Ok(parts.send(
                Answer::Calls {
                    edges,
                    stats: query.take_stats(),
                },
                0,
            )?)
        }
    }
}

/// Sends groups, which take so many bytes.
fn send_groups(query: &Query, parts: &Parts, (groups, bytes): (Groups, usize)) -> Result<(), StorageError> {
    let stats = query.take_stats();
    Ok(parts.send(Answer::Groups { groups, stats }, bytes)?)
}

/// Reads whole traces and sends them; at least one part, which says what was scanned.
fn send_traces(
    query: &Arc<Query>,
    parts: &Arc<Parts>,
    ranked: &[(u64, TraceId)],
    reach: Reach,
) -> Result<(), StorageError> {
    for ranked in ranked.chunks(TRACES_AT_ONCE) {
        if query.is_restricted() && traces::send_encoded(query, ranked, reach, parts)? {
            continue;
        }
        let ids: Vec<TraceId> = ranked.iter().map(|(_, id)| *id).collect();
        let (traces, bytes) = traces::fetch(query, &ids, reach)?;
        let mut ranks = ranked.iter();
        let rank = |id| ranks.find(|(_, ranked)| *ranked == id).map_or(0, |(rank, _)| *rank);
        let found = with_ranks(traces, rank);
        parts.send(
            Answer::Traces {
                found,
                stats: query.take_stats(),
            },
            bytes,
        )?;
    }
    if ranked.is_empty() {
        parts.send(
            Answer::Traces {
                found: Vec::new(),
                stats: query.take_stats(),
            },
            0,
        )?;
    }
    Ok(())
}

fn send_ranking(query: &Query, parts: &Parts, ranked: Vec<(u64, TraceId)>) -> Result<(), StorageError> {
    let without_spans = |(rank, trace_id)| FoundTrace {
        rank,
        trace: Trace {
            trace_id,
            spans: Vec::new(),
        },
    };
    let found = ranked.into_iter().map(without_spans).collect();
    let stats = query.take_stats();
    Ok(parts.send(Answer::Traces { found, stats }, 0)?)
}

/// `rank` is asked for the traces in their order.
fn with_ranks(traces: Vec<Trace>, mut rank: impl FnMut(TraceId) -> u64) -> Vec<FoundTrace> {
    traces
        .into_iter()
        .map(|trace| FoundTrace {
            rank: rank(trace.trace_id),
            trace,
        })
        .collect()
}
