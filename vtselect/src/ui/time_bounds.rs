//! Finds the time range that a tenant's stored spans cover.

use super::UiApi;
use super::error::UiApiError;
use super::request::UiRequest;
use common_model::ids::TenantId;
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::{
    Column, QueryPlan, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery, SpanField, SpanFilter,
};
use vtselect_runner::query::QuerySession;

/// Span start times, in nanoseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SpanTimeBounds {
    /// The start of the first span, to the [precision](EarliestSpanSearch::precision) of the search
    pub(super) earliest: u64,
    pub(super) latest: u64,
}

/// Returns `None` if the tenant has no spans.
pub(super) async fn span_time_bounds(api: &UiApi, request: &UiRequest) -> Result<Option<SpanTimeBounds>, UiApiError> {
    // Partitions are dropped as a whole, and with some delay.
    let max_age = api
        .process
        .retention(Some(request.tenant))
        .map_or(u64::MAX, |period| period.as_nanos() as u64 + 2 * NANOS_PER_DAY);
    let session = request.begin_strict_session(api).await?;
    let found = find_bounds(&session, request.tenant, max_age).await?;
    session.mark_completed();
    Ok(found)
}

async fn find_bounds(
    session: &QuerySession,
    tenant: TenantId,
    max_age: u64,
) -> Result<Option<SpanTimeBounds>, QueryError> {
    let newest = query_span_start(session, tenant, RowOrder::Newest, TimeRange::ALL).await?;
    let Some(latest) = newest else { return Ok(None) };
    let mut search = EarliestSpanSearch::new(latest, max_age);
    while let Some(range) = search.next_range() {
        search.record_result(range, query_span_start(session, tenant, RowOrder::Any, range).await?);
    }
    Ok(Some(SpanTimeBounds {
        earliest: search.earliest,
        latest,
    }))
}

/// Returns the start time of a span that starts in `range`, if there is one.
async fn query_span_start(
    session: &QuerySession,
    tenant: TenantId,
    order: RowOrder,
    range: TimeRange,
) -> Result<Option<u64>, QueryError> {
    let plan = QueryPlan {
        tenant,
        range,
        filter: SpanFilter::All,
        shape: QueryShape::Rows(RowsQuery {
            projection: RowProjection::Columns(vec![Column::Field(SpanField::Start)]),
            order,
            limit: Some(1),
        }),
    };
    // Each node returns one row.
    Ok(ResultRowBatch::max_number(&session.execute(plan).await?.into_rows()?))
}

const SECOND: u64 = 1_000_000_000;
const HOUR: u64 = 3_600 * SECOND;

/// A binary search for the start time of the first span.
struct EarliestSpanSearch {
    /// No span starts before this time
    lower_bound: u64,
    /// The earliest start time found so far
    earliest: u64,
    latest: u64,
}

impl EarliestSpanSearch {
    /// Starts a search among spans that are at most `max_age` older than the last one, which starts at `latest`.
    fn new(latest: u64, max_age: u64) -> Self {
        Self {
            lower_bound: latest.saturating_sub(max_age),
            earliest: latest,
            latest,
        }
    }

    /// Returns a hundredth of the stored period, but at most an hour.
    fn precision(&self) -> u64 {
        (self.latest.saturating_sub(self.earliest) / 100).clamp(SECOND, HOUR)
    }

    /// Returns the next range to probe for a span, or `None` if the search is complete.
    fn next_range(&self) -> Option<TimeRange> {
        let remaining = self.earliest.saturating_sub(self.lower_bound);
        let middle = self.lower_bound + remaining / 2;
        (remaining > self.precision()).then(|| TimeRange::new(UnixNanos(self.lower_bound), UnixNanos(middle)))
    }

    fn record_result(&mut self, range: TimeRange, start: Option<u64>) {
        match start {
            Some(start) => self.earliest = start.min(range.end.0),
            None => self.lower_bound = range.end.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * HOUR;
    const NOW: u64 = 20_000 * DAY;

    /// Runs the search on spans with these start times. Returns the result and the number of queries.
    fn run_search(max_age: u64, starts: &[u64]) -> (u64, usize) {
        let mut search = EarliestSpanSearch::new(starts.iter().copied().max().unwrap(), max_age);
        let mut queries = 0;
        while let Some(range) = search.next_range() {
            queries += 1;
            let within = starts.iter().find(|start| range.contains(UnixNanos(**start)));
            search.record_result(range, within.copied());
        }
        (search.earliest, queries)
    }

    #[test]
    fn first_span_is_located_within_a_hundredth_of_its_age_and_an_hour() {
        for age in (0..30 * 24 * 4).map(|quarters| quarters * (HOUR / 4)) {
            let first = NOW - age;
            // Unordered, with gaps of hours and of days.
            let starts = [NOW, first + age / 2, first, first + age / 3, first + age / 50];
            let (earliest, queries) = run_search(32 * DAY, &starts);
            let latest = first + (age / 100).min(HOUR);
            assert!((first..=latest).contains(&earliest), "{earliest} for {first}");
            let max_queries = if age > 100 * HOUR { 10 } else { 22 };
            assert!(queries <= max_queries, "{queries} queries");
        }
        let (earliest, queries) = run_search(u64::MAX, &[NOW, NOW - 900 * DAY]);
        assert!(
            earliest <= NOW - 900 * DAY + HOUR && queries <= 20,
            "{earliest}, {queries}"
        );
    }
}
