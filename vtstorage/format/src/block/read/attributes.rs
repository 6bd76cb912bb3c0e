//! Loads sparse columns, which only some spans, events or links have: attributes, and fields that are usually empty.

use super::values::{self, ColumnValueReader};
use super::{ALL_ROWS, BlockRows, relations};
use crate::batch::{CellKind, read_resource, read_scope};
use crate::block::header::{ColumnField, ColumnMeta, TableMeta};
use crate::block::pages::PageReader;
use crate::block::pages::selection::{leading_rows, selected_pages, should_read_whole_column};
use crate::block::pages::spill::SpillColumn;
use crate::block::spilled_keys::ValueKinds;
use crate::codec::PAGE_VALUES;
use crate::compact_ints::CompactInts;
use crate::rows::{LoadedColumn, LoadedRows, LoadedValues, RowSet};
use common_model::span::{InstrumentationScope, SERVICE_NAME};
use common_model::value::{AttrValue, find_path, map_keys};
use vtstorage_disk::error::StorageError;

impl BlockRows<'_> {
    /// Loads the sparse column of the span table that holds `field`.
    pub(super) fn load_span_sparse_field(
        &mut self,
        field: &ColumnField,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        self.load_sparse_field(&self.header().columns.spans, field, selection)
    }

    pub(super) fn load_sparse_field(
        &mut self,
        table: &TableMeta,
        field: &ColumnField,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        match table.columns.iter().position(|c| c.field == *field) {
            Some(column_index) => self.load_column(table, column_index, selection),
            None => Ok(None),
        }
    }

    /// Loads the column of `table` with index `column_index`, for the pages that contain selected rows.
    pub(super) fn load_column(
        &mut self,
        table: &TableMeta,
        column_index: usize,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let Some(meta) = table.columns.get(column_index).filter(|meta| meta.count > 0) else {
            return Ok(None);
        };
        if should_read_whole_column(selection)
            && let Some(values) = ColumnValueReader::read_whole(meta, &mut self.pages)?
        {
            let rows = self.pages.rows_with_column(table, column_index as u16)?;
            return Ok(Some(LoadedColumn {
                rows: LoadedRows::Set(rows),
                values,
            }));
        }
        let layout = self.pages.layout(table)?;
        let shape_has_column = layout.shapes_containing(column_index as u16);
        let mut rows = Vec::new();
        let mut codes = Vec::new();
        let mut out = ColumnValueReader::new(meta);
        for range in selected_pages(selection) {
            let page = range.start as usize / PAGE_VALUES;
            let values = layout.rank(column_index as u16, page)..layout.rank(column_index as u16, page + 1);
            if values.is_empty() {
                continue;
            }
            relations::append_rows_with_shapes(
                &mut self.pages,
                table,
                &shape_has_column,
                range,
                &mut codes,
                &mut rows,
            )?;
            out.read(&mut self.pages, values)?;
        }
        if rows.is_empty() {
            return Ok(None);
        }
        Ok(Some(LoadedColumn {
            rows: LoadedRows::Sparse(rows),
            values: out.finish(&mut self.pages)?,
        }))
    }

    /// Loads a count field. Rows without a stored value get 0.
    pub(super) fn load_counts(
        &mut self,
        table: &TableMeta,
        field: &ColumnField,
        selection: &RowSet,
    ) -> Result<LoadedColumn, StorageError> {
        let Some(LoadedColumn { rows, values }) = self.load_sparse_field(table, field, selection)? else {
            return Ok(LoadedColumn {
                rows: ALL_ROWS,
                values: LoadedValues::Int(CompactInts::repeated(0, table.rows as usize)),
            });
        };
        let values: Vec<i64> = match values {
            LoadedValues::Int(values) => values.iter_signed().collect(),
            LoadedValues::Const {
                value: AttrValue::Int(value),
                count,
            } => vec![value; count],
            _ => Vec::new(),
        };
        let mut counts = vec![0i64; table.rows as usize];
        for (row, value) in rows.row_numbers(values.len()).zip(values) {
            if let Some(count) = counts.get_mut(row as usize) {
                *count = value;
            }
        }
        Ok(LoadedColumn {
            rows: LoadedRows::Dense { start: 0 },
            values: LoadedValues::Int(counts.into()),
        })
    }

    /// Loads an attribute of the span, event or link table from its own column, the spill column and enclosing maps.
    pub(super) fn load_attribute(
        &mut self,
        table: &TableMeta,
        key: &str,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let mut loaded = self.load_top_level_attribute(table, key, selection)?;
        for (map, inner) in map_keys(key) {
            if may_be_map(&mut self.pages, table, map)? {
                let maps = self.load_top_level_attribute(table, map, selection)?;
                loaded = values::with_nested_values(loaded, maps.as_ref(), |entries| find_path(entries, inner));
            }
        }
        Ok(loaded)
    }

    /// Loads the values of exactly this key, without looking inside maps.
    pub(super) fn load_top_level_attribute(
        &mut self,
        table: &TableMeta,
        key: &str,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let column_index = table
            .columns
            .iter()
            .position(|c| matches!(&c.field, ColumnField::Attr(k) if k == key));
        let loaded = match column_index {
            Some(column_index) => self.load_column(table, column_index, selection)?,
            None => None,
        };
        if let Some(spill) = SpillColumn::find(table)?
            && self.pages.spilled_keys(&spill)?.get(key).is_some()
        {
            let spilled = self.pages.spill_index(&spill, selection)?.values(key, selection)?;
            return Ok(values::with_fallback(loaded, spilled));
        }
        Ok(loaded)
    }

    pub(super) fn load_resource_attribute(
        &mut self,
        key: &str,
        selection: &RowSet,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let columns = &self.header().columns;
        if key == SERVICE_NAME && self.header().services_are_strings {
            return self.load_service_names(selection);
        }
        let extract = |origin: &[u8]| read_resource(origin).map(|r| find_path(&r.attributes, key).cloned());
        let values = values::extract_from_origins(&mut self.pages, &columns.resources, extract)?;
        if values.iter().all(Option::is_none) {
            return Ok(None);
        }
        let (rows, codes) = self.load_dense(&columns.span.resource, selection)?;
        Ok(values::expand_origin_values(rows, &codes, &values))
    }

    fn load_service_names(&mut self, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let header = self.header();
        let stream = &header.columns.span.resource;
        let (rows, codes) = if let Some(count) = leading_rows(selection) {
            let services = self.pages.derived_ints(stream, count, |pages| {
                Ok(pages.leading_ints(stream, count)?.remap(&header.resource_services))
            })?;
            (ALL_ROWS, services)
        } else {
            let (rows, codes) = self.load_dense(stream, selection)?;
            (rows, codes.remap(&header.resource_services))
        };
        Ok(values::dictionary_without_empty(rows, codes, &header.services))
    }

    pub(super) fn load_scope_value(
        &mut self,
        selection: &RowSet,
        value: &dyn Fn(&InstrumentationScope) -> Option<AttrValue>,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let columns = &self.header().columns;
        let (rows, codes) = self.load_dense(&columns.span.scope, selection)?;
        let extract = |origin: &[u8]| read_scope(origin).map(|scope| value(&scope));
        let values = values::extract_from_origins(&mut self.pages, &columns.scopes, extract)?;
        Ok(values::expand_origin_values(rows, &codes, &values))
    }
}

/// Returns the dedicated column of an attribute, if it has one.
pub(super) fn attr_column<'t>(table: &'t TableMeta, key: &str) -> Option<&'t ColumnMeta> {
    let mut columns = table.columns.iter();
    columns.find(|c| matches!(&c.field, ColumnField::Attr(k) if k == key))
}

/// Returns the kinds of the values that `key` has in the spill column, or `None` if it is never spilled.
fn spilled_kinds(pages: &mut PageReader<'_>, table: &TableMeta, key: &str) -> Result<Option<ValueKinds>, StorageError> {
    match SpillColumn::find(table)? {
        Some(spill) => Ok(pages.spilled_keys(&spill)?.get(key)),
        None => Ok(None),
    }
}

/// True if the value of `key` may be a map in some row.
fn may_be_map(pages: &mut PageReader<'_>, table: &TableMeta, key: &str) -> Result<bool, StorageError> {
    if attr_column(table, key).is_some_and(|column| matches!(column.kind, None | Some(CellKind::Map))) {
        return Ok(true);
    }
    Ok(spilled_kinds(pages, table, key)?.is_some_and(|kinds| kinds.contains(CellKind::Map)))
}

/// True if an attribute may have values outside its own column: in the spill column, or inside maps.
pub(super) fn may_be_spilled_or_nested(
    pages: &mut PageReader<'_>,
    table: &TableMeta,
    key: &str,
) -> Result<bool, StorageError> {
    for (map, _) in map_keys(key) {
        if may_be_map(pages, table, map)? {
            return Ok(true);
        }
    }
    Ok(spilled_kinds(pages, table, key)?.is_some())
}
