//! Lists the attribute keys of some rows of a block. For all rows, the header and the list of spilled keys have them. For fewer, the
//! shapes of those rows tell. Values are read only where they are not [plain](CellKind::is_plain).

use super::present::count_shown;
use super::{BlockRows, nested, values};
use crate::engine::batch::{CellKind, list_origin_keys};
use crate::engine::block::header::{Field, TableMeta};
use crate::engine::block::pages::spill::SpillColumn;
use crate::engine::error::StorageError;
use crate::engine::rows::{KeyListing, KeyOwner, KeySet, RowSet, RowSource};
use common::ids::TenantId;
use common::query::{AttrLevel, inner_keys};
use common::schedule::give_way;
use std::collections::BTreeSet;
use std::sync::Arc;

impl BlockRows<'_> {
    /// Adds the [top-level](KeyListing::TopLevel) keys of a tenant's spans.
    pub fn attribute_names(
        &mut self,
        tenant: TenantId,
        all: &mut BTreeSet<(AttrLevel, Arc<str>)>,
    ) -> Result<(), StorageError> {
        let mut keys = KeySet::default();
        self.list_tenant_keys(tenant, KeyListing::TopLevel, &mut keys)?;
        all.extend(keys.by_level());
        Ok(())
    }

    /// Adds the keys of a tenant's spans, without those of rows that the request is not about.
    pub fn list_tenant_keys(
        &mut self,
        tenant: TenantId,
        listing: KeyListing,
        keys: &mut KeySet,
    ) -> Result<(), StorageError> {
        let mut wanted = RowSet::of_range(self.rows(), self.tenant_rows(tenant));
        self.keep_within(&mut wanted);
        self.list_keys(&wanted, listing, keys)
    }

    /// Adds the keys of the `wanted` rows.
    pub fn list_keys(&mut self, wanted: &RowSet, listing: KeyListing, keys: &mut KeySet) -> Result<(), StorageError> {
        if wanted.is_empty() {
            return Ok(());
        }
        self.list_origin_keys(AttrLevel::Resource, wanted, listing, keys)?;
        self.list_origin_keys(AttrLevel::Scope, wanted, listing, keys)?;
        let columns = &self.header().columns;
        if listing == KeyListing::TopLevel {
            return self.each_top_level_key(&columns.spans, wanted, &mut |key, _| keys.insert(KeyOwner::SPAN, key));
        }
        self.list_shown_keys(&columns.spans, KeyOwner::SPAN, wanted, keys)?;
        let events = self.child_rows(&columns.events, &Field::EventsEnd, wanted)?;
        self.list_shown_keys(&columns.events, KeyOwner::Event, &events, keys)?;
        let links = self.child_rows(&columns.links, &Field::LinksEnd, wanted)?;
        self.list_shown_keys(&columns.links, KeyOwner::Link, &links, keys)
    }

    fn list_origin_keys(
        &mut self,
        level: AttrLevel,
        wanted: &RowSet,
        listing: KeyListing,
        keys: &mut KeySet,
    ) -> Result<(), StorageError> {
        let header = self.header();
        let columns = &header.columns;
        let (listed, numbers, origins) = match level {
            AttrLevel::Scope => (&header.scope_keys, &columns.span.scope, &columns.scopes),
            _ => (&header.resource_keys, &columns.span.resource, &columns.resources),
        };
        let is_whole = wanted.is_full();
        // The header does not say which values are maps, so it cannot tell the keys that are shown.
        if is_whole
            && let Some(listed) = listed
            && (listing == KeyListing::TopLevel || listed.is_empty())
        {
            listed.iter().for_each(|key| keys.insert(KeyOwner::Level(level), key));
            return Ok(());
        }
        let mut used = RowSet::empty(origins.count);
        if is_whole {
            used.insert_range(0..origins.count);
        } else {
            let (rows, numbers) = self.dense(numbers, wanted)?;
            let numbers = rows.row_numbers(numbers.len()).zip(numbers.iter());
            for (_, number) in numbers.filter(|(row, _)| wanted.contains(*row)) {
                used.insert(number as u32);
            }
        }
        let origins = self.pages.whole_texts(origins)?;
        for number in used.iter() {
            list_origin_keys(level, origins.get(number as usize), listing, keys)?;
        }
        Ok(())
    }

    /// The rows of the event or link table that belong to `wanted` spans.
    fn child_rows(&mut self, table: &TableMeta, end: &Field, wanted: &RowSet) -> Result<RowSet, StorageError> {
        if wanted.is_full() {
            return Ok(RowSet::of_range(table.rows, 0..table.rows));
        }
        let spans = &self.header().columns.spans;
        let mut rows = RowSet::empty(table.rows);
        for ((span, _), row) in nested::owners(&mut self.pages, spans, end)?.into_iter().zip(0..) {
            if wanted.contains(span) {
                rows.insert(row);
            }
        }
        Ok(rows)
    }

    fn list_shown_keys(
        &mut self,
        table: &TableMeta,
        owner: KeyOwner,
        wanted: &RowSet,
        keys: &mut KeySet,
    ) -> Result<(), StorageError> {
        let mut not_plain = Vec::new();
        self.each_top_level_key(table, wanted, &mut |key, is_plain| {
            if is_plain {
                keys.insert(owner, key);
            } else {
                not_plain.push(key.to_owned());
            }
        })?;
        for key in self.with_inner_keys(table, not_plain, wanted)? {
            give_way()?;
            let loaded = self.attr(table, &key, wanted)?;
            if loaded.is_some_and(|loaded| count_shown(&loaded, wanted) > 0) {
                keys.insert(owner, &key);
            }
        }
        Ok(())
    }

    /// The keys that `wanted` rows of a table may show, those inside maps included, in ascending order.
    pub(super) fn candidate_keys(&mut self, table: &TableMeta, wanted: &RowSet) -> Result<Vec<String>, StorageError> {
        let mut keys = Vec::new();
        let mut not_plain = Vec::new();
        self.each_top_level_key(table, wanted, &mut |key, is_plain| {
            let list = if is_plain { &mut keys } else { &mut not_plain };
            list.push(key.to_owned());
        })?;
        keys.extend(self.with_inner_keys(table, not_plain, wanted)?);
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }

    /// `keys`, and the keys inside those of their values that are maps.
    fn with_inner_keys(
        &mut self,
        table: &TableMeta,
        keys: Vec<String>,
        wanted: &RowSet,
    ) -> Result<BTreeSet<String>, StorageError> {
        let mut all = BTreeSet::new();
        let mut inner = Vec::new();
        for key in keys {
            give_way()?;
            let loaded = self.own_attr(table, &key, wanted)?;
            for (_, entries) in loaded.iter().flat_map(values::each_map) {
                inner_keys(&key, entries, &mut inner);
                all.extend(inner.drain(..));
            }
            all.insert(key);
        }
        Ok(all)
    }

    /// Calls `visit` with each key that `wanted` rows of a table have, and whether it surely has a plain value there. A key that has a
    /// column and spilled values too is visited twice.
    fn each_top_level_key(
        &mut self,
        table: &TableMeta,
        wanted: &RowSet,
        visit: &mut dyn FnMut(&str, bool),
    ) -> Result<(), StorageError> {
        let counts = self.column_counts(table, wanted)?;
        // The spilled values of these keys may be repeats behind a first value that shows nothing.
        let mut not_plain = BTreeSet::new();
        for (column, _) in table.columns.iter().zip(&counts).filter(|(_, count)| **count > 0) {
            if let Field::Attr(key) = &column.field {
                let is_plain = column.kind.is_some_and(CellKind::is_plain);
                if !is_plain {
                    not_plain.insert(key.as_str());
                }
                visit(key, is_plain);
            }
        }
        let is_used = |spill: &SpillColumn<'_>| counts.get(usize::from(spill.number)).is_some_and(|count| *count > 0);
        let Some(spill) = SpillColumn::find(table)?.filter(is_used) else {
            return Ok(());
        };
        let index = if wanted.is_full() {
            None
        } else {
            Some(self.pages.spill_index(&spill, wanted)?)
        };
        for (key, kinds) in self.pages.spilled_keys(&spill)?.iter() {
            if index.as_ref().is_none_or(|index| index.has_key(key, wanted)) {
                visit(key, kinds.are_plain() && !not_plain.contains(key));
            }
        }
        Ok(())
    }

    /// For each column of a table, the number of `wanted` rows that have a value in it.
    pub(super) fn column_counts(&mut self, table: &TableMeta, wanted: &RowSet) -> Result<Vec<u32>, StorageError> {
        if wanted.is_full() {
            return Ok(table.columns.iter().map(|column| column.count).collect());
        }
        let layout = self.pages.layout(table)?;
        let mut rows_by_shape = vec![0u32; layout.shapes.len()];
        let (rows, shapes) = self.dense(&table.shapes, wanted)?;
        for (row, shape) in rows.row_numbers(shapes.len()).zip(shapes.iter()) {
            if let Some(count) = rows_by_shape.get_mut(shape as usize) {
                *count += u32::from(wanted.contains(row));
            }
        }
        let mut counts = vec![0u32; table.columns.len()];
        for (shape, rows) in layout.shapes.iter().zip(rows_by_shape) {
            for column in shape {
                if let Some(count) = counts.get_mut(usize::from(*column)) {
                    *count += rows;
                }
            }
        }
        Ok(counts)
    }
}
