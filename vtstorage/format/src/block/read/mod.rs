//! Implements [`RowSource`] for a block: loads columns for filters and aggregates, reading only the pages that contain
//! selected rows.
//!
//! `fields` and `attributes` load span columns, and `children` loads event and link columns. `materialize` converts
//! rows back into a batch. `prune` rules out blocks that cannot match, and `presence` and `keys` list the columns that
//! a block has. `search` serves searches in many fields. `tokens`, `words` and `all_words` list its values for a group
//! filter.

mod all_words;
mod attributes;
mod cells;
mod children;
mod copied_strings;
mod fields;
mod keys;
mod materialize;
mod minutes;
mod parents;
mod presence;
mod prune;
mod relations;
mod row_keys;
mod search;
mod slots;
mod tokens;
mod usage;
pub(super) mod values;
mod words;

pub use parents::BlockParentIndex;
pub use relations::TraceRows;
pub use row_keys::RowKey;

use crate::batch::{SpanBatch, read_attributes};
use crate::block::header::{BlockHeader, may_have_key};
use crate::block::pages::PageReader;
use crate::block::pages::selection::{LoadedRowsBuilder, leading_rows, selected_pages};
use crate::block::slot_rows::SlotRowSelection;
use crate::block::{Block, CachePolicy};
use crate::codec::IntStream;
use crate::compact_ints::CompactInts;
use crate::rows::{
    AttributeColumn, LoadedColumn, LoadedOrigins, LoadedRows, RowSet, RowSource, TraceRuns, load_computed,
};
use common_cluster::SlotSet;
use common_model::ids::{TenantId, TraceId};
use common_model::span::Span;
use common_model::span::weight::WEIGHT_KEY;
use common_model::value::find_path;
use common_plan::query::text_filter::TextFilter;
use common_plan::query::{AttrLevel, Column};
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// The row numbers of a column that has a value in every row, starting at row 0.
const ALL_ROWS: LoadedRows = LoadedRows::Dense { start: 0 };

/// Up to this many selected rows are read individually instead of by whole pages.
const MAX_POINT_READ_ROWS: usize = 64;

/// Number of trace ids that can be read sequentially in the time of one random lookup.
const SEQUENTIAL_IDS_PER_LOOKUP: u32 = 16;

/// Reads the rows of a block for one query.
pub struct BlockRows<'b> {
    block: &'b Block,
    pages: PageReader<'b>,
    visible_rows: Option<RowSet>,
    absent_texts: Vec<Arc<TextFilter>>,
}

impl<'b> BlockRows<'b> {
    pub(super) fn new(block: &'b Block, cache_policy: CachePolicy) -> Self {
        Self {
            block,
            pages: PageReader::new(block, cache_policy),
            visible_rows: None,
            absent_texts: Vec::new(),
        }
    }

    /// Returns the rows of `tenant` whose slot is in `set`, given `slot_count` slots in total.
    pub fn rows_in_slots(
        &mut self,
        tenant: TenantId,
        slot_count: u16,
        set: &SlotSet,
    ) -> Result<SlotRowSelection, StorageError> {
        let slot_rows = slots::load_slot_rows(self.block, &mut self.pages, tenant, slot_count)?;
        Ok(slot_rows.select(set, self.block.header.rows))
    }

    /// Returns a tenant's span counts by start minute of the day, or `None` if the tenant has no spans.
    pub fn tenant_minute_counts(&self, tenant: TenantId) -> Option<&'b [(u16, u32)]> {
        let mut tenants = self.block.header.tenants.iter();
        tenants
            .find(|entry| entry.tenant == tenant.0)
            .map(|entry| entry.minutes.as_slice())
    }

    /// Restricts the query to these rows, in addition to any earlier restriction.
    pub fn restrict(&mut self, mut visible_rows: RowSet) {
        if let Some(current) = &self.visible_rows {
            visible_rows.intersect(current);
        }
        self.visible_rows = Some(visible_rows);
    }

    /// Makes [`RowSource::may_have_text`] false for this filter.
    pub fn rule_out_text(&mut self, filter: Arc<TextFilter>) {
        self.absent_texts.push(filter);
    }

    /// Reads the rows of `ranges` into a batch, in order. The ranges must be ascending and belong to one tenant.
    pub fn read_rows(&mut self, ranges: &[Range<u32>]) -> Result<SpanBatch, StorageError> {
        materialize::read_rows(self.block, &mut self.pages, ranges)
    }

    /// Returns the number of bytes of column data read so far.
    pub fn bytes_read(&self) -> u64 {
        self.pages.bytes_read()
    }

    pub(super) fn block(&self) -> &'b Block {
        self.block
    }

    pub(super) fn pages(&mut self) -> &mut PageReader<'b> {
        &mut self.pages
    }

    pub(super) fn header(&self) -> &'b BlockHeader {
        &self.block.header
    }

    /// Loads an integer column that has a value in every row, for at least the selected rows.
    pub(super) fn load_dense(
        &mut self,
        stream: &IntStream,
        selection: &RowSet,
    ) -> Result<(LoadedRows, CompactInts), StorageError> {
        if let Some(count) = leading_rows(selection) {
            return Ok((ALL_ROWS, self.pages.leading_ints(stream, count)?));
        }
        let (rows, numbers) = self.load_dense_pages(stream, selection)?;
        Ok((rows, numbers.into()))
    }

    /// Loads only the selected rows if there are few, and their whole pages otherwise.
    fn load_dense_pages(
        &mut self,
        stream: &IntStream,
        selection: &RowSet,
    ) -> Result<(LoadedRows, Vec<u64>), StorageError> {
        let count = selection.count() as usize;
        if count <= MAX_POINT_READ_ROWS {
            let mut out = Vec::with_capacity(count);
            let rows: Vec<u32> = selection.iter().collect();
            for row in &rows {
                self.pages.read_ints(stream, *row..row + 1, &mut out)?;
            }
            return Ok((LoadedRows::Sparse(rows), out));
        }
        let mut rows = LoadedRowsBuilder::default();
        let mut out = Vec::new();
        for page in selected_pages(selection) {
            self.pages.read_ints(stream, page.clone(), &mut out)?;
            rows.push_page(page);
        }
        Ok((rows.finish(), out))
    }
}

impl RowSource for BlockRows<'_> {
    fn row_count(&self) -> u32 {
        self.header().rows
    }

    fn visible_rows(&self) -> Option<&RowSet> {
        self.visible_rows.as_ref()
    }

    fn tenant_rows(&self, tenant: TenantId) -> Range<u32> {
        self.header().tenant_rows(tenant)
    }

    fn max_duration(&self) -> u64 {
        self.header().max_duration
    }

    fn start_range(&self) -> (u64, u64) {
        (self.header().min_start, self.header().max_start)
    }

    fn load(&mut self, column: &Column, selection: &RowSet) -> Result<Option<LoadedColumn>, StorageError> {
        match column {
            Column::Field(field) => self.load_field(*field, selection),
            Column::Attr {
                level: AttrLevel::Resource,
                key,
            } if !may_have_key(&self.header().resource_keys, key) => Ok(None),
            Column::Attr {
                level: AttrLevel::Scope,
                key,
            } if !may_have_key(&self.header().scope_keys, key) => Ok(None),
            Column::Attr {
                level: AttrLevel::Resource,
                key,
            } => self.load_resource_attribute(key, selection),
            Column::Attr {
                level: AttrLevel::Scope,
                key,
            } => self.load_scope_value(selection, &|scope| find_path(&scope.attributes, key).cloned()),
            // Every query that counts rows loads the sampling weights. They are never spilled, so skip the spill
            // column.
            Column::Attr {
                level: AttrLevel::Span,
                key,
            } if &**key == WEIGHT_KEY && !self.has_weights() => Ok(None),
            Column::Attr {
                level: AttrLevel::Span,
                key,
            } => self.load_attribute(&self.header().columns.spans, key, selection),
            Column::Event { field, index } => self.load_event_column(field, *index, selection),
            Column::Link { field, index } => self.load_link_column(field, *index, selection),
            Column::Computed(column) => load_computed(self, column, selection),
        }
    }

    fn may_contain(&mut self, column: &Column, text: &str) -> Result<bool, StorageError> {
        prune::may_contain(self.header(), &mut self.pages, column, text)
    }

    fn may_be_within(&mut self, column: &Column, min: f64, max: f64) -> bool {
        prune::may_be_within(self.header(), &mut self.pages, column, min, max)
    }

    fn has_weights(&self) -> bool {
        attributes::attr_column(&self.header().columns.spans, WEIGHT_KEY).is_some()
    }

    fn trace_rows(&mut self, tenant: TenantId, trace: TraceId) -> Result<Vec<u32>, StorageError> {
        let rows = relations::find_trace(self.block, &mut self.pages, tenant, trace)?;
        Ok(rows.map(Iterator::collect).unwrap_or_default())
    }

    fn rows_in_hash_ranges(&self, tenant: TenantId, ranges: u32) -> Option<Range<u32>> {
        let rows = self.header().tenants.iter().find(|rows| rows.tenant == tenant.0)?;
        let (count, _) = rows.hash_parts.get(ranges as usize)?;
        Some(rows.first_row..rows.first_row.saturating_add(*count))
    }

    fn trace_runs(&mut self, tenant: TenantId, selection: &RowSet) -> Result<TraceRuns, StorageError> {
        if selection.count() < self.header().traces / SEQUENTIAL_IDS_PER_LOOKUP {
            let (rows, ids) = relations::lookup_trace_ids(self.block, &mut self.pages, selection)?;
            return Ok(ids.into_iter().zip(rows).map(|(id, row)| (id, row..row + 1)).collect());
        }
        let mut traces = self.traces(tenant)?;
        traces.retain(|(_, rows)| selection.contains_any(rows));
        Ok(traces)
    }

    fn root_rows(&mut self, selection: &RowSet) -> Result<RowSet, StorageError> {
        let mut roots = self.roots()?;
        roots.intersect(selection);
        Ok(roots)
    }

    fn origins(&mut self, level: AttrLevel, selection: &RowSet) -> Result<LoadedOrigins, StorageError> {
        let columns = &self.header().columns;
        let (numbers, origins) = match level {
            AttrLevel::Scope => (&columns.span.scope, &columns.scopes),
            _ => (&columns.span.resource, &columns.resources),
        };
        let (rows, numbers) = self.load_dense(numbers, selection)?;
        let origins = self.pages.whole_strings(origins)?;
        let attributes = origins.iter().map(|origin| read_attributes(level, origin));
        Ok(LoadedOrigins {
            rows,
            indexes: numbers,
            attributes: attributes.collect::<Result<_, _>>()?,
        })
    }

    fn attribute_columns(&self) -> Vec<AttributeColumn> {
        self.list_attribute_columns()
    }

    fn may_have_text(&self, filter: &TextFilter) -> bool {
        self.absent_texts.iter().all(|absent| **absent != *filter)
    }

    fn rows_with_spilled_attributes(&mut self) -> Result<RowSet, StorageError> {
        self.find_spilling_rows()
    }

    fn spans(&mut self, rows: &[u32]) -> Result<Vec<Span>, StorageError> {
        self.read_spans(rows)
    }
}
