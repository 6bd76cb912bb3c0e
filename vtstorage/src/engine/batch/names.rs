//! Lists the attribute keys of some rows of a batch from their cells, without building spans.

use super::source::origin_view;
use super::{BatchRows, Cell, CellColumn, CellKind, CellTable, Origin, SpanBatch, SpanReader, SpanRow};
use super::{read_attributes, spilled_attributes};
use crate::engine::error::StorageError;
use crate::engine::rows::{KeyListing, KeyOwner, KeySet, RowSet};
use common::otlp::wire::WireError;
use common::query::{AttrLevel, own_attributes, present_keys};

impl BatchRows<'_> {
    /// Adds the keys of the `wanted` rows.
    pub fn list_keys(&self, wanted: &RowSet, listing: KeyListing, keys: &mut KeySet) -> Result<(), StorageError> {
        let batch = self.batch;
        for resource in self.used_origins(&batch.resources, wanted, |row| row.resource) {
            list_origin_keys(AttrLevel::Resource, resource, listing, keys)?;
        }
        for scope in self.used_origins(&batch.scopes, wanted, |row| row.scope) {
            list_origin_keys(AttrLevel::Scope, scope, listing, keys)?;
        }
        let mut spans = TableKeyLister::new(batch, &batch.spans, KeyOwner::SPAN, listing);
        let mut events = TableKeyLister::new(batch, &batch.event_cells, KeyOwner::Event, listing);
        let mut links = TableKeyLister::new(batch, &batch.link_cells, KeyOwner::Link, listing);
        let mut reader = SpanReader::new(batch);
        for row in wanted.iter().map(|row| row as usize) {
            let mut is_complete = spans.add_row(batch.row_cells(row), keys)?;
            if listing == KeyListing::Shown {
                for event in batch.row_events(row) {
                    is_complete &= events.add_row(batch.event_cells(event), keys)?;
                }
                for link in batch.row_links(row) {
                    is_complete &= links.add_row(batch.link_cells(link), keys)?;
                }
            }
            if !is_complete {
                for column in own_attributes(&reader.span(row)?) {
                    keys.insert_column(&column);
                }
            }
        }
        Ok(())
    }

    /// The resources or scopes that the `wanted` rows refer to.
    fn used_origins<'o>(&self, origins: &'o [Origin], wanted: &RowSet, number: fn(&SpanRow) -> u32) -> Vec<&'o Origin> {
        let mut used = RowSet::empty(origins.len() as u32);
        let rows = wanted.iter().filter_map(|row| self.batch.rows.get(row as usize));
        rows.for_each(|row| used.insert(number(row)));
        used.iter().filter_map(|origin| origins.get(origin as usize)).collect()
    }
}

/// Adds the keys of an encoded resource or scope.
pub fn list_origin_keys(
    level: AttrLevel,
    origin: &[u8],
    listing: KeyListing,
    keys: &mut KeySet,
) -> Result<(), WireError> {
    let owner = KeyOwner::Level(level);
    let attributes = origin_view(level, origin)?.attributes;
    let mut kinds = attributes
        .iter()
        .map(|attribute| CellKind::from_value(&attribute.value));
    if listing == KeyListing::TopLevel || kinds.all(CellKind::is_plain) {
        attributes
            .iter()
            .for_each(|attribute| keys.insert(owner, attribute.key));
    } else {
        present_keys(&read_attributes(level, origin)?, &mut |key| keys.insert(owner, &key));
    }
    Ok(())
}

/// Lists the keys of one table of a batch.
struct TableKeyLister<'a> {
    batch: &'a SpanBatch,
    table: &'a CellTable,
    owner: KeyOwner,
    listing: KeyListing,
    /// For each column, whether its key was added
    is_listed: Vec<bool>,
}

impl<'a> TableKeyLister<'a> {
    fn new(batch: &'a SpanBatch, table: &'a CellTable, owner: KeyOwner, listing: KeyListing) -> Self {
        Self {
            batch,
            table,
            owner,
            listing,
            is_listed: vec![false; table.columns.len()],
        }
    }

    /// Adds the keys of one row. Stops and returns false at a value that has to be decoded to tell which keys it shows.
    fn add_row(&mut self, cells: &[Cell], keys: &mut KeySet) -> Result<bool, WireError> {
        let is_top_level = self.listing == KeyListing::TopLevel;
        let needs_decoding = |kind: CellKind| !is_top_level && !kind.is_plain();
        for cell in cells {
            let column = usize::from(cell.column);
            match self.table.columns.get(column) {
                Some(CellColumn::Attr(_)) if needs_decoding(cell.kind) => return Ok(false),
                Some(CellColumn::Attr(key)) => {
                    if let Some(is_listed @ false) = self.is_listed.get_mut(column) {
                        *is_listed = true;
                        keys.insert(self.owner, self.batch.text(*key));
                    }
                }
                Some(CellColumn::Spill) => {
                    for attribute in spilled_attributes(self.batch.bytes(cell.text())) {
                        let attribute = attribute?;
                        if needs_decoding(CellKind::from_value(&attribute.value)) {
                            return Ok(false);
                        }
                        keys.insert(self.owner, attribute.key);
                    }
                }
                _ => {}
            }
        }
        Ok(true)
    }
}
