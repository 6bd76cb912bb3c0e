//! Exposes a batch as columns, so that queries can read spans that are not in a block yet. Columns are built on demand,
//! and only for the selected rows.

use super::collector::ColumnCollector;
use super::key_index::AttributeKeyIndex;
use super::lookup::{self, AttributeLookup, find_cell, low32};
use super::{ArenaSlice, CellColumn, SpanBatch, SpanReader, SpanRow, read_attributes};
use crate::rows::{
    AttributeColumn, LoadedColumn, LoadedOrigins, LoadedRows, LoadedValues, RowSet, RowSource, StringList, TraceRuns,
    load_computed,
};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::otlp::view::{GroupView, OriginView, ValueView};
use common_model::otlp::wire::ProtobufError;
use common_model::span::weight::WEIGHT_KEY;
use common_model::span::{Span, duration_nanos};
use common_model::value::AttrValue;
use common_plan::query::{AttrLevel, Column, EventField, LinkField, SpanField};
use std::ops::Range;
use vtstorage_disk::error::StorageError;

/// Number of loaded span attributes after which a key index is built. A query that loads this many probably loads all
/// of them. Span metrics stay below it, although they look for 15 sampling attributes.
const LOADS_BEFORE_INDEX: usize = 28;

/// A `RowSource` over a batch.
#[derive(Clone, Debug)]
pub struct BatchRows<'a> {
    pub(super) batch: &'a SpanBatch,
    start_range: Option<(u64, u64)>,
    visible_rows: Option<RowSet>,
    attribute_loads: usize,
    key_index: Option<AttributeKeyIndex<'a>>,
}

impl<'a> BatchRows<'a> {
    pub fn new(batch: &'a SpanBatch) -> Self {
        Self {
            batch,
            start_range: None,
            visible_rows: None,
            attribute_loads: 0,
            key_index: None,
        }
    }

    /// Like `new`, for callers that already know the earliest and latest span start time.
    pub fn with_start_range(batch: &'a SpanBatch, range: (u64, u64)) -> Self {
        Self {
            start_range: Some(range),
            ..Self::new(batch)
        }
    }

    /// Restricts the query to these rows, in addition to any earlier restriction.
    pub fn restrict(&mut self, mut visible_rows: RowSet) {
        if let Some(current) = &self.visible_rows {
            visible_rows.intersect(current);
        }
        self.visible_rows = Some(visible_rows);
    }

    /// Extracts one value from each selected row.
    fn extract<T>(&self, selection: &RowSet, value: impl Fn(&SpanRow) -> T) -> (LoadedRows, Vec<T>) {
        let rows = &self.batch.rows;
        if selection.count() as usize == rows.len() {
            return (LoadedRows::Dense { start: 0 }, rows.iter().map(value).collect());
        }
        let selected = selection
            .iter()
            .filter_map(|row| rows.get(row as usize).map(|r| (row, value(r))));
        let (row_numbers, values) = selected.unzip();
        (LoadedRows::Sparse(row_numbers), values)
    }

    fn span_field(&self, field: SpanField, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let uint = |value: fn(&SpanRow) -> u64| {
            let (rows, values) = self.extract(selection, value);
            LoadedColumn {
                rows,
                values: LoadedValues::UInt(values.into()),
            }
        };
        let int = |value: fn(&SpanRow) -> i64| {
            let (rows, values) = self.extract(selection, value);
            LoadedColumn {
                rows,
                values: LoadedValues::Int(values.into()),
            }
        };
        Ok(Some(match field {
            SpanField::TraceId => {
                let (rows, values) = self.extract(selection, |r| r.trace_id);
                LoadedColumn {
                    rows,
                    values: LoadedValues::TraceIds(values),
                }
            }
            SpanField::SpanId => {
                let (rows, values) = self.extract(selection, |r| r.span_id);
                LoadedColumn {
                    rows,
                    values: LoadedValues::SpanIds(values),
                }
            }
            SpanField::ParentSpanId => return Ok(self.parent_id_column(selection)),
            SpanField::Name => {
                let (rows, slices) = self.extract(selection, |r| r.name);
                LoadedColumn {
                    rows,
                    values: LoadedValues::Str(self.copy_strings(&slices).into()),
                }
            }
            SpanField::Start => uint(|r| r.start),
            SpanField::End => uint(|r| r.end),
            SpanField::Duration => uint(|r| duration_nanos(r.start, r.end)),
            SpanField::Kind => int(|r| i64::from(r.kind)),
            SpanField::StatusCode => int(|r| i64::from(r.status)),
            SpanField::Flags => self.count_column(CellColumn::Flags, selection),
            SpanField::DroppedAttributesCount => self.count_column(CellColumn::DroppedAttributes, selection),
            SpanField::DroppedEventsCount => self.count_column(CellColumn::DroppedEvents, selection),
            SpanField::DroppedLinksCount => self.count_column(CellColumn::DroppedLinks, selection),
            SpanField::StatusMessage => return self.string_field_column(CellColumn::StatusMessage, selection),
            SpanField::TraceState => return self.string_field_column(CellColumn::TraceState, selection),
            SpanField::ScopeName => {
                return self.origin_column(AttrLevel::Scope, selection, |scope| Ok(non_empty_view(scope.name)));
            }
            SpanField::ScopeVersion => {
                return self.origin_column(AttrLevel::Scope, selection, |scope| Ok(non_empty_view(scope.version)));
            }
        }))
    }

    fn copy_strings(&self, slices: &[ArenaSlice]) -> StringList {
        let mut texts = StringList::default();
        slices.iter().for_each(|slice| texts.push(self.batch.bytes(*slice)));
        texts
    }

    fn parent_id_column(&self, selection: &RowSet) -> Option<LoadedColumn> {
        let parent = |row: u32| {
            self.batch
                .rows
                .get(row as usize)
                .map(|r| r.parent)
                .filter(|id| !id.is_zero())
        };
        let (rows, parents): (Vec<u32>, Vec<SpanId>) = selection
            .iter()
            .filter_map(|row| parent(row).map(|id| (row, id)))
            .unzip();
        (!rows.is_empty()).then_some(LoadedColumn {
            rows: LoadedRows::Sparse(rows),
            values: LoadedValues::SpanIds(parents),
        })
    }

    /// Loads a count or flags field. Rows without a cell have the value 0.
    fn count_column(&self, field: CellColumn, selection: &RowSet) -> LoadedColumn {
        let Some(column) = self.batch.spans.column(field) else {
            let count = self.batch.rows.len();
            return LoadedColumn {
                rows: LoadedRows::Dense { start: 0 },
                values: LoadedValues::Const {
                    value: AttrValue::Int(0),
                    count,
                },
            };
        };
        let (rows, values): (Vec<u32>, Vec<i64>) = selection
            .iter()
            .map(|row| {
                (
                    row,
                    find_cell(self.batch.row_cells(row as usize), column).map_or(0, low32),
                )
            })
            .unzip();
        LoadedColumn {
            rows: LoadedRows::Sparse(rows),
            values: LoadedValues::Int(values.into()),
        }
    }

    fn string_field_column(&self, field: CellColumn, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let Some(column) = self.batch.spans.column(field) else {
            return Ok(None);
        };
        let mut collector = ColumnCollector::default();
        for row in selection.iter() {
            if let Some(cell) = find_cell(self.batch.row_cells(row as usize), column) {
                collector.push_string(row, self.batch.bytes(cell.slice()))?;
            }
        }
        Ok(collector.finish())
    }

    /// Loads a value from each row's resource or scope. Each resource or scope is parsed once.
    fn origin_column(
        &self,
        level: AttrLevel,
        selection: &RowSet,
        value: impl Fn(&OriginView<'a>) -> Result<Option<ValueView<'a>>, ProtobufError>,
    ) -> Result<Option<LoadedColumn>, StorageError> {
        let batch = self.batch;
        let origins = if level == AttrLevel::Scope {
            &batch.scopes
        } else {
            &batch.resources
        };
        let origin_index = |row: u32| {
            batch
                .rows
                .get(row as usize)
                .map(|r| if level == AttrLevel::Scope { r.scope } else { r.resource })
        };
        let views = origins
            .iter()
            .map(|origin| value(&origin_view(level, origin)?))
            .collect::<Result<Vec<_>, ProtobufError>>()?;
        if views.iter().all(|v| matches!(v, None | Some(ValueView::Str(_)))) {
            return Ok(dictionary_encode(&views, selection, origin_index));
        }
        let mut collector = ColumnCollector::default();
        for row in selection.iter() {
            if let Some(Some(view)) = origin_index(row).and_then(|n| views.get(n as usize)) {
                collector.push_view(row, view)?;
            }
        }
        Ok(collector.finish())
    }

    fn span_attr(&mut self, key: &str, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        self.attribute_loads += 1;
        if self.attribute_loads == LOADS_BEFORE_INDEX && AttributeKeyIndex::is_useful(self.batch) {
            self.key_index = Some(AttributeKeyIndex::new(self.batch)?);
        }
        if let Some(index) = self.key_index.as_ref().filter(|index| index.covers(key)) {
            return index.load(key, selection);
        }
        let lookup = AttributeLookup::new(self.batch, &self.batch.spans, key);
        let mut collector = ColumnCollector::default();
        if lookup.may_exist() {
            for row in selection.iter() {
                lookup.collect_value(row, self.batch.row_cells(row as usize), &mut collector)?;
            }
        }
        Ok(collector.finish())
    }
}

impl RowSource for BatchRows<'_> {
    fn row_count(&self) -> u32 {
        self.batch.rows.len() as u32
    }

    fn visible_rows(&self) -> Option<&RowSet> {
        self.visible_rows.as_ref()
    }

    fn tenant_rows(&self, tenant: TenantId) -> Range<u32> {
        if self.batch.tenant == tenant {
            0..self.row_count()
        } else {
            0..0
        }
    }

    fn start_range(&self) -> (u64, u64) {
        self.start_range.unwrap_or_else(|| self.batch.start_range())
    }

    fn load(&mut self, column: &Column, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        let loaded = self.column(column, selection)?;
        if let Some(LoadedValues::Str(texts)) = loaded.as_ref().map(|loaded| &loaded.values) {
            // A batch is no larger than a request, so it is enough to account for the memory after loading.
            texts.charge_growth_since(0)?;
        }
        Ok(loaded)
    }

    /// Checks only whether the batch has the key.
    fn may_contain(&mut self, column: &Column, _text: &str) -> Result<bool, StorageError> {
        Ok(self.may_have(column))
    }

    fn may_be_within(&mut self, column: &Column, _min: f64, _max: f64) -> bool {
        self.may_have(column)
    }

    fn has_weights(&self) -> bool {
        let is_weight = |column: &CellColumn| matches!(column, CellColumn::Attr(key) if self.batch.bytes(*key) == WEIGHT_KEY.as_bytes());
        self.batch.spans.columns.iter().any(is_weight)
    }

    fn trace_rows(&mut self, tenant: TenantId, trace: TraceId) -> Result<Vec<u32>, StorageError> {
        if self.batch.tenant != tenant {
            return Ok(Vec::new());
        }
        let hash = trace.hash();
        let is_in_trace = |r: &SpanRow| r.hash == hash && r.trace_id == trace;
        let rows = self.batch.rows.iter().enumerate();
        Ok(rows
            .filter(|(_, r)| is_in_trace(r))
            .map(|(row, _)| row as u32)
            .collect())
    }

    fn trace_runs(&mut self, _: TenantId, selection: &RowSet) -> Result<TraceRuns, StorageError> {
        let run = |row: u32| Some((self.batch.rows.get(row as usize)?.trace_id, row..row + 1));
        Ok(selection.iter().filter_map(run).collect())
    }

    fn root_rows(&mut self, selection: &RowSet) -> Result<RowSet, StorageError> {
        let mut found = RowSet::empty(selection.row_count());
        let is_root = |row: &u32| self.batch.rows.get(*row as usize).is_some_and(|r| r.parent.is_zero());
        selection.iter().filter(is_root).for_each(|row| found.insert(row));
        Ok(found)
    }

    fn origins(&mut self, level: AttrLevel, selection: &RowSet) -> Result<LoadedOrigins, StorageError> {
        let (origins, (rows, numbers)) = match level {
            AttrLevel::Scope => (&self.batch.scopes, self.extract(selection, |r| u64::from(r.scope))),
            _ => (
                &self.batch.resources,
                self.extract(selection, |r| u64::from(r.resource)),
            ),
        };
        let attributes = origins.iter().map(|origin| read_attributes(level, origin));
        Ok(LoadedOrigins {
            rows,
            indexes: numbers.into(),
            attributes: attributes.collect::<Result<_, _>>()?,
        })
    }

    fn attribute_columns(&self) -> Vec<AttributeColumn> {
        self.batch.attribute_columns()
    }

    fn rows_with_spilled_attributes(&mut self) -> Result<RowSet, StorageError> {
        Ok(self.batch.rows_with_spilled_attributes())
    }

    fn spans(&mut self, rows: &[u32]) -> Result<Vec<Span>, StorageError> {
        let mut reader = SpanReader::new(self.batch);
        rows.iter().map(|row| reader.span(*row as usize)).collect()
    }
}

impl BatchRows<'_> {
    fn column(&mut self, column: &Column, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        match column {
            Column::Field(field) => self.span_field(*field, selection),
            Column::Attr {
                level: AttrLevel::Span,
                key,
            } => self.span_attr(key, selection),
            Column::Attr { level, key } if !self.origins_may_have(*level, key) => Ok(None),
            Column::Attr { level, key } => {
                self.origin_column(*level, selection, |origin| lookup::find_path(&origin.attributes, key))
            }
            Column::Event { field, index } => self.event_column(field, *index, selection),
            Column::Link { field, index } => self.link_column(field, *index, selection),
            Column::Computed(column) => load_computed(self, column, selection),
        }
    }

    /// False if no resource or scope has the key. Searching their bytes is much cheaper than parsing them, and span
    /// metrics load several sampling attributes that are usually absent.
    fn origins_may_have(&self, level: AttrLevel, key: &str) -> bool {
        let origins = if level == AttrLevel::Scope {
            &self.batch.scopes
        } else {
            &self.batch.resources
        };
        // A key with a dot may be a path through maps, which is not stored in one piece.
        key.contains('.')
            || origins
                .iter()
                .any(|origin| memchr::memmem::find(origin, key.as_bytes()).is_some())
    }

    fn may_have(&self, column: &Column) -> bool {
        let (table, key) = match column {
            Column::Attr {
                level: AttrLevel::Span,
                key,
            } => (&self.batch.spans, key),
            Column::Event {
                field: EventField::Attr(key),
                ..
            } => (&self.batch.event_cells, key),
            Column::Link {
                field: LinkField::Attr(key),
                ..
            } => (&self.batch.link_cells, key),
            _ => return true,
        };
        AttributeLookup::new(self.batch, table, key).may_exist()
    }
}

fn non_empty_view(text: &str) -> Option<ValueView<'_>> {
    (!text.is_empty()).then_some(ValueView::Str(text))
}

pub(super) fn origin_view(level: AttrLevel, origin: &[u8]) -> Result<OriginView<'_>, ProtobufError> {
    let mut view = OriginView::default();
    for message in &GroupView::read(origin)?.origin {
        match level {
            AttrLevel::Scope => view.read_scope(message)?,
            AttrLevel::Resource | AttrLevel::Span => view.read_resource(message)?,
        }
    }
    Ok(view)
}

/// Dictionary-encodes one string per row, taken from the row's origin. Equal strings from different origins get the
/// same code.
fn dictionary_encode(
    views: &[Option<ValueView<'_>>],
    selection: &RowSet,
    origin_index: impl Fn(u32) -> Option<u32>,
) -> Option<LoadedColumn> {
    let mut dict = StringList::default();
    let mut codes_by_string = hashbrown::HashMap::<&str, u32>::with_capacity(views.len());
    let mut codes: Vec<Option<u32>> = Vec::with_capacity(views.len());
    for view in views {
        let Some(ValueView::Str(text)) = view else {
            codes.push(None);
            continue;
        };
        codes.push(Some(*codes_by_string.entry(text).or_insert_with(|| {
            dict.push(text.as_bytes());
            dict.len() as u32 - 1
        })));
    }
    let code = |row: u32| origin_index(row).and_then(|n| codes.get(n as usize).copied().flatten());
    let (rows, codes): (Vec<u32>, Vec<u32>) = selection.iter().filter_map(|row| code(row).map(|c| (row, c))).unzip();
    (!rows.is_empty()).then_some(LoadedColumn {
        rows: LoadedRows::Sparse(rows),
        values: LoadedValues::Dict {
            dict: dict.into(),
            codes: codes.into(),
        },
    })
}
