//! Tells a search in many fields where the attributes of a block are.

use super::{BlockRows, relations};
use crate::batch::SpanReader;
use crate::block::header::{ColumnField, TableMeta};
use crate::block::pages::spill::SpillColumn;
use crate::rows::{AttributeColumn, RowSet};
use common_model::span::Span;
use common_plan::query::AttrOwner;
use std::ops::Range;
use vtstorage_disk::error::StorageError;

impl BlockRows<'_> {
    pub(super) fn list_attribute_columns(&self) -> Vec<AttributeColumn> {
        let columns = &self.header().columns;
        let mut found = Vec::new();
        for (owner, table) in [
            (AttrOwner::SPAN, &columns.spans),
            (AttrOwner::Event, &columns.events),
            (AttrOwner::Link, &columns.links),
        ] {
            for column in &table.columns {
                if let ColumnField::Attr(key) = &column.field {
                    found.push(AttributeColumn {
                        owner,
                        key: key.as_str().into(),
                        kind: column.kind,
                    });
                }
            }
        }
        found
    }

    pub(super) fn find_spilling_rows(&mut self) -> Result<RowSet, StorageError> {
        let header = self.header();
        let columns = &header.columns;
        let mut found = RowSet::empty(header.rows);
        if let Some(spans) = self.spilling_table_rows(&columns.spans)? {
            spans.iter().for_each(|row| found.insert(row));
        }
        for (table, ends) in [
            (&columns.events, ColumnField::EventsEnd),
            (&columns.links, ColumnField::LinksEnd),
        ] {
            if let Some(children) = self.spilling_table_rows(table)? {
                let owners = relations::child_owners(&mut self.pages, columns, &ends)?;
                let spans = children.iter().filter_map(|child| owners.get(child as usize));
                spans.for_each(|(row, _)| found.insert(*row));
            }
        }
        Ok(found)
    }

    /// Returns `None` if the table has no spill column.
    fn spilling_table_rows(&mut self, table: &TableMeta) -> Result<Option<RowSet>, StorageError> {
        let Some(spill) = SpillColumn::find(table)? else {
            return Ok(None);
        };
        Ok(Some(self.pages.rows_with_column(table, spill.number)?.rows().clone()))
    }

    pub(super) fn read_spans(&mut self, rows: &[u32]) -> Result<Vec<Span>, StorageError> {
        let runs = rows.chunk_by(|row, next| row + 1 == *next);
        let ranges: Vec<Range<u32>> = runs.filter_map(|run| Some(*run.first()?..run.last()? + 1)).collect();
        let batch = self.read_rows(&ranges)?;
        let mut reader = SpanReader::new(&batch);
        (0..batch.rows.len()).map(|row| reader.span(row)).collect()
    }
}
