//! Reads a table's spill column: the list of its keys, and an index from keys to values. Both are built once and
//! cached, so that loading a key costs time in proportion to its values and not to the size of the column.

use super::PageReader;
use super::cache::{PageCacheEntry, PageCacheKey};
use super::selection::{selected_pages, should_read_whole_column};
use crate::batch::spilled_attributes;
use crate::block::header::{ColumnData, ColumnField, TableMeta};
use crate::block::spilled_keys::{SpilledKeys, SpilledKeysBuilder};
use crate::codec::{PAGE_VALUES, StreamSegments, StringStream};
use crate::rows::{RowSet, StringList};
use common_model::otlp::decode;
use common_model::otlp::view::AttrView;
use common_model::otlp::wire::ProtobufError;
use common_model::value::AttrValue;
use hashbrown::HashMap;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Approximate memory overhead of an entry of [`SpillIndex::keys`], excluding its key and values.
const KEY_OVERHEAD: usize = 96;

/// The spill column of a table.
pub(in crate::block) struct SpillColumn<'t> {
    table: &'t TableMeta,
    pub(in crate::block) number: u16,
    lists: &'t StringStream,
    stored_keys: Option<&'t StreamSegments>,
}

impl<'t> SpillColumn<'t> {
    /// Returns the spill column, or `None` if no row of the table has spilled attributes.
    pub(in crate::block) fn find(table: &'t TableMeta) -> Result<Option<Self>, StorageError> {
        let mut columns = table.columns.iter().zip(0..);
        let Some((column, number)) = columns.find(|(column, _)| matches!(column.field, ColumnField::Spill)) else {
            return Ok(None);
        };
        let ColumnData::Texts(lists) = &column.data else {
            return Err(StorageError::corrupt("block", "a spill column holds no lists"));
        };
        Ok(Some(Self {
            table,
            number,
            lists,
            stored_keys: column.filter.as_ref(),
        }))
    }

    /// Identifies the table within its block.
    fn table_id(&self) -> u16 {
        self.table.layout.stream
    }
}

/// The spilled attributes of some pages of rows, by key.
#[derive(Debug)]
pub(in crate::block) struct SpillIndex {
    /// The rows that were indexed, or `None` if all were.
    coverage: Option<RowSet>,
    /// The encoded `KeyValue` of each attribute.
    messages: StringList,
    /// For each key, the rows that have it in ascending order, each with the index of its first value in `messages`.
    keys: HashMap<String, Vec<(u32, u32)>>,
}

impl SpillIndex {
    fn add(&mut self, row: u32, list: &[u8]) -> Result<(), ProtobufError> {
        for attribute in spilled_attributes(list) {
            let attribute = attribute?;
            let values = self.keys.entry_ref(attribute.key).or_default();
            if values.last().is_none_or(|(last_row, _)| *last_row != row) {
                values.push((row, self.messages.len() as u32));
                self.messages.push(attribute.message);
            }
        }
        Ok(())
    }

    fn covers(&self, selection: &RowSet) -> bool {
        self.coverage.as_ref().is_none_or(|rows| rows.contains_all(selection))
    }

    fn entries<'i>(&'i self, key: &str, selection: &'i RowSet) -> impl Iterator<Item = (u32, u32)> + use<'i> {
        let all = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        all.iter().copied().filter(move |(row, _)| selection.contains(*row))
    }

    /// True if any selected row has `key`.
    pub(in crate::block) fn has_key(&self, key: &str, selection: &RowSet) -> bool {
        self.entries(key, selection).next().is_some()
    }

    /// Returns the first value of `key` in each selected row that has it.
    pub(in crate::block) fn values(
        &self,
        key: &str,
        selection: &RowSet,
    ) -> Result<Vec<(u32, AttrValue)>, ProtobufError> {
        let read = |(row, message): (u32, u32)| {
            let attribute = AttrView::read(self.messages.get(message as usize))?;
            Ok((row, decode::value(&attribute.value)?))
        };
        self.entries(key, selection).map(read).collect()
    }

    /// Approximate memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let keys = self.keys.iter();
        let keys = keys.map(|(key, values)| KEY_OVERHEAD + key.len() + values.capacity() * size_of::<(u32, u32)>());
        self.messages.memory_bytes() + keys.sum::<usize>()
    }
}

impl PageReader<'_> {
    /// Returns the keys of a spill column.
    pub(in crate::block) fn spilled_keys(&mut self, spill: &SpillColumn<'_>) -> Result<Arc<SpilledKeys>, StorageError> {
        if let Some(keys) = self.spilled_keys.get(&spill.table_id()) {
            return Ok(keys.clone());
        }
        let cache_key = PageCacheKey::SpilledKeys(spill.table_id());
        let keys = if let Some(PageCacheEntry::SpilledKeys(keys)) = self.cached(cache_key) {
            keys
        } else {
            let keys = Arc::new(self.read_spilled_keys(spill)?);
            self.insert_cached(cache_key, PageCacheEntry::SpilledKeys(keys.clone()));
            keys
        };
        self.spilled_keys.insert(spill.table_id(), keys.clone());
        Ok(keys)
    }

    fn read_spilled_keys(&mut self, spill: &SpillColumn<'_>) -> Result<SpilledKeys, StorageError> {
        if let Some(stored) = spill.stored_keys {
            let segment = self.segment_for_decoding(stored, stored.chunk_for_value(0))?;
            if let Some(keys) = SpilledKeys::from_bytes(segment.page(0, 1)?.1)? {
                return Ok(keys);
            }
        }
        let mut keys = SpilledKeysBuilder::default();
        self.for_each_spill_list(spill, 0..spill.lists.count, |list| keys.add(list))?;
        Ok(keys.finish())
    }

    /// Returns an index of a spill column that covers at least the selected rows.
    pub(in crate::block) fn spill_index(
        &mut self,
        spill: &SpillColumn<'_>,
        selection: &RowSet,
    ) -> Result<Arc<SpillIndex>, StorageError> {
        let existing = self.spill_indexes.get(&spill.table_id());
        if let Some(index) = existing.filter(|index| index.covers(selection)) {
            return Ok(index.clone());
        }
        let cache_key = PageCacheKey::SpillIndex(spill.table_id());
        let index = if let Some(PageCacheEntry::SpillIndex(index)) = self.cached(cache_key) {
            index.messages.charge_growth_since(0)?;
            index
        } else if should_read_whole_column(selection) {
            let all = RowSet::from_range(spill.table.rows, 0..spill.table.rows);
            let index = Arc::new(SpillIndex {
                coverage: None,
                ..self.build_spill_index(spill, &all)?
            });
            self.insert_cached(cache_key, PageCacheEntry::SpillIndex(index.clone()));
            index
        } else {
            Arc::new(self.build_spill_index(spill, selection)?)
        };
        self.spill_indexes.insert(spill.table_id(), index.clone());
        Ok(index)
    }

    /// Indexes the pages that contain selected rows.
    fn build_spill_index(&mut self, spill: &SpillColumn<'_>, selection: &RowSet) -> Result<SpillIndex, StorageError> {
        let layout = self.layout(spill.table)?;
        let with_lists = self.rows_with_column(spill.table, spill.number)?;
        let mut coverage = RowSet::empty(spill.table.rows);
        let mut index = SpillIndex {
            coverage: None,
            messages: StringList::default(),
            keys: HashMap::new(),
        };
        for page_rows in selected_pages(selection) {
            let page = page_rows.start as usize / PAGE_VALUES;
            let lists = layout.rank(spill.number, page)..layout.rank(spill.number, page + 1);
            let mut rows = page_rows.clone().filter(|row| with_lists.rows().contains(*row));
            let size_before = index.messages.memory_bytes();
            self.for_each_spill_list(spill, lists, |list| {
                rows.next().map_or(Ok(()), |row| index.add(row, list))
            })?;
            index.messages.charge_growth_since(size_before)?;
            coverage.insert_range(page_rows);
        }
        index.messages.shrink_to_fit();
        index.coverage = Some(coverage);
        Ok(index)
    }

    /// Calls `visit` with each spill list in `range`, in order, and stops calling it after the first error.
    fn for_each_spill_list(
        &mut self,
        spill: &SpillColumn<'_>,
        range: Range<u32>,
        mut visit: impl FnMut(&[u8]) -> Result<(), ProtobufError>,
    ) -> Result<(), StorageError> {
        let mut result = Ok(());
        self.for_each_string(spill.lists, range, |list| {
            if result.is_ok() {
                result = visit(list);
            }
        })?;
        Ok(result?)
    }
}
