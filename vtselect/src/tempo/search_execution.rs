//! Runs a trace search, either in one step or incrementally. An incremental search reads the newest spans first, so
//! that their matches can be returned before the rest has been read.

use super::TempoApi;
use super::column_types;
use super::comparisons::check_comparisons;
use super::error::TempoApiError;
use super::links;
use super::message::SearchResponse;
use super::request::{TempoCall, parse_traceql};
use super::response::{TempoQueryProgress, to_search_metadata};
use super::session::TempoSession;
use common_model::ids::{TenantId, TraceId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{PlanHints, QueryError};
use common_plan::query::traces::TraceSummary;
use common_plan::query::{CompareOp, QueryPlan, QueryResult, QueryShape, ScanStats, TraceOrder};
use common_plan::schedule::maybe_yield;
use std::collections::HashSet;
use std::sync::Arc;
use vtselect_runner::query::checks::ResultContents;
use vtselect_traceql::plan::{TraceQlSearch, tags};

const DEFAULT_LIMIT: usize = 20;
const DEFAULT_SPANS_PER_SET: usize = 3;
const MAX_SPANS_PER_SET: usize = 100;

/// A response with more traces than this is built on the query thread pool.
pub(super) const MAX_INLINE_TRACES: usize = 100;

/// How search results are delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SearchDelivery {
    /// In one response, after the whole range has been searched.
    Single,
    /// One time subrange at a time, newest first, for clients that display results as they arrive.
    Streaming,
}

/// A search in progress.
pub(super) struct RunningTempoSearch {
    session: TempoSession,
    tenant: TenantId,
    search: Arc<TraceQlSearch>,
    /// Maximum number of spans returned per spanset.
    spans_per_set: usize,
    /// Number of traces left until the limit is reached.
    remaining_traces: usize,
    seen_trace_ids: HashSet<TraceId>,
    range: TimeRange,
    /// Time subranges that remain to be searched. The next one is last.
    subranges: Vec<TimeRange>,
    /// True if spans that started before the time range and last into it also match.
    matches_overlap: bool,
    /// True if `errorCount` includes failed spans whose status is unset.
    counts_failures: bool,
    /// True if traces have their sort key, by which a client can merge the results of several time ranges.
    with_ranks: bool,
    progress: TempoQueryProgress,
}

impl RunningTempoSearch {
    /// Parses the parameters of `call` and starts the search.
    pub(super) async fn begin(
        api: &TempoApi,
        call: &TempoCall,
        delivery: SearchDelivery,
    ) -> Result<Self, TempoApiError> {
        let remaining_traces = call.integer("limit", 1, api.max_traces)?.unwrap_or(DEFAULT_LIMIT);
        let mut spans_per_set = match call.integer("spss", 0, MAX_SPANS_PER_SET)? {
            None => DEFAULT_SPANS_PER_SET,
            Some(0) => usize::MAX,
            Some(spans_per_set) => spans_per_set,
        };
        let query = call.params.get("q");
        let tags = call.params.get("tags");
        if query.is_some() && tags.is_some() {
            return Err(TempoApiError::bad_request("either q or tags may be given, not both"));
        }
        let query = query.map(parse_traceql).transpose()?;
        // Zero means no limit. Clients send it when the field is unset.
        let limit = |name| Ok::<_, TempoApiError>(call.duration(name)?.filter(|nanos| *nanos != 0));
        let min_duration = limit("minDuration")?;
        let max_duration = limit("maxDuration")?;
        if let (Some(min_duration), Some(max_duration)) = (min_duration, max_duration)
            && max_duration < min_duration
        {
            return Err(TempoApiError::bad_request("maxDuration must not be below minDuration"));
        }
        let range = call.range()?;
        let switch = |name: &str, default: bool| match call.params.get(name) {
            None => Ok(default),
            Some("true" | "1") => Ok(true),
            Some("false" | "0") => Ok(false),
            Some(_) => Err(TempoApiError::bad_request(format!("{name}: expected true or false"))),
        };
        let matches_overlap = switch("overlap", true)?;
        let with_ranks = switch("ranks", false)?;
        let counts_failures = match call.params.get("errors") {
            None | Some("status") => false,
            Some("outcome") => true,
            Some(_) => return Err(TempoApiError::bad_request("errors: expected status or outcome")),
        };
        let session = call.begin_session(api).await?;
        let mut search = match query {
            Some(query) => {
                check_comparisons(&query, session.context().caveats());
                TraceQlSearch::new(&links::resolve_links(&session, call.tenant, range, query).await?)?
            }
            None => {
                spans_per_set = 0;
                tags::compile_tag_search(tags.unwrap_or_default())?
            }
        };
        if let Some(min_duration) = min_duration {
            search = search.with_duration_filter(CompareOp::AtLeast, min_duration);
        }
        if let Some(max_duration) = max_duration {
            search = search.with_duration_filter(CompareOp::AtMost, max_duration);
        }
        let is_incremental = delivery == SearchDelivery::Streaming && session.streams_subranges();
        let subranges = if is_incremental && search.order == TraceOrder::Newest {
            split_search_range(range, UnixNanos::now())
        } else {
            vec![range]
        };
        let progress = TempoQueryProgress {
            completed_parts: 0,
            total_parts: subranges.len() as u32,
            ..TempoQueryProgress::complete(ScanStats::default(), false)
        };
        Ok(Self {
            session,
            tenant: call.tenant,
            search: search.into(),
            spans_per_set,
            remaining_traces,
            seen_trace_ids: HashSet::new(),
            range,
            subranges,
            matches_overlap,
            counts_failures,
            with_ranks,
            progress,
        })
    }

    /// Searches the next subrange and returns the new traces, or `None` when the search is finished.
    pub(super) async fn next(&mut self) -> Result<Option<SearchResponse>, TempoApiError> {
        let Some(range) = self.subranges.pop() else {
            return Ok(None);
        };
        let limit = self.seen_trace_ids.len() + self.remaining_traces;
        let mut summaries = self.search.summaries_query(limit, self.spans_per_set);
        if self.counts_failures {
            summaries = summaries.counting_failures();
        }
        let plan = QueryPlan {
            tenant: self.tenant,
            range,
            filter: self.search.filter.clone(),
            shape: QueryShape::Summaries(summaries),
        };
        // Traces are sorted by the start of their matching span, so those that started earlier belong to the last part.
        let hints = PlanHints::for_search(self.matches_overlap && self.subranges.is_empty() && range.start.0 > 0);
        let QueryResult::Summaries { mut found, stats } = self.session.run_plan_with_hints(plan.clone(), hints).await?
        else {
            return Err(TempoApiError::unexpected());
        };
        // A trace that also has older spans is found again. It has already been returned in full.
        found.retain(|trace| self.seen_trace_ids.insert(trace.trace_id));
        found.truncate(self.remaining_traces);
        self.remaining_traces -= found.len();
        let bytes = found.iter().map(TraceSummary::memory_bytes).sum();
        self.session.reserve_memory(bytes, "running a search")?;
        if self.remaining_traces == 0 {
            self.subranges.clear();
        }
        if self.subranges.is_empty() && self.seen_trace_ids.is_empty() {
            self.session.context().caveats().check_empty_result()?;
            let whole_plan = QueryPlan {
                range: self.range,
                ..plan
            };
            self.session.explain_result(&whole_plan, ResultContents::Empty).await;
        }
        // Only at the end, because a partial search without matches is an error.
        if self.subranges.is_empty() {
            self.session.context().caveats().mark_partial_if_truncated();
        }
        self.progress.stats.add(&stats);
        self.progress.completed_parts = self.progress.total_parts - self.subranges.len() as u32;
        self.progress.partial = self.session.is_partial();
        let (search, with_ranks) = (self.search.clone(), self.with_ranks);
        let is_large = found.len() > MAX_INLINE_TRACES;
        let convert = move || {
            let traces = found.into_iter().map(|trace| {
                maybe_yield()?;
                Ok(to_search_metadata(&search, trace, with_ranks))
            });
            let mut traces = traces.collect::<Result<Vec<_>, QueryError>>()?;
            column_types::unify_attribute_types(&mut traces)?;
            Ok::<_, QueryError>(traces)
        };
        let traces = if is_large {
            self.session.run_on_pool(convert).await?
        } else {
            convert()?
        };
        let metrics = Some(self.progress.to_search_metrics(self.session.context().caveats()));
        Ok(Some(SearchResponse { traces, metrics }))
    }

    /// Returns the session, which the caller must finish once the response is complete.
    pub(super) fn into_session(self) -> TempoSession {
        self.session
    }
}

const NANOS_PER_MINUTE: u64 = 60_000_000_000;
/// The first subrange is this fraction of the range, clamped to between ten minutes and one hour.
const FIRST_SUBRANGE_DIVISOR: u64 = 16;
const FIRST_SUBRANGE_BOUNDS: (u64, u64) = (10 * NANOS_PER_MINUTE, 60 * NANOS_PER_MINUTE);
/// Growth factor from one subrange to the next, so that a search for a rare span does not need many small queries.
const SUBRANGE_GROWTH_FACTOR: u64 = 8;

/// Splits `range` into subranges, oldest first. The newest is the shortest.
fn split_search_range(range: TimeRange, now: UnixNanos) -> Vec<TimeRange> {
    let mut subranges = Vec::new();
    let mut end = range.end;
    // Sender clocks may be ahead, but not by much, so any part of the range in the future belongs to the subrange that
    // is searched first.
    let mut from = range.end.min(now).0;
    let mut length = (from.saturating_sub(range.start.0) / FIRST_SUBRANGE_DIVISOR)
        .clamp(FIRST_SUBRANGE_BOUNDS.0, FIRST_SUBRANGE_BOUNDS.1);
    while from.saturating_sub(range.start.0) > length {
        from -= length;
        let start = UnixNanos(from);
        subranges.push(TimeRange { start, end });
        end = UnixNanos(from - 1);
        length = length.saturating_mul(SUBRANGE_GROWTH_FACTOR);
    }
    subranges.push(TimeRange { end, ..range });
    subranges.reverse();
    subranges
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn subranges_cover_the_range_without_overlap(start in 0..2_000_000u64, length in 0..2_000_000u64, now in 0..3_000_000u64) {
            let minutes = |minutes: u64| UnixNanos(minutes * NANOS_PER_MINUTE);
            let range = TimeRange::new(minutes(start), minutes(start + length));
            let mut subranges = split_search_range(range, minutes(now));
            let newest = subranges.pop().unwrap();
            prop_assert_eq!(newest.end, range.end);
            let oldest = subranges.iter().rev().try_fold(newest, |newer, subrange| {
                (subrange.end.0 + 1 == newer.start.0 && subrange.start <= subrange.end).then_some(*subrange)
            });
            prop_assert_eq!(oldest.map(|oldest| oldest.start), Some(range.start));
            prop_assert!(subranges.len() < 8, "{subranges:?}");
        }
    }

    #[test]
    fn unbounded_range_is_split_into_few_subranges() {
        let now = UnixNanos::from_secs(1_800_000_000);
        let subranges = split_search_range(TimeRange::ALL, now);
        assert!(subranges.len() < 10, "{subranges:?}");
        assert_eq!(subranges.last().unwrap().start.0, now.0 - 60 * NANOS_PER_MINUTE);
    }
}
