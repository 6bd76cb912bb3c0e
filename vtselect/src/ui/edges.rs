//! How far back the spans of a tenant go.

use super::UiApi;
use super::call::Call;
use super::error::ApiError;
use crate::query::QuerySession;
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::{Answer, Column, Filter, Plan, Projection, RowOrder, RowPart, RowsQuery, Shape, SpanField};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};

/// Starts of spans, in nanoseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Edges {
    /// Of the first span, or of one within the hour after it
    pub(super) earliest: u64,
    pub(super) latest: u64,
}

/// `None` where the tenant has no spans.
pub(super) async fn edges(api: &UiApi, call: &Call) -> Result<Option<Edges>, ApiError> {
    // Days are dropped as a whole, and a little late.
    let kept = api
        .program
        .retention(Some(call.tenant))
        .map_or(u64::MAX, |period| period.as_nanos() as u64 + 2 * NANOS_PER_DAY);
    let session = call.complete(api).await?;
    let found = find(&session, call.tenant, kept).await?;
    session.answered();
    Ok(found)
}

async fn find(session: &QuerySession, tenant: TenantId, kept: u64) -> Result<Option<Edges>, QueryError> {
    let newest = start(session, tenant, RowOrder::Newest, TimeRange::ALL).await?;
    let Some(latest) = newest else { return Ok(None) };
    let mut search = Search::before(latest, kept);
    while let Some(range) = search.asks() {
        search.learns(range, start(session, tenant, RowOrder::Any, range).await?);
    }
    Ok(Some(Edges {
        earliest: search.earliest,
        latest,
    }))
}

/// The start of a span that begins in `range`, if there is one.
async fn start(
    session: &QuerySession,
    tenant: TenantId,
    order: RowOrder,
    range: TimeRange,
) -> Result<Option<u64>, QueryError> {
    let plan = Plan {
        tenant,
        range,
        filter: Filter::All,
        shape: Shape::Rows(RowsQuery {
            projection: Projection::Columns(vec![Column::Field(SpanField::Start)]),
            order,
            limit: Some(1),
        }),
    };
    let Answer::Rows { parts, .. } = session.whole(plan).await? else {
        return Err(QueryError::Storage("the storage response has no rows".to_owned()));
    };
    let parts = parts.iter().filter_map(|part| match part {
        RowPart::Columns(rows) => Some(rows),
        RowPart::Spans(_) => None,
    });
    // Each node gives one.
    let starts = parts.flat_map(|rows| (0..rows.len).filter_map(|row| rows.columns.first()?.get(row)));
    Ok(starts.filter_map(|start| start.to_text().parse().ok()).max())
}

/// How exactly the first span is looked for.
const HOUR: u64 = 3_600_000_000_000;

/// Looks for the first span in halves of the time that it may be in.
struct Search {
    /// Nothing starts before it
    empty: u64,
    /// The first start that is known
    earliest: u64,
}

impl Search {
    /// Of spans that are `kept` for so long, the last of which starts at `latest`.
    fn before(latest: u64, kept: u64) -> Self {
        Self {
            empty: latest.saturating_sub(kept),
            earliest: latest,
        }
    }

    /// Where it has to know of a span, if there is any.
    fn asks(&self) -> Option<TimeRange> {
        let open = self.earliest.saturating_sub(self.empty);
        let middle = self.empty + open / 2;
        (open > HOUR).then(|| TimeRange::new(UnixNanos(self.empty), UnixNanos(middle)))
    }

    fn learns(&mut self, range: TimeRange, start: Option<u64>) {
        match start {
            Some(start) => self.earliest = start.min(range.end.0),
            None => self.empty = range.end.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * HOUR;
    const NOW: u64 = 20_000 * DAY;

    /// What is found where spans have these starts, and with how many questions.
    fn found(kept: u64, starts: &[u64]) -> (u64, usize) {
        let mut search = Search::before(starts.iter().copied().max().unwrap(), kept);
        let mut questions = 0;
        while let Some(range) = search.asks() {
            questions += 1;
            let within = starts.iter().find(|start| range.contains(UnixNanos(**start)));
            search.learns(range, within.copied());
        }
        (search.earliest, questions)
    }

    #[test]
    fn the_first_span_is_found_to_the_hour_wherever_it_is() {
        for age in (0..30 * 24 * 4).map(|quarters| quarters * (HOUR / 4)) {
            let first = NOW - age;
            // In no order, with gaps of hours and of days.
            let starts = [NOW, first + age / 2, first, first + age / 3, first + age / 50];
            let (earliest, questions) = found(32 * DAY, &starts);
            assert!((first..=first + HOUR).contains(&earliest), "{earliest} for {first}");
            assert!(questions <= 10, "{questions} questions");
        }
        let (earliest, questions) = found(u64::MAX, &[NOW, NOW - 900 * DAY]);
        assert!(
            earliest <= NOW - 900 * DAY + HOUR && questions <= 20,
            "{earliest}, {questions}"
        );
    }
}
