//! Lists the attribute keys of selected rows of a batch directly from their cells, without building spans.

use super::source::origin_view;
use super::{BatchCell, BatchRows, CellColumn, CellKind, CellTable, EncodedOrigin, SpanBatch, SpanReader, SpanRow};
use super::{read_attributes, spilled_attributes};
use crate::rows::{AttributeKeySet, KeyListing, RowSet};
use common_model::otlp::wire::ProtobufError;
use common_plan::query::{AttrLevel, AttrOwner, present_keys, span_event_and_link_attributes};
use vtstorage_disk::error::StorageError;

impl BatchRows<'_> {
    /// Adds the attribute keys of the selected rows to `keys`.
    pub fn list_keys(
        &self,
        selection: &RowSet,
        listing: KeyListing,
        keys: &mut AttributeKeySet,
    ) -> Result<(), StorageError> {
        let batch = self.batch;
        for resource in self.used_origins(&batch.resources, selection, |row| row.resource) {
            list_origin_keys(AttrLevel::Resource, resource, listing, keys)?;
        }
        for scope in self.used_origins(&batch.scopes, selection, |row| row.scope) {
            list_origin_keys(AttrLevel::Scope, scope, listing, keys)?;
        }
        let mut spans = TableKeyLister::new(batch, &batch.spans, AttrOwner::SPAN, listing);
        let mut events = TableKeyLister::new(batch, &batch.event_cells, AttrOwner::Event, listing);
        let mut links = TableKeyLister::new(batch, &batch.link_cells, AttrOwner::Link, listing);
        let mut reader = SpanReader::new(batch);
        for row in selection.iter().map(|row| row as usize) {
            let mut is_complete = spans.add_row(batch.row_cells(row), keys)?;
            if listing == KeyListing::Displayed {
                for event in batch.row_events(row) {
                    is_complete &= events.add_row(batch.event_cells(event), keys)?;
                }
                for link in batch.row_links(row) {
                    is_complete &= links.add_row(batch.link_cells(link), keys)?;
                }
            }
            if !is_complete {
                for column in span_event_and_link_attributes(&reader.span(row)?) {
                    keys.insert_column(&column);
                }
            }
        }
        Ok(())
    }

    /// Returns the resources or scopes that the selected rows refer to.
    fn used_origins<'o>(
        &self,
        origins: &'o [EncodedOrigin],
        selection: &RowSet,
        origin_index: fn(&SpanRow) -> u32,
    ) -> Vec<&'o EncodedOrigin> {
        let mut used = RowSet::empty(origins.len() as u32);
        let rows = selection.iter().filter_map(|row| self.batch.rows.get(row as usize));
        rows.for_each(|row| used.insert(origin_index(row)));
        used.iter().filter_map(|origin| origins.get(origin as usize)).collect()
    }
}

/// Adds the attribute keys of an encoded resource or scope to `keys`.
pub fn list_origin_keys(
    level: AttrLevel,
    origin: &[u8],
    listing: KeyListing,
    keys: &mut AttributeKeySet,
) -> Result<(), ProtobufError> {
    let owner = AttrOwner::Level(level);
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
    owner: AttrOwner,
    listing: KeyListing,
    /// For each column, whether its key was already added.
    is_listed: Vec<bool>,
}

impl<'a> TableKeyLister<'a> {
    fn new(batch: &'a SpanBatch, table: &'a CellTable, owner: AttrOwner, listing: KeyListing) -> Self {
        Self {
            batch,
            table,
            owner,
            listing,
            is_listed: vec![false; table.columns.len()],
        }
    }

    /// Adds the keys of one row. Stops and returns false at a value that must be decoded to determine its displayed
    /// keys.
    fn add_row(&mut self, cells: &[BatchCell], keys: &mut AttributeKeySet) -> Result<bool, ProtobufError> {
        let is_top_level = self.listing == KeyListing::TopLevel;
        let needs_decoding = |kind: CellKind| !is_top_level && !kind.is_plain();
        for cell in cells {
            let column = usize::from(cell.column);
            match self.table.columns.get(column) {
                Some(CellColumn::Attr(_)) if needs_decoding(cell.kind) => return Ok(false),
                Some(CellColumn::Attr(key)) => {
                    if let Some(is_listed @ false) = self.is_listed.get_mut(column) {
                        *is_listed = true;
                        keys.insert(self.owner, self.batch.string(*key));
                    }
                }
                Some(CellColumn::Spill) => {
                    for attribute in spilled_attributes(self.batch.bytes(cell.slice())) {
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
