//! Searches for traces, in one piece or piece by piece: the newest spans are looked at first, so that what is found there is an
//! answer before the rest has been read.

use super::TempoApi;
use super::columns;
use super::error::ApiError;
use super::links;
use super::message::SearchResponse;
use super::plan::{Search, tags};
use super::request::{Call, traceql};
use super::response::{Progress, found_trace};
use super::session::TempoSession;
use common::contract::QueryError;
use common::ids::{TenantId, TraceId};
use common::query::traces::TraceSummary;
use common::query::{Answer, Comparison, Order, Plan, ScanStats, Shape};
use common::schedule::give_way;
use common::time::{TimeRange, UnixNanos};
use std::collections::HashSet;
use std::sync::Arc;

const DEFAULT_LIMIT: usize = 20;
const DEFAULT_SPANS: usize = 3;
const MAX_SPANS: usize = 100;

/// More traces are made into an answer on the threads of queries.
pub(super) const INLINE_TRACES: usize = 100;

/// How a search is answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Answering {
    /// At once, when all is searched
    AtOnce,
    /// In pieces of the time range, the newest first: for clients that show what there is already
    InPieces,
}

/// A search at work.
pub(super) struct Searching {
    asking: TempoSession,
    tenant: TenantId,
    search: Arc<Search>,
    /// Spans that are given of each set
    spans: usize,
    /// Traces that are still wanted
    wanted: usize,
    known: HashSet<TraceId>,
    /// What is still to be searched, the next piece last
    pieces: Vec<TimeRange>,
    progress: Progress,
}

impl Searching {
    /// Begins the search that a call asks for.
    pub(super) async fn begin(api: &TempoApi, call: &Call, answering: Answering) -> Result<Self, ApiError> {
        let wanted = call.number("limit", 1, api.max_traces)?.unwrap_or(DEFAULT_LIMIT);
        let mut spans = match call.number("spss", 0, MAX_SPANS)? {
            None => DEFAULT_SPANS,
            Some(0) => usize::MAX,
            Some(spans) => spans,
        };
        let (query, tags) = (call.params.get("q"), call.params.get("tags"));
        if query.is_some() && tags.is_some() {
            return Err(ApiError::bad_request("either q or tags may be given, not both"));
        }
        let query = query.map(traceql).transpose()?;
        // Zero is no limit: clients send it where nobody has set one.
        let limit = |name| Ok::<_, ApiError>(call.duration(name)?.filter(|nanos| *nanos != 0));
        let (least, most) = (limit("minDuration")?, limit("maxDuration")?);
        if let (Some(least), Some(most)) = (least, most)
            && most < least
        {
            return Err(ApiError::bad_request("maxDuration must not be below minDuration"));
        }
        let range = call.range()?;
        let asking = call.begin(api).await?;
        let mut search = match query {
            Some(query) => Search::new(&links::resolved(&asking, call.tenant, range, query).await?)?,
            None => {
                spans = 0;
                tags::search(tags.unwrap_or_default())?
            }
        };
        if let Some(least) = least {
            search = search.lasting(Comparison::AtLeast, least);
        }
        if let Some(most) = most {
            search = search.lasting(Comparison::AtMost, most);
        }
        let pieces = match answering == Answering::InPieces && search.order == Order::Newest {
            true => newest_last(range, UnixNanos::now()),
            false => vec![range],
        };
        let progress = Progress {
            done: 0,
            parts: pieces.len() as u32,
            ..Progress::whole(ScanStats::default(), false)
        };
        Ok(Self {
            asking,
            tenant: call.tenant,
            search: search.into(),
            spans,
            wanted,
            known: HashSet::new(),
            pieces,
            progress,
        })
    }

    /// What the next piece adds; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<SearchResponse>, ApiError> {
        let Some(range) = self.pieces.pop() else {
            return Ok(None);
        };
        let all = self.known.len() + self.wanted;
        let plan = Plan {
            tenant: self.tenant,
            range,
            filter: self.search.filter.clone(),
            shape: Shape::Summaries(self.search.summaries(all, self.spans)),
        };
        let Answer::Summaries { mut found, stats } = self.asking.ask(plan).await? else {
            return Err(ApiError::unexpected());
        };
        // Traces with older spans, too, are found again: they have been given whole.
        found.retain(|trace| self.known.insert(trace.trace_id));
        found.truncate(self.wanted);
        self.wanted -= found.len();
        let bytes = found.iter().map(TraceSummary::memory_bytes).sum();
        self.asking.hold(bytes, "running a search")?;
        if self.wanted == 0 {
            self.pieces.clear();
        }
        if self.pieces.is_empty() && self.known.is_empty() {
            self.asking.context().partial().check_empty_result()?;
        }
        self.progress.stats.add(&stats);
        self.progress.done = self.progress.parts - self.pieces.len() as u32;
        self.progress.partial = self.asking.is_partial();
        let (search, is_long) = (self.search.clone(), found.len() > INLINE_TRACES);
        let show = move || {
            let traces = found.into_iter().map(|trace| {
                give_way()?;
                Ok(found_trace(&search, trace))
            });
            let mut traces = traces.collect::<Result<Vec<_>, QueryError>>()?;
            columns::of_one_kind(&mut traces)?;
            Ok::<_, QueryError>(traces)
        };
        let traces = match is_long {
            true => self.asking.work(show).await?,
            false => show()?,
        };
        let metrics = Some(self.progress.into());
        Ok(Some(SearchResponse { traces, metrics }))
    }

    /// The call at work, which is to be ended when all is answered.
    pub(super) fn into_asking(self) -> TempoSession {
        self.asking
    }
}

const NANOS_PER_MINUTE: u64 = 60_000_000_000;
/// The first piece is a part of the range, between ten minutes and an hour.
const FIRST_PART: u64 = 16;
const FIRST: (u64, u64) = (10 * NANOS_PER_MINUTE, 60 * NANOS_PER_MINUTE);
/// How many times as long each further piece is: a rare span is not to be looked for in many small ones.
const GROWTH: u64 = 8;

/// The range in pieces, the newest of which comes last and is the shortest.
fn newest_last(range: TimeRange, now: UnixNanos) -> Vec<TimeRange> {
    let (mut pieces, mut end) = (Vec::new(), range.end);
    // Clocks may be ahead, but not by much: what is left of the range after today belongs to the first piece.
    let mut from = range.end.min(now).0;
    let mut length = (from.saturating_sub(range.start.0) / FIRST_PART).clamp(FIRST.0, FIRST.1);
    while from.saturating_sub(range.start.0) > length {
        from -= length;
        let start = UnixNanos(from);
        pieces.push(TimeRange { start, end });
        end = UnixNanos(from - 1);
        length = length.saturating_mul(GROWTH);
    }
    pieces.push(TimeRange { end, ..range });
    pieces.reverse();
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn pieces_cover_the_range_once(start in 0..2_000_000u64, length in 0..2_000_000u64, now in 0..3_000_000u64) {
            let minutes = |minutes: u64| UnixNanos(minutes * NANOS_PER_MINUTE);
            let range = TimeRange::new(minutes(start), minutes(start + length));
            let mut pieces = newest_last(range, minutes(now));
            let newest = pieces.pop().unwrap();
            prop_assert_eq!(newest.end, range.end);
            let oldest = pieces.iter().rev().try_fold(newest, |newer, piece| {
                (piece.end.0 + 1 == newer.start.0 && piece.start <= piece.end).then_some(*piece)
            });
            prop_assert_eq!(oldest.map(|oldest| oldest.start), Some(range.start));
            prop_assert!(pieces.len() < 8, "{pieces:?}");
        }
    }

    #[test]
    fn all_of_time_is_searched_in_few_pieces() {
        let now = UnixNanos::from_secs(1_800_000_000);
        let pieces = newest_last(TimeRange::ALL, now);
        assert!(pieces.len() < 10, "{pieces:?}");
        assert_eq!(pieces.last().unwrap().start.0, now.0 - 60 * NANOS_PER_MINUTE);
    }
}
