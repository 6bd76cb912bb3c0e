//! The trace ids that a filter lists. A small set is looked up id by id in each source. For a large set, the source's
//! trace ids are probed in a hash table instead, so the time per source does not grow with the number of traces in
//! other sources.

use super::picker::RowPicker;
use common_model::ids::TraceId;
use hashbrown::HashSet;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet};

/// Maximum number of traces that are looked up in each source. One lookup takes about as long as testing a few hundred
/// rows.
const MAX_TRACE_LOOKUPS: usize = 128;

#[derive(Clone, Debug)]
pub(super) struct TraceIdFilter {
    /// Sorted, without duplicates.
    list: Vec<TraceId>,
    /// The same ids if the set is large, otherwise empty.
    table: HashSet<TraceId>,
}

impl TraceIdFilter {
    pub(super) fn new(mut list: Vec<TraceId>) -> Self {
        list.sort_unstable();
        list.dedup();
        let table = if list.len() > MAX_TRACE_LOOKUPS {
            list.iter().copied().collect()
        } else {
            HashSet::new()
        };
        Self { list, table }
    }

    pub(super) fn list(&self) -> &[TraceId] {
        &self.list
    }

    pub(super) fn is_large(&self) -> bool {
        !self.table.is_empty()
    }

    /// For a large set, returns the `candidates` whose trace id is in it. Returns `None` if `loaded` is not a plain
    /// column of trace ids.
    pub(super) fn select(&self, loaded: &LoadedColumn, candidates: &RowSet) -> Option<RowSet> {
        let LoadedValues::TraceIds(ids) = &loaded.values else {
            return None;
        };
        let picker = RowPicker {
            rows: &loaded.rows,
            candidates,
        };
        // The rows of a trace are consecutive in a block.
        let mut last = (TraceId::default(), false);
        Some(picker.where_candidate(ids, |id| {
            if last.0 != *id {
                last = (*id, self.table.contains(id));
            }
            last.1
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vtstorage_format::rows::LoadedRows;

    #[test]
    fn rows_of_many_traces_are_found() {
        let id = |number: u64| TraceId(u128::from(number + 1).to_be_bytes());
        let set = TraceIdFilter::new((0..1_000).chain(0..10).map(|number| id(2 * number)).collect());
        assert!(set.is_large() && set.list().len() == 1_000);
        assert!(!TraceIdFilter::new((0..10).map(id).collect()).is_large());
        let rows: Vec<u64> = (0..130).map(|row| row / 3).collect();
        let loaded = LoadedColumn {
            rows: LoadedRows::Dense { start: 0 },
            values: LoadedValues::TraceIds(rows.iter().map(|number| id(*number)).collect()),
        };
        let found = set.select(&loaded, &RowSet::from_range(130, 0..100)).unwrap();
        let expected = (0..100).filter(|row| rows[*row as usize].is_multiple_of(2));
        assert!(found.iter().eq(expected), "{found:?}");
    }
}
