//! Finds and summarizes the traces that satisfy whole-trace conditions.
//!
//! A trace is evaluated with all of its spans, which may be in several blocks and heads. First, candidates are found in
//! rank order, using a single-span condition that lets block statistics rule out blocks. Then the candidates are
//! evaluated until no other trace can enter the result, and the resulting traces are summarized. If the best
//! thousand candidates are not enough, the rest of the time range is processed in `slices`, so that memory usage does
//! not grow with the range.
//!
//! `table` collects what is known about the candidates without loading them. `whole` and `distant` decide how far to
//! search for their [fragments](super::fragments), `locate` finds their rows, and `columns` their roots and durations.
//! `selector` evaluates them column by column, for `groups` and for `prefilter`. `batches` splits the remaining traces
//! into batches that fit into memory, and `load` reads the columns that the conditions need. `pieces` splits a trace that
//! does not fit. If few traces have the requested root, `rare_roots` finds them directly.

mod batches;
mod columns;
mod condition;
mod distant;
mod expression;
mod forest;
mod groups;
mod load;
mod locate;
mod numbered_spans;
mod pieces;
mod prefilter;
mod rare_roots;
mod rows;
mod selector;
mod slices;
mod table;
#[cfg(test)]
mod tests;
mod whole;

pub(super) use columns::NeededColumns;
pub(super) use condition::{SourceTraces, SpanCondition};
pub(super) use distant::DistantSearch;
pub(super) use groups::PreparedSpanGroups;
pub(super) use locate::stored_traces;
pub(super) use rows::{RowLocation, TraceRows, read_unrestricted};
pub(super) use selector::ColumnarSelector;
pub(super) use slices::SourceSlice;
pub(super) use table::TraceTable;

use self::prefilter::TracePrefilter;
use self::rare_roots::RootSearch;
use self::table::TraceTableSpec;
use super::filter::RowFilter;
use super::fragments::{FoundTraces, TraceWindow};
use super::query::LeafQuery;
use super::search;
use super::stream::LeafResultSender;
use super::top::TopTraces;
use common_model::ids::TraceId;
use common_model::threshold::Threshold;
use common_plan::contract::QueryError;
use common_plan::query::traces::{CompiledTraceQuery, PartialSummary, SummariesQuery, TraceSummary};
use common_plan::query::{QueryPlan, QueryResult, SpanFilter, TraceOrder};
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Number of summaries per partial result.
const SUMMARIES_PER_PART: usize = 1_024;

/// The initial number of candidates to search for, and the factor by which it grows whenever they were too few.
const INITIAL_CANDIDATES: Threshold = Threshold::new(256, 8);
const CANDIDATE_GROWTH_FACTOR: usize = 4;

/// Maximum number of ranked candidates, each of which is looked up in the index. Further ones are evaluated slice by
/// slice.
const MAX_RANKED_CANDIDATES: Threshold = Threshold::new(1 << 10, 32);

/// The first slice is small, because a search for the newest traces may end after it.
const FIRST_SLICE_TRACES: Threshold = Threshold::new(1 << 14, 32);

/// A summaries query compiled for execution.
pub(super) struct PreparedSummaries {
    query: SummariesQuery,
    match_query: Arc<PreparedTraceQuery>,
    summary_query: Arc<PreparedTraceQuery>,
    root_search: Option<RootSearch>,
    /// True if every candidate matches, so that none has to be evaluated.
    all_candidates_match: bool,
}

/// The state of the incremental search for candidates.
struct CandidateSearch {
    /// Number of candidates to search for next.
    limit: usize,
    /// Number of leading candidates that were already evaluated.
    evaluated_count: usize,
}

/// True if a candidate with this rank cannot enter `top`. Evaluation never raises a trace's rank, because it can only
/// remove spans.
fn is_below_threshold(rank: u64, top: &TopTraces) -> bool {
    top.threshold().is_some_and(|threshold| rank < threshold)
}

/// A compiled whole-trace query, with its filters compiled for the rows of blocks and heads.
struct PreparedTraceQuery {
    compiled: CompiledTraceQuery,
    filters: Vec<RowFilter>,
    /// Rules out traces that cannot match.
    prefilter: Option<TracePrefilter>,
}

impl PreparedTraceQuery {
    fn new(compiled: CompiledTraceQuery, prefilter: Option<TracePrefilter>) -> Result<Arc<Self>, QueryError> {
        let filters = compiled
            .filters()
            .iter()
            .map(RowFilter::compile)
            .collect::<Result<_, _>>()?;
        Ok(Self {
            compiled,
            filters,
            prefilter,
        }
        .into())
    }

    fn table_spec(&self) -> TraceTableSpec {
        (self.prefilter.as_ref()).map_or(TraceTableSpec::ALL_SPANS, TracePrefilter::table_spec)
    }
}

impl PreparedSummaries {
    /// Fails on an invalid regular expression.
    pub(super) fn new(plan: &QueryPlan, query: &SummariesQuery) -> Result<Self, QueryError> {
        let filter: &SpanFilter = &plan.filter;
        Ok(Self {
            match_query: PreparedTraceQuery::new(
                CompiledTraceQuery::new(filter, query)?,
                TracePrefilter::new(filter, &query.stages)?,
            )?,
            summary_query: PreparedTraceQuery::new(CompiledTraceQuery::with_summaries(filter, query)?, None)?,
            root_search: RootSearch::new(filter, &query.stages)?,
            all_candidates_match: query.stages.is_empty() && !filter.needs_trace(),
            query: query.clone(),
        })
    }

    /// Sends the summaries of the matching traces. Always sends at least one partial result.
    pub(super) fn send(&self, query: &Arc<LeafQuery>, parts: &LeafResultSender) -> Result<(), StorageError> {
        let traces = self.find_best_traces(query)?;
        // Cold spans start earlier than all others, so they cannot enter a full list of the newest traces.
        let has_room = traces.len() < self.query.limit || self.query.order == TraceOrder::Slowest;
        if has_room && query.search_range().matches_overlap {
            query.check_unread(|unread| unread.has_span_lasting_until(query.plan.range.start))?;
        }
        for traces in traces.chunks(SUMMARIES_PER_PART) {
            let found = self.summarize(query, traces)?;
            let bytes = found.iter().map(TraceSummary::memory_bytes).sum();
            query.context.reserve(bytes, "summarising traces")?;
            let stats = query.take_stats();
            parts.send(QueryResult::Summaries { found, stats }, bytes)?;
        }
        if traces.is_empty() {
            let found = Vec::new();
            let stats = query.take_stats();
            parts.send(QueryResult::Summaries { found, stats }, 0)?;
        }
        Ok(())
    }

    /// Returns the summaries of `traces`, in any order.
    fn summarize(&self, query: &Arc<LeafQuery>, traces: &[TraceId]) -> Result<Vec<TraceSummary>, StorageError> {
        let range = query.search_range();
        let window = TraceWindow::around(query, range.times);
        // With each summary, whether it has all the sets and spans that the query asks for.
        let summaries: Arc<Mutex<HashMap<TraceId, (PartialSummary, bool)>>> = Arc::default();
        let shared = summaries.clone();
        let table = TraceTable::build(query, FoundTraces::anywhere(traces), window, TraceTableSpec::ALL_SPANS)?;
        batches::filter_map_traces(query, &self.summary_query, table, None, move |compiled, id, spans| {
            if let Some(piece) = compiled.summarize_piece(id, spans, range) {
                let mut summaries = shared.lock();
                match summaries.get_mut(&id) {
                    Some((summary, is_complete)) => *is_complete &= summary.append(piece),
                    None => _ = summaries.insert(id, (piece, true)),
                }
            }
            Ok(None::<()>)
        })?;
        let mut found = Vec::new();
        for (id, (summary, is_complete)) in summaries.lock().drain() {
            if !is_complete {
                query.context.caveats().add_truncated_trace(id, summary.span_count());
            }
            found.extend(summary.finish());
        }
        Ok(found)
    }

    /// Returns the best matching traces, up to the query's limit.
    fn find_best_traces(&self, query: &Arc<LeafQuery>) -> Result<Vec<TraceId>, StorageError> {
        let SummariesQuery { limit, order, .. } = self.query;
        let ids = |ranked: Vec<(u64, TraceId)>| ranked.into_iter().map(|(_, id)| id).collect();
        if self.all_candidates_match || limit == 0 {
            return Ok(ids(search::search(query, limit, order)?));
        }
        let mut top = TopTraces::new(limit);
        let mut candidates = CandidateSearch {
            limit: limit.saturating_mul(2).max(INITIAL_CANDIDATES.get()),
            evaluated_count: 0,
        };
        let max_ranked = MAX_RANKED_CANDIDATES.get().min(SourceSlice::max_traces(query));
        let mut root_search = self.root_search.as_ref();
        loop {
            let is_ranked = candidates.limit <= max_ranked;
            if is_ranked && self.evaluate_more(query, &mut candidates, &mut top)? {
                break;
            }
            // A frequent root has usually filled the result by now.
            if let Some(search) = root_search.take()
                && let Some(traces) = search.find_traces(query)?
            {
                top.add(self.evaluate_found(query, traces)?);
                break;
            }
            if !is_ranked {
                self.evaluate_slices(query, &mut top)?;
                break;
            }
        }
        Ok(ids(top.into_sorted()))
    }

    /// Searches for more candidates and evaluates them. Returns true if no other trace can enter the result.
    fn evaluate_more(
        &self,
        query: &Arc<LeafQuery>,
        candidates: &mut CandidateSearch,
        top: &mut TopTraces,
    ) -> Result<bool, StorageError> {
        // The search returns the candidates of earlier rounds again, at the start.
        let found = search::search(query, candidates.limit, self.query.order)?;
        let memory = query.context.scoped();
        memory.reserve(found.len() * search::BYTES_PER_TRACE, "looking for traces")?;
        let new = found.iter().skip(candidates.evaluated_count);
        let new = new.take_while(|(rank, _)| !is_below_threshold(*rank, top));
        let new = FoundTraces::anywhere(&Vec::from_iter(new.map(|(_, id)| *id)));
        top.add(self.evaluate_found(query, new)?);
        let is_exhausted = found.len() < candidates.limit;
        // Candidates that have not been found yet rank no higher than the last one.
        let rest_ranks_too_low = found.last().is_some_and(|(rank, _)| is_below_threshold(*rank, top));
        candidates.evaluated_count = found.len();
        candidates.limit = candidates.limit.saturating_mul(CANDIDATE_GROWTH_FACTOR);
        Ok(is_exhausted || rest_ranks_too_low)
    }

    /// Evaluates all candidates that can still enter `top`, slice by slice. Evaluating a trace twice is harmless.
    fn evaluate_slices(&self, query: &Arc<LeafQuery>, top: &mut TopTraces) -> Result<(), StorageError> {
        let order = self.query.order;
        let memory = query.context.scoped();
        let mut reserved_traces = 0;
        for slice in SourceSlice::split_sources(query, FIRST_SLICE_TRACES.get())? {
            if order == TraceOrder::Newest && is_below_threshold(slice.range.end.0, top) {
                break;
            }
            let candidates = slice.candidates(query, order, top.threshold(), self.match_query.table_spec())?;
            top.add(self.evaluate(query, candidates)?);
            let added_traces = top.len().saturating_sub(reserved_traces);
            memory.reserve(added_traces * search::BYTES_PER_TRACE, "looking for traces")?;
            reserved_traces += added_traces;
        }
        Ok(())
    }

    fn evaluate_found(
        &self,
        query: &Arc<LeafQuery>,
        traces: Vec<FoundTraces>,
    ) -> Result<Vec<(TraceId, u64)>, StorageError> {
        let window = TraceWindow::around(query, query.plan.range);
        self.evaluate(
            query,
            TraceTable::build(query, traces, window, self.match_query.table_spec())?,
        )
    }

    /// Evaluates candidates, and returns the matching ones with their ranks.
    fn evaluate(&self, query: &Arc<LeafQuery>, candidates: TraceTable) -> Result<Vec<(TraceId, u64)>, StorageError> {
        let range = query.search_range();
        batches::filter_map_traces(
            query,
            &self.match_query,
            candidates,
            None,
            move |compiled, id, spans| Ok(compiled.evaluate(spans, range).map(|rank| (id, rank))),
        )
    }
}
