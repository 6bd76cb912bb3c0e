//! Locates the hidden rows of a restricted query before the graph is computed, so that rollups and cached calls stay in
//! use everywhere else.

use super::{MEMORY_PURPOSE, for_each_int, map_in_parallel};
use crate::leaf::aggregate::matched_rows::MatchedRows;
use crate::leaf::query::LeafQuery;
use common_model::date::Date;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::parts::TimeRanges;
use common_plan::query::{Column, SpanField};
use hashbrown::HashMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};
use vtstorage_format::rows::{RowSet, RowSource};

/// The rows of blocks that must not represent a call.
#[derive(Default)]
pub(super) struct HiddenCalls {
    rows: HashMap<(Date, BlockId), RowSet>,
}

impl HiddenCalls {
    /// Returns the hidden rows and their start times. Their memory stays reserved until the query ends.
    pub(super) fn find(query: &Arc<LeafQuery>) -> Result<(Self, TimeRanges), StorageError> {
        let mut hidden = Self::default();
        let blocks = query.hidden.blocks(query)?;
        let shared = query.clone();
        let found = map_in_parallel(query, blocks.clone(), move |block| {
            shared.read_block(&block, |rows| find_in_block(&shared, rows))
        })?;
        let mut all_starts = Vec::new();
        for (block, found) in blocks.iter().zip(found) {
            if let Some((rows, starts)) = found {
                hidden.rows.insert((block.day, block.id), rows);
                all_starts.extend(starts);
            }
        }
        Ok((hidden, all_starts.into_iter().collect()))
    }

    pub(super) fn rows_of(&self, block: &StoredBlock) -> Option<&RowSet> {
        self.rows.get(&(block.day, block.id))
    }
}

fn find_in_block(
    query: &LeafQuery,
    source: &mut dyn RowSource,
) -> Result<Option<(RowSet, Vec<TimeRange>)>, StorageError> {
    let mut hidden = RowSet::from_range(source.row_count(), source.tenant_rows(query.tenant()));
    source.retain_visible(&mut hidden);
    let mut kept = hidden.clone();
    query.hidden.remove_from(source, query.tenant(), &mut kept)?;
    hidden.subtract(&kept);
    if hidden.is_empty() {
        return Ok(None);
    }
    let bytes = size_of_val(hidden.words()) + hidden.count() as usize * size_of::<TimeRange>();
    query.context.reserve(bytes, MEMORY_PURPOSE)?;
    let loaded = source.load(&Column::Field(SpanField::Start), &hidden)?;
    let mut starts = Vec::new();
    for_each_int(loaded.as_ref(), &MatchedRows::new(&hidden), |_, start| {
        let start = UnixNanos(start.cast_unsigned());
        starts.push(TimeRange::new(start, start));
    });
    Ok(Some((hidden, starts)))
}
