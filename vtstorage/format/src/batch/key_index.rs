//! An index from attribute keys to values, for queries that load most attributes of a batch with many keys. Without it,
//! each key costs a scan of all rows.

use super::collector::ColumnCollector;
use super::{CellColumn, SpanBatch, spilled_attributes};
use crate::rows::{LoadedColumn, RowSet};
use common_model::otlp::view::ValueView;
use common_model::value::map_keys;
use common_plan::schedule::reserve_memory;
use hashbrown::HashMap;
use vtstorage_disk::error::StorageError;

/// With at most this many columns, scanning the rows for each of them is cheap enough.
const MAX_COLUMNS_WITHOUT_INDEX: usize = 256;

/// The span attributes of a batch, by key.
#[derive(Clone, Debug)]
pub(super) struct AttributeKeyIndex<'a> {
    keys: HashMap<&'a str, IndexedKeyValues<'a>>,
}

#[derive(Clone, Debug, Default)]
struct IndexedKeyValues<'a> {
    /// The first value of each row that has the key, in row order.
    values: Vec<(u32, ValueView<'a>)>,
    has_maps: bool,
}

impl<'a> AttributeKeyIndex<'a> {
    /// True if the batch may have enough keys for an index to pay off.
    pub(super) fn is_useful(batch: &SpanBatch) -> bool {
        batch.spans.columns.len() > MAX_COLUMNS_WITHOUT_INDEX || batch.spans.column(CellColumn::Spill).is_some()
    }

    pub(super) fn new(batch: &'a SpanBatch) -> Result<Self, StorageError> {
        let mut index = Self { keys: HashMap::new() };
        for row in 0..batch.rows.len() {
            for cell in batch.row_cells(row) {
                match batch.spans.columns.get(usize::from(cell.column)) {
                    Some(CellColumn::Attr(key)) => index.add(row as u32, batch.string(*key), batch.view(cell)),
                    Some(CellColumn::Spill) => {
                        for attribute in spilled_attributes(batch.bytes(cell.slice())) {
                            let attribute = attribute?;
                            index.add(row as u32, attribute.key, attribute.value);
                        }
                    }
                    _ => {}
                }
            }
        }
        let values: usize = index.keys.values().map(|key| key.values.capacity()).sum();
        reserve_memory(values * size_of::<(u32, ValueView<'_>)>(), "indexing attributes")?;
        Ok(index)
    }

    fn add(&mut self, row: u32, key: &'a str, value: ValueView<'a>) {
        let entry = self.keys.entry(key).or_default();
        if entry.values.last().is_none_or(|(last_row, _)| *last_row != row) {
            entry.values.push((row, value));
            entry.has_maps |= matches!(value, ValueView::Map(_));
        }
    }

    /// True if the index has all values of `key`. Values nested in maps are not indexed.
    pub(super) fn covers(&self, key: &str) -> bool {
        !map_keys(key).any(|(map, _)| self.keys.get(map).is_some_and(|entry| entry.has_maps))
    }

    /// Loads the values of `key` for the selected rows.
    pub(super) fn load(&self, key: &str, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let mut collector = ColumnCollector::default();
        for (row, value) in self.keys.get(key).into_iter().flat_map(|entry| &entry.values) {
            if selection.contains(*row) {
                collector.push_view(*row, value)?;
            }
        }
        Ok(collector.finish())
    }
}
