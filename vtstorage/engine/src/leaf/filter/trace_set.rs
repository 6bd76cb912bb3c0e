//! The trace ids that a filter lists. A small set is looked up id by id in each source. For a large set, the source's
//! trace ids are probed in a hash table instead, so the time per source does not grow with the number of traces in
//! other sources.

use common_model::ids::{TenantId, TraceId};
use hashbrown::HashSet;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{RowSet, RowSource};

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

    fn is_large(&self) -> bool {
        !self.table.is_empty()
    }

    /// Returns the `candidates` that belong to the traces.
    pub(super) fn select(
        &self,
        source: &mut dyn RowSource,
        tenant: TenantId,
        mut candidates: RowSet,
    ) -> Result<RowSet, StorageError> {
        let mut found = RowSet::empty(candidates.row_count());
        if self.is_large() {
            let runs = source.trace_runs(tenant, &candidates)?.into_iter();
            let listed = runs.filter(|(trace, _)| self.table.contains(trace));
            listed.for_each(|(_, rows)| found.insert_range(rows));
        } else {
            for trace in &self.list {
                source
                    .trace_rows(tenant, *trace)?
                    .iter()
                    .for_each(|row| found.insert(*row));
            }
        }
        candidates.intersect(&found);
        Ok(candidates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaf::testing::{TENANT, batch, blocks};
    use common_model::ids::SpanId;
    use common_model::span::Span;
    use vtstorage_format::block::CachePolicy;

    #[test]
    fn rows_of_many_traces_are_found() {
        let id = |number: u64| TraceId(u128::from(number + 1).to_be_bytes());
        let set = TraceIdFilter::new((0..1_000).chain(0..10).map(|number| id(2 * number)).collect());
        assert!(set.is_large() && set.list().len() == 1_000);
        assert!(!TraceIdFilter::new((0..10).map(id).collect()).is_large());
        let span = |number: u64| Span {
            trace_id: id(number / 3),
            span_id: SpanId((number + 1).to_be_bytes()),
            start: common_model::time::UnixNanos(crate::leaf::testing::NOON),
            ..Span::default()
        };
        let spans: Vec<Span> = (0..130).map(span).collect();
        let block = blocks(&[batch(&spans, 1_024).into()], 1_024, 1).0[0].open().unwrap();
        let mut rows = block.rows(CachePolicy::Fill);
        let found = set.select(&mut rows, TENANT, RowSet::from_range(130, 0..100)).unwrap();
        let traces = rows.traces(TENANT).unwrap().into_iter();
        let listed = traces.filter(|(trace, _)| set.list().contains(trace));
        let expected = listed.flat_map(|(_, rows)| rows).filter(|row| *row < 100);
        assert!(found.iter().eq(expected), "{found:?}");
    }
}
