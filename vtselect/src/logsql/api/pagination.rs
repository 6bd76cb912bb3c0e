//! Pagination of trace lists. A trace's position depends on its spans, and more spans may arrive while a user is
//! paging. A page therefore starts after a given trace, not at an offset.

use common_model::ids::TraceId;
use common_plan::query::traces::TraceSummary;
use std::fmt;
use std::str::FromStr;
use vtselect_runner::query::ParamError;

/// Maximum number of traces on all pages combined. Each page is found by searching for all traces up to its end.
pub(super) const MAX_LISTED_TRACES: usize = 10_000;

/// Identifies the trace after which a page starts. The default is the first page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) struct TraceListCursor(Option<PageStart>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PageStart {
    /// Number of traces up to and including this one, at the time it was listed.
    listed: usize,
    /// The trace's sort key: [`TraceSummary::rank`].
    rank: u64,
    trace: TraceId,
}

impl PageStart {
    /// True if `found` comes after this position in the list.
    fn is_before(&self, found: &TraceSummary) -> bool {
        (found.rank, self.trace) < (self.rank, found.trace_id)
    }
}

impl TraceListCursor {
    /// Returns the number of traces to search for, so that one more than a page of `limit` is found.
    pub(super) fn search_limit(self, limit: usize) -> usize {
        let listed = self.0.map_or(0, |start| start.listed);
        listed.saturating_add(limit).saturating_add(1).min(MAX_LISTED_TRACES)
    }

    /// Extracts the page from the first `search_limit` traces. Also returns the cursor of the next page, if there is
    /// one.
    pub(super) fn page(
        self,
        found: &[TraceSummary],
        limit: usize,
        search_limit: usize,
    ) -> (&[TraceSummary], Option<Self>) {
        let first = match self.0 {
            Some(start) => found.partition_point(|found| !start.is_before(found)),
            None => 0,
        };
        let end = found.len().min(first.saturating_add(limit));
        let page = found.get(first..end).unwrap_or_default();
        // New traces may have displaced some that belong on this page. Those appear on the next page.
        let has_more = end < found.len() || (found.len() == search_limit && search_limit < MAX_LISTED_TRACES);
        let last = page.last().map(|last| (last.rank, last.trace_id));
        let next = last
            .or(self.0.map(|start| (start.rank, start.trace)))
            .map(|(rank, trace)| PageStart {
                listed: end,
                rank,
                trace,
            });
        (page, next.filter(|_| has_more).map(|next| Self(Some(next))))
    }
}

impl fmt::Display for TraceListCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(PageStart { listed, rank, trace }) => write!(f, "{listed}-{rank}-{trace}"),
            None => Ok(()),
        }
    }
}

impl FromStr for TraceListCursor {
    type Err = ParamError;

    fn from_str(text: &str) -> Result<Self, ParamError> {
        let mut parts = text.splitn(3, '-');
        let mut next = || parts.next().unwrap_or_default();
        let listed = next().parse();
        let rank = next().parse();
        let trace = next().parse();
        match (listed, rank, trace) {
            (Ok(listed), Ok(rank), Ok(trace)) => Ok(Self(Some(PageStart { listed, rank, trace }))),
            _ => Err(ParamError::unexpected(
                "before",
                "the \"next\" value of an earlier trace list",
                text,
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace(rank: u64, id: u8) -> TraceSummary {
        TraceSummary {
            rank,
            trace_id: TraceId([id; 16]),
            ..TraceSummary::default()
        }
    }

    /// Simulates storage: sorts the traces and returns no more than requested.
    fn page(all: &[TraceSummary], cursor: TraceListCursor, limit: usize) -> (Vec<u64>, Option<TraceListCursor>) {
        let search_limit = cursor.search_limit(limit);
        let mut all = all.to_vec();
        all.sort_by(|a, b| (b.rank, a.trace_id).cmp(&(a.rank, b.trace_id)));
        all.truncate(search_limit);
        let (page, next) = cursor.page(&all, limit, search_limit);
        (page.iter().map(|found| found.rank).collect(), next)
    }

    #[test]
    fn each_trace_is_listed_once_while_new_traces_arrive() {
        let mut all = vec![trace(5, 1), trace(4, 1), trace(4, 2), trace(3, 1), trace(1, 1)];
        let (first, next) = page(&all, TraceListCursor::default(), 2);
        assert_eq!(first, [5, 4]);
        let next: TraceListCursor = next.unwrap().to_string().parse().unwrap();
        all.push(trace(9, 1));
        let mut rest = Vec::new();
        let mut next = Some(next);
        while let Some(cursor) = next {
            let found;
            (found, next) = page(&all, cursor, 2);
            rest.extend(found);
        }
        assert_eq!(rest, [4, 3, 1]);
    }

    #[test]
    fn the_last_page_has_no_next() {
        let all = [trace(2, 1), trace(1, 1)];
        assert_eq!(page(&all, TraceListCursor::default(), 2), (vec![2, 1], None));
        assert_eq!(page(&[], TraceListCursor::default(), 2), (vec![], None));
    }

    #[test]
    fn malformed_cursors_are_rejected() {
        for bad in ["5", "1-2", "a-b-c", "-1-2-3"] {
            assert!(bad.parse::<TraceListCursor>().is_err(), "{bad}");
        }
    }
}
