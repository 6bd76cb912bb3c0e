//! Reads a table's spill column: the list of its keys, and an index from keys to values. Both are built once and cached, so that loading
//! a key costs time in proportion to its values and not to the size of the column.

use super::Pages;
use super::cache::{Cached, PageKey};
use super::wanted::{wanted_pages, wants_many};
use crate::engine::batch::spilled_attributes;
use crate::engine::block::header::{ColumnData, Field, TableMeta};
use crate::engine::block::spilled_keys::{SpilledKeys, SpilledKeysBuilder};
use crate::engine::codec::{PAGE_VALUES, Segments, TextStream};
use crate::engine::error::StorageError;
use crate::engine::rows::{RowSet, Texts};
use common::otlp::decode;
use common::otlp::view::AttrView;
use common::otlp::wire::WireError;
use common::value::AttrValue;
use hashbrown::HashMap;
use std::ops::Range;
use std::sync::Arc;

/// About what an entry of [`SpillIndex::keys`] takes beside its key and its values.
const KEY_OVERHEAD: usize = 96;

/// The spill column of a table.
pub(in crate::engine::block) struct SpillColumn<'t> {
    table: &'t TableMeta,
    pub(in crate::engine::block) number: u16,
    lists: &'t TextStream,
    stored_keys: Option<&'t Segments>,
}

impl<'t> SpillColumn<'t> {
    /// `None` if no row of the table has spilled attributes.
    pub(in crate::engine::block) fn find(table: &'t TableMeta) -> Result<Option<Self>, StorageError> {
        let mut columns = table.columns.iter().zip(0..);
        let Some((column, number)) = columns.find(|(column, _)| matches!(column.field, Field::Spill)) else {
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
pub(in crate::engine::block) struct SpillIndex {
    /// The rows that were read; `None` if all were
    coverage: Option<RowSet>,
    /// The encoded `KeyValue` of each attribute
    messages: Texts,
    /// For each key the rows that have it, ascending, and the index in `messages` of each row's first value
    keys: HashMap<String, Vec<(u32, u32)>>,
}

impl SpillIndex {
    fn add(&mut self, row: u32, list: &[u8]) -> Result<(), WireError> {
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

    fn covers(&self, want: &RowSet) -> bool {
        self.coverage.as_ref().is_none_or(|rows| rows.contains_all(want))
    }

    fn entries<'i>(&'i self, key: &str, want: &'i RowSet) -> impl Iterator<Item = (u32, u32)> + use<'i> {
        let all = self.keys.get(key).map_or(&[][..], Vec::as_slice);
        all.iter().copied().filter(move |(row, _)| want.contains(*row))
    }

    /// Whether any row of `want` has `key`.
    pub(in crate::engine::block) fn has_key(&self, key: &str, want: &RowSet) -> bool {
        self.entries(key, want).next().is_some()
    }

    /// The first value of `key` in each row of `want` that has it.
    pub(in crate::engine::block) fn values(
        &self,
        key: &str,
        want: &RowSet,
    ) -> Result<Vec<(u32, AttrValue)>, WireError> {
        let read = |(row, message): (u32, u32)| {
            let attribute = AttrView::read(self.messages.get(message as usize))?;
            Ok((row, decode::value(&attribute.value)?))
        };
        self.entries(key, want).map(read).collect()
    }

    /// About how many bytes of memory it holds.
    pub(super) fn size(&self) -> usize {
        let keys = self.keys.iter();
        let keys = keys.map(|(key, values)| KEY_OVERHEAD + key.len() + values.capacity() * size_of::<(u32, u32)>());
        self.messages.size() + keys.sum::<usize>()
    }
}

impl Pages<'_> {
    /// The keys of a spill column.
    pub(in crate::engine::block) fn spilled_keys(
        &mut self,
        spill: &SpillColumn<'_>,
    ) -> Result<Arc<SpilledKeys>, StorageError> {
        if let Some(keys) = self.spilled_keys.get(&spill.table_id()) {
            return Ok(keys.clone());
        }
        let cache_key = PageKey::SpilledKeys(spill.table_id());
        let keys = if let Some(Cached::SpilledKeys(keys)) = self.cached(cache_key) {
            keys
        } else {
            let keys = Arc::new(self.read_spilled_keys(spill)?);
            self.share(cache_key, Cached::SpilledKeys(keys.clone()));
            keys
        };
        self.spilled_keys.insert(spill.table_id(), keys.clone());
        Ok(keys)
    }

    fn read_spilled_keys(&mut self, spill: &SpillColumn<'_>) -> Result<SpilledKeys, StorageError> {
        if let Some(stored) = spill.stored_keys {
            let segment = self.segment_once(stored, stored.chunk_of(0))?;
            if let Some(keys) = SpilledKeys::from_bytes(segment.page(0, 1)?.1, &mut self.unpacker)? {
                return Ok(keys);
            }
        }
        let mut keys = SpilledKeysBuilder::default();
        self.each_spill_list(spill, 0..spill.lists.count, |list| keys.add(list))?;
        Ok(keys.finish())
    }

    /// An index of a spill column that covers at least the rows of `want`.
    pub(in crate::engine::block) fn spill_index(
        &mut self,
        spill: &SpillColumn<'_>,
        want: &RowSet,
    ) -> Result<Arc<SpillIndex>, StorageError> {
        let known = self.spill_indexes.get(&spill.table_id());
        if let Some(index) = known.filter(|index| index.covers(want)) {
            return Ok(index.clone());
        }
        let cache_key = PageKey::SpillIndex(spill.table_id());
        let index = if let Some(Cached::SpillIndex(index)) = self.cached(cache_key) {
            index.messages.hold_since(0)?;
            index
        } else if wants_many(want) {
            let all = RowSet::of_range(spill.table.rows, 0..spill.table.rows);
            let index = Arc::new(SpillIndex {
                coverage: None,
                ..self.build_spill_index(spill, &all)?
            });
            self.share(cache_key, Cached::SpillIndex(index.clone()));
            index
        } else {
            Arc::new(self.build_spill_index(spill, want)?)
        };
        self.spill_indexes.insert(spill.table_id(), index.clone());
        Ok(index)
    }

    /// Indexes the pages that have rows of `want`.
    fn build_spill_index(&mut self, spill: &SpillColumn<'_>, want: &RowSet) -> Result<SpillIndex, StorageError> {
        let layout = self.layout(spill.table)?;
        let with_lists = self.rows_having(spill.table, spill.number)?;
        let mut coverage = RowSet::empty(spill.table.rows);
        let mut index = SpillIndex {
            coverage: None,
            messages: Texts::default(),
            keys: HashMap::new(),
        };
        for page_rows in wanted_pages(want) {
            let page = page_rows.start as usize / PAGE_VALUES;
            let lists = layout.rank(spill.number, page)..layout.rank(spill.number, page + 1);
            let mut rows = page_rows.clone().filter(|row| with_lists.rows().contains(*row));
            let size_before = index.messages.size();
            self.each_spill_list(spill, lists, |list| {
                rows.next().map_or(Ok(()), |row| index.add(row, list))
            })?;
            index.messages.hold_since(size_before)?;
            coverage.insert_range(page_rows);
        }
        index.messages.shrink_to_fit();
        index.coverage = Some(coverage);
        Ok(index)
    }

    /// Calls `visit` with the lists of `range` in order, until it fails.
    fn each_spill_list(
        &mut self,
        spill: &SpillColumn<'_>,
        range: Range<u32>,
        mut visit: impl FnMut(&[u8]) -> Result<(), WireError>,
    ) -> Result<(), StorageError> {
        let mut outcome = Ok(());
        self.each_text(spill.lists, range, |list| {
            if outcome.is_ok() {
                outcome = visit(list);
            }
        })?;
        Ok(outcome?)
    }
}
