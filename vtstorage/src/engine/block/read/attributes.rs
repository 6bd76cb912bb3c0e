//! Columns that only some spans, events or links have: attributes, and fields that are mostly empty.

use super::values::{self, Gathered};
use super::{ALL_ROWS, BlockRows, nested};
use crate::engine::batch::{CellKind, read_resource, read_scope};
use crate::engine::block::header::{ColumnMeta, Field, TableMeta};
use crate::engine::block::pages::Pages;
use crate::engine::block::pages::spill::SpillColumn;
use crate::engine::block::pages::wanted::{wanted_pages, wants_many};
use crate::engine::block::spilled_keys::ValueKinds;
use crate::engine::codec::PAGE_VALUES;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, LoadedRows, RowSet, Values};
use common::span::{SERVICE_NAME, Scope};
use common::value::{AttrValue, find_path, map_keys};

impl BlockRows<'_> {
    /// A sparse column of the span table by its field.
    pub(super) fn sparse(&mut self, field: &Field, want: &RowSet) -> Result<Option<Loaded>, StorageError> {
        self.of_table(&self.header().columns.spans, field, want)
    }

    pub(super) fn of_table(
        &mut self,
        table: &TableMeta,
        field: &Field,
        want: &RowSet,
    ) -> Result<Option<Loaded>, StorageError> {
        match table.columns.iter().position(|c| c.field == *field) {
            Some(number) => self.column(table, number, want),
            None => Ok(None),
        }
    }

    /// The values of column `number` of `table` in the pages with wanted rows.
    pub(super) fn column(
        &mut self,
        table: &TableMeta,
        number: usize,
        want: &RowSet,
    ) -> Result<Option<Loaded>, StorageError> {
        let Some(meta) = table.columns.get(number).filter(|meta| meta.count > 0) else {
            return Ok(None);
        };
        if wants_many(want)
            && let Some(values) = Gathered::whole(meta, &mut self.pages)?
        {
            let rows = self.pages.rows_having(table, number as u16)?;
            return Ok(Some(Loaded {
                rows: LoadedRows::Set(rows),
                values,
            }));
        }
        let layout = self.pages.layout(table)?;
        let having = layout.having(number as u16);
        let (mut rows, mut codes) = (Vec::new(), Vec::new());
        let mut out = Gathered::new(meta);
        for range in wanted_pages(want) {
            let page = range.start as usize / PAGE_VALUES;
            let values = layout.rank(number as u16, page)..layout.rank(number as u16, page + 1);
            if values.is_empty() {
                continue;
            }
            nested::add_rows_having(&mut self.pages, table, &having, range, &mut codes, &mut rows)?;
            out.read(&mut self.pages, values)?;
        }
        if rows.is_empty() {
            return Ok(None);
        }
        Ok(Some(Loaded {
            rows: LoadedRows::Sparse(rows),
            values: out.finish(&mut self.pages)?,
        }))
    }

    /// A count that is 0 where it is not stored.
    pub(super) fn counts(&mut self, table: &TableMeta, field: &Field, want: &RowSet) -> Result<Loaded, StorageError> {
        let mut counts = vec![0i64; table.rows as usize];
        if let Some(Loaded { rows, values }) = self.of_table(table, field, want)? {
            let values: Vec<i64> = match values {
                Values::Int(values) => values.iter_signed().collect(),
                Values::Const {
                    value: AttrValue::Int(value),
                    count,
                } => vec![value; count],
                _ => Vec::new(),
            };
            for (row, value) in rows.row_numbers(values.len()).zip(values) {
                if let Some(count) = counts.get_mut(row as usize) {
                    *count = value;
                }
            }
        }
        Ok(Loaded {
            rows: LoadedRows::Dense { start: 0 },
            values: Values::Int(counts.into()),
        })
    }

    /// An attribute of the span, event or link table: its column, what was spilled, and what is inside of maps.
    pub(super) fn attr(&mut self, table: &TableMeta, key: &str, want: &RowSet) -> Result<Option<Loaded>, StorageError> {
        let mut loaded = self.own_attr(table, key, want)?;
        for (map, inner) in map_keys(key) {
            if may_be_map(&mut self.pages, table, map)? {
                let maps = self.own_attr(table, map, want)?;
                loaded = values::with_inner(loaded, maps.as_ref(), |entries| find_path(entries, inner));
            }
        }
        Ok(loaded)
    }

    /// The values of exactly this key.
    pub(super) fn own_attr(
        &mut self,
        table: &TableMeta,
        key: &str,
        want: &RowSet,
    ) -> Result<Option<Loaded>, StorageError> {
        let number = table
            .columns
            .iter()
            .position(|c| matches!(&c.field, Field::Attr(k) if k == key));
        let loaded = match number {
            Some(number) => self.column(table, number, want)?,
            None => None,
        };
        if let Some(spill) = SpillColumn::find(table)?
            && self.pages.spilled_keys(&spill)?.get(key).is_some()
        {
            let spilled = self.pages.spill_index(&spill, want)?.values(key, want)?;
            return Ok(values::with_fallback(loaded, spilled));
        }
        Ok(loaded)
    }

    pub(super) fn of_resource(&mut self, key: &str, want: &RowSet) -> Result<Option<Loaded>, StorageError> {
        let columns = &self.header().columns;
        if key == SERVICE_NAME && self.header().services_are_texts {
            return self.services(want);
        }
        let (rows, codes) = self.dense(&columns.span.resource, want)?;
        let of_origin = |origin: &[u8]| read_resource(origin).map(|r| find_path(&r.attributes, key).cloned());
        let values = values::of_origins(&mut self.pages, &columns.resources, of_origin)?;
        Ok(values::by_code(rows, &codes, &values))
    }

    fn services(&mut self, want: &RowSet) -> Result<Option<Loaded>, StorageError> {
        let header = self.header();
        let stream = &header.columns.span.resource;
        let (rows, codes) = if wants_many(want) {
            let services = self.pages.derived_numbers(stream, |pages| {
                Ok(pages.whole_numbers(stream)?.mapped(&header.resource_services))
            })?;
            (ALL_ROWS, services)
        } else {
            let (rows, codes) = self.dense(stream, want)?;
            (rows, codes.mapped(&header.resource_services))
        };
        Ok(values::of_dictionary(rows, codes, &header.services))
    }

    pub(super) fn of_scope(
        &mut self,
        want: &RowSet,
        value: &dyn Fn(&Scope) -> Option<AttrValue>,
    ) -> Result<Option<Loaded>, StorageError> {
        let columns = &self.header().columns;
        let (rows, codes) = self.dense(&columns.span.scope, want)?;
        let of_origin = |origin: &[u8]| read_scope(origin).map(|scope| value(&scope));
        let values = values::of_origins(&mut self.pages, &columns.scopes, of_origin)?;
        Ok(values::by_code(rows, &codes, &values))
    }
}

/// The column an attribute of this table has.
pub(super) fn attr_column<'t>(table: &'t TableMeta, key: &str) -> Option<&'t ColumnMeta> {
    let mut columns = table.columns.iter();
    columns.find(|c| matches!(&c.field, Field::Attr(k) if k == key))
}

/// The kinds of the values that `key` has in the spill column; `None` if it has none there.
fn spilled_kinds(pages: &mut Pages<'_>, table: &TableMeta, key: &str) -> Result<Option<ValueKinds>, StorageError> {
    match SpillColumn::find(table)? {
        Some(spill) => Ok(pages.spilled_keys(&spill)?.get(key)),
        None => Ok(None),
    }
}

/// Whether the value of `key` may be a map in some row.
fn may_be_map(pages: &mut Pages<'_>, table: &TableMeta, key: &str) -> Result<bool, StorageError> {
    if attr_column(table, key).is_some_and(|column| matches!(column.kind, None | Some(CellKind::Map))) {
        return Ok(true);
    }
    Ok(spilled_kinds(pages, table, key)?.is_some_and(|kinds| kinds.contains(CellKind::Map)))
}

/// Whether an attribute may have values outside its own column: in the spill column, or inside maps.
pub(super) fn may_be_elsewhere(pages: &mut Pages<'_>, table: &TableMeta, key: &str) -> Result<bool, StorageError> {
    for (map, _) in map_keys(key) {
        if may_be_map(pages, table, map)? {
            return Ok(true);
        }
    }
    Ok(spilled_kinds(pages, table, key)?.is_some())
}
