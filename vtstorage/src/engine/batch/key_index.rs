//! An index from attribute keys to values, for queries that load most attributes of a batch with many keys. Without it, each key costs
//! a scan of all rows.

use super::gather::Gather;
use super::{CellColumn, SpanBatch, spilled_attributes};
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, RowSet};
use common::otlp::view::ValueView;
use common::schedule::hold;
use common::value::map_keys;
use hashbrown::HashMap;

/// With at most this many columns, scanning the rows for each of them is cheap enough.
const FEW_COLUMNS: usize = 256;

/// The span attributes of a batch, by key.
#[derive(Clone, Debug)]
pub(super) struct KeyIndex<'a> {
    keys: HashMap<&'a str, KeyValues<'a>>,
}

#[derive(Clone, Debug, Default)]
struct KeyValues<'a> {
    /// The first value of each row that has the key, in row order
    values: Vec<(u32, ValueView<'a>)>,
    has_maps: bool,
}

impl<'a> KeyIndex<'a> {
    /// Whether the batch may have so many keys that an index pays off.
    pub(super) fn is_useful(batch: &SpanBatch) -> bool {
        batch.spans.columns.len() > FEW_COLUMNS || batch.spans.column(CellColumn::Spill).is_some()
    }

    pub(super) fn new(batch: &'a SpanBatch) -> Result<Self, StorageError> {
        let mut index = Self { keys: HashMap::new() };
        for row in 0..batch.rows.len() {
            for cell in batch.row_cells(row) {
                match batch.spans.columns.get(usize::from(cell.column)) {
                    Some(CellColumn::Attr(key)) => index.add(row as u32, batch.text(*key), batch.view(cell)),
                    Some(CellColumn::Spill) => {
                        for attribute in spilled_attributes(batch.bytes(cell.text())) {
                            let attribute = attribute?;
                            index.add(row as u32, attribute.key, attribute.value);
                        }
                    }
                    _ => {}
                }
            }
        }
        let values: usize = index.keys.values().map(|key| key.values.capacity()).sum();
        hold(values * size_of::<(u32, ValueView<'_>)>(), "indexing attributes")?;
        Ok(index)
    }

    fn add(&mut self, row: u32, key: &'a str, value: ValueView<'a>) {
        let known = self.keys.entry(key).or_default();
        if known.values.last().is_none_or(|(last_row, _)| *last_row != row) {
            known.values.push((row, value));
            known.has_maps |= matches!(value, ValueView::Map(_));
        }
    }

    /// Whether the index has all values of `key`. It does not look inside maps.
    pub(super) fn covers(&self, key: &str) -> bool {
        !map_keys(key).any(|(map, _)| self.keys.get(map).is_some_and(|known| known.has_maps))
    }

    /// The values of `key` in the rows of `want`.
    pub(super) fn load(&self, key: &str, want: &RowSet) -> Result<Option<Loaded>, StorageError> {
        let mut gather = Gather::default();
        for (row, value) in self.keys.get(key).into_iter().flat_map(|known| &known.values) {
            if want.contains(*row) {
                gather.view(*row, value)?;
            }
        }
        Ok(gather.finish())
    }
}
