//! Lists the attribute keys of selected rows of a block. If all rows are selected, the keys come from the header and
//! the list of spilled keys. Otherwise they come from the shapes of the selected rows. Values are read only if they are
//! not [plain](CellKind::is_plain).

use super::presence::count_displayed_attribute;
use super::{BlockRows, relations, values};
use crate::batch::{CellKind, list_origin_keys};
use crate::block::header::{ColumnField, TableMeta};
use crate::block::pages::spill::SpillColumn;
use crate::rows::{AttributeKeySet, KeyListing, RowSet, RowSource};
use common_model::ids::TenantId;
use common_plan::query::{AttrLevel, AttrOwner, collect_nested_keys};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

impl BlockRows<'_> {
    /// Adds the [top-level](KeyListing::TopLevel) keys of a tenant's spans to `names`.
    pub fn attribute_names(
        &mut self,
        tenant: TenantId,
        names: &mut BTreeSet<(AttrLevel, Arc<str>)>,
    ) -> Result<(), StorageError> {
        let mut keys = AttributeKeySet::default();
        self.list_tenant_keys(tenant, KeyListing::TopLevel, &mut keys)?;
        names.extend(keys.by_level());
        Ok(())
    }

    /// Adds the keys of a tenant's spans to `keys`, skipping rows that are not visible to the query.
    pub fn list_tenant_keys(
        &mut self,
        tenant: TenantId,
        listing: KeyListing,
        keys: &mut AttributeKeySet,
    ) -> Result<(), StorageError> {
        let mut selection = RowSet::from_range(self.row_count(), self.tenant_rows(tenant));
        self.retain_visible(&mut selection);
        self.list_keys(&selection, listing, keys)
    }

    /// Adds the keys of the selected rows to `keys`.
    pub fn list_keys(
        &mut self,
        selection: &RowSet,
        listing: KeyListing,
        keys: &mut AttributeKeySet,
    ) -> Result<(), StorageError> {
        if selection.is_empty() {
            return Ok(());
        }
        self.list_origin_keys(AttrLevel::Resource, selection, listing, keys)?;
        self.list_origin_keys(AttrLevel::Scope, selection, listing, keys)?;
        let columns = &self.header().columns;
        if listing == KeyListing::TopLevel {
            return self.for_each_top_level_key(&columns.spans, selection, &mut |key, _| {
                keys.insert(AttrOwner::SPAN, key)
            });
        }
        self.list_displayed_keys(&columns.spans, AttrOwner::SPAN, selection, keys)?;
        let events = self.child_rows(&columns.events, &ColumnField::EventsEnd, selection)?;
        self.list_displayed_keys(&columns.events, AttrOwner::Event, &events, keys)?;
        let links = self.child_rows(&columns.links, &ColumnField::LinksEnd, selection)?;
        self.list_displayed_keys(&columns.links, AttrOwner::Link, &links, keys)
    }

    fn list_origin_keys(
        &mut self,
        level: AttrLevel,
        selection: &RowSet,
        listing: KeyListing,
        keys: &mut AttributeKeySet,
    ) -> Result<(), StorageError> {
        let header = self.header();
        let columns = &header.columns;
        let (listed, numbers, origins) = match level {
            AttrLevel::Scope => (&header.scope_keys, &columns.span.scope, &columns.scopes),
            _ => (&header.resource_keys, &columns.span.resource, &columns.resources),
        };
        let all_selected = selection.is_full();
        // The header does not record which values are maps, so it is not enough to list the displayed keys.
        if all_selected
            && let Some(listed) = listed
            && (listing == KeyListing::TopLevel || listed.is_empty())
        {
            listed.iter().for_each(|key| keys.insert(AttrOwner::Level(level), key));
            return Ok(());
        }
        let mut used = RowSet::empty(origins.count);
        if all_selected {
            used.insert_range(0..origins.count);
        } else {
            let (rows, numbers) = self.load_dense(numbers, selection)?;
            let numbers = rows.row_numbers(numbers.len()).zip(numbers.iter());
            for (_, number) in numbers.filter(|(row, _)| selection.contains(*row)) {
                used.insert(number as u32);
            }
        }
        let origins = self.pages.whole_strings(origins)?;
        for number in used.iter() {
            list_origin_keys(level, origins.get(number as usize), listing, keys)?;
        }
        Ok(())
    }

    /// Returns the rows of the event or link table that belong to the selected spans.
    fn child_rows(&mut self, table: &TableMeta, end: &ColumnField, selection: &RowSet) -> Result<RowSet, StorageError> {
        if selection.is_full() {
            return Ok(RowSet::from_range(table.rows, 0..table.rows));
        }
        let columns = &self.header().columns;
        let mut rows = RowSet::empty(table.rows);
        for ((span, _), row) in relations::child_owners(&mut self.pages, columns, end)?
            .into_iter()
            .zip(0..)
        {
            if selection.contains(span) {
                rows.insert(row);
            }
        }
        Ok(rows)
    }

    fn list_displayed_keys(
        &mut self,
        table: &TableMeta,
        owner: AttrOwner,
        selection: &RowSet,
        keys: &mut AttributeKeySet,
    ) -> Result<(), StorageError> {
        let mut not_plain = Vec::new();
        self.for_each_top_level_key(table, selection, &mut |key, is_plain| {
            if is_plain {
                keys.insert(owner, key);
            } else {
                not_plain.push(key.to_owned());
            }
        })?;
        for key in self.with_inner_keys(table, not_plain, selection)? {
            maybe_yield()?;
            let loaded = self.load_attribute(table, &key, selection)?;
            if loaded.is_some_and(|loaded| count_displayed_attribute(&loaded, selection) > 0) {
                keys.insert(owner, &key);
            }
        }
        Ok(())
    }

    /// Returns the keys that the selected rows of a table may display, including keys nested in maps, in ascending
    /// order.
    pub(super) fn candidate_keys(
        &mut self,
        table: &TableMeta,
        selection: &RowSet,
    ) -> Result<Vec<String>, StorageError> {
        let mut keys = Vec::new();
        let mut not_plain = Vec::new();
        self.for_each_top_level_key(table, selection, &mut |key, is_plain| {
            let list = if is_plain { &mut keys } else { &mut not_plain };
            list.push(key.to_owned());
        })?;
        keys.extend(self.with_inner_keys(table, not_plain, selection)?);
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }

    /// Returns `keys` plus the keys nested in their map values.
    fn with_inner_keys(
        &mut self,
        table: &TableMeta,
        keys: Vec<String>,
        selection: &RowSet,
    ) -> Result<BTreeSet<String>, StorageError> {
        let mut all = BTreeSet::new();
        let mut inner = Vec::new();
        for key in keys {
            maybe_yield()?;
            let loaded = self.load_top_level_attribute(table, &key, selection)?;
            for (_, entries) in loaded.iter().flat_map(values::map_values) {
                collect_nested_keys(&key, entries, &mut inner);
                all.extend(inner.drain(..));
            }
            all.insert(key);
        }
        Ok(all)
    }

    /// Calls `visit` with each key of the selected rows of a table, and with whether it is guaranteed to have a plain
    /// value there. A key with both a column and spilled values is visited twice.
    fn for_each_top_level_key(
        &mut self,
        table: &TableMeta,
        selection: &RowSet,
        visit: &mut dyn FnMut(&str, bool),
    ) -> Result<(), StorageError> {
        let counts = self.column_counts(table, selection)?;
        // For these keys, a spilled value may be a repetition that is hidden by a first value that is not displayed.
        let mut not_plain = BTreeSet::new();
        for (column, _) in table.columns.iter().zip(&counts).filter(|(_, count)| **count > 0) {
            if let ColumnField::Attr(key) = &column.field {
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
        let index = if selection.is_full() {
            None
        } else {
            Some(self.pages.spill_index(&spill, selection)?)
        };
        for (key, kinds) in self.pages.spilled_keys(&spill)?.iter() {
            if index.as_ref().is_none_or(|index| index.has_key(key, selection)) {
                visit(key, kinds.are_plain() && !not_plain.contains(key));
            }
        }
        Ok(())
    }

    /// Returns, for each column of a table, the number of selected rows that have a value in it.
    pub(super) fn column_counts(&mut self, table: &TableMeta, selection: &RowSet) -> Result<Vec<u32>, StorageError> {
        if selection.is_full() {
            return Ok(table.columns.iter().map(|column| column.count).collect());
        }
        let layout = self.pages.layout(table)?;
        let mut rows_by_shape = vec![0u32; layout.shapes.len()];
        let (rows, shapes) = self.load_dense(&table.shapes, selection)?;
        for (row, shape) in rows.row_numbers(shapes.len()).zip(shapes.iter()) {
            if let Some(count) = rows_by_shape.get_mut(shape as usize) {
                *count += u32::from(selection.contains(row));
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
