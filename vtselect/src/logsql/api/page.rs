//! Pages of a list of traces. A trace's place follows from its spans, of which more may come while somebody reads. So a page
//! begins behind a trace, not behind a number of them.

use common::ids::TraceId;
use common::query::traces::TraceSummary;
use std::fmt;
use std::str::FromStr;

/// The most traces on all pages together: each page is found by a search for all traces up to its end.
pub(super) const MOST: usize = 10_000;

/// Behind which trace a page begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) struct Cursor(Option<PageStart>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PageStart {
    /// Traces up to this one, when it was listed
    listed: usize,
    /// What orders the trace: [`TraceSummary::rank`]
    rank: u64,
    trace: TraceId,
}

impl PageStart {
    /// Whether a trace comes later in the list.
    fn is_before(&self, found: &TraceSummary) -> bool {
        (found.rank, self.trace) < (self.rank, found.trace_id)
    }
}

impl Cursor {
    /// How many traces are to be looked for, so that one more than a page of `limit` is found.
    pub(super) fn most(self, limit: usize) -> usize {
        let listed = self.0.map_or(0, |place| place.listed);
        listed.saturating_add(limit).saturating_add(1).min(MOST)
    }

    /// The page out of the first `most` traces, and where the next one begins if there is one.
    pub(super) fn page(self, found: &[TraceSummary], limit: usize, most: usize) -> (&[TraceSummary], Option<Self>) {
        let first = match self.0 {
            Some(place) => found.partition_point(|found| !place.is_before(found)),
            None => 0,
        };
        let end = found.len().min(first.saturating_add(limit));
        let page = found.get(first..end).unwrap_or_default();
        // New traces may have taken the places of those that belong here: these are on the next page.
        let more = end < found.len() || (found.len() == most && most < MOST);
        let last = page.last().map(|last| (last.rank, last.trace_id));
        let next = last
            .or(self.0.map(|place| (place.rank, place.trace)))
            .map(|(rank, trace)| PageStart {
                listed: end,
                rank,
                trace,
            });
        (page, next.filter(|_| more).map(|next| Self(Some(next))))
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(PageStart { listed, rank, trace }) => write!(f, "{listed}-{rank}-{trace}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Cursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.splitn(3, '-');
        let mut next = || parts.next().unwrap_or_default();
        let (listed, rank, trace) = (next().parse(), next().parse(), next().parse());
        match (listed, rank, trace) {
            (Ok(listed), Ok(rank), Ok(trace)) => Ok(Self(Some(PageStart { listed, rank, trace }))),
            _ => Err(format!(
                "before must be the \"next\" value of an earlier trace list; got {text:?}"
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

    /// As storage answers: in their order, and not more than were asked for.
    fn page(all: &[TraceSummary], cursor: Cursor, limit: usize) -> (Vec<u64>, Option<Cursor>) {
        let most = cursor.most(limit);
        let mut all = all.to_vec();
        all.sort_by(|a, b| (b.rank, a.trace_id).cmp(&(a.rank, b.trace_id)));
        all.truncate(most);
        let (page, next) = cursor.page(&all, limit, most);
        (page.iter().map(|found| found.rank).collect(), next)
    }

    #[test]
    fn pages_have_each_trace_once_though_new_ones_come() {
        let mut all = vec![trace(5, 1), trace(4, 1), trace(4, 2), trace(3, 1), trace(1, 1)];
        let (first, next) = page(&all, Cursor::default(), 2);
        assert_eq!(first, [5, 4]);
        let next: Cursor = next.unwrap().to_string().parse().unwrap();
        all.push(trace(9, 1));
        let (mut rest, mut next) = (Vec::new(), Some(next));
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
        assert_eq!(page(&all, Cursor::default(), 2), (vec![2, 1], None));
        assert_eq!(page(&[], Cursor::default(), 2), (vec![], None));
    }

    #[test]
    fn other_texts_are_refused() {
        for bad in ["5", "1-2", "a-b-c", "-1-2-3"] {
            assert!(bad.parse::<Cursor>().is_err(), "{bad}");
        }
    }
}
