//! A block as a [`RowSource`]: columns for filters and aggregates, read page by page where rows are wanted.
//!
//! `fields` and `attributes` are the columns of spans, `children` those of events and links. `materialize` makes rows again.
//! `prune` tells what a block surely does not hold, `present` and `names` which columns it has.

mod attributes;
mod cells;
mod children;
mod copied;
mod fields;
mod materialize;
mod minutes;
mod names;
mod nested;
mod parents;
mod present;
mod prune;
mod slots;
pub(super) mod values;
mod weigh;

pub use parents::Parents;

use crate::engine::batch::{SpanBatch, read_attributes};
use crate::engine::block::header::{BlockHeader, may_have_key};
use crate::engine::block::pages::Pages;
use crate::engine::block::pages::wanted::{WantedRows, wanted_pages, wants_many};
use crate::engine::block::slot_rows::KeptRows;
use crate::engine::block::{Block, Caching};
use crate::engine::codec::IntStream;
use crate::engine::error::StorageError;
use crate::engine::numbers::Numbers;
use crate::engine::rows::{Loaded, LoadedRows, Origins, RowSet, RowSource, TraceRuns, load_computed};
use common::cluster::SlotSet;
use common::ids::{TenantId, TraceId};
use common::query::{AttrLevel, Column};
use common::span::weight::STANDS_FOR;
use common::value::find_path;
use std::ops::Range;

/// The rows of a column that all rows have.
const ALL_ROWS: LoadedRows = LoadedRows::Dense { start: 0 };

/// Up to so many rows are read one by one, and not with all others of their pages.
const FEW_ROWS: usize = 64;

/// So many trace ids are read one after the other while a single one is looked up.
const IDS_PER_LOOK_UP: u32 = 16;

/// The rows of a block during one request.
pub struct BlockRows<'b> {
    block: &'b Block,
    pages: Pages<'b>,
    within: Option<RowSet>,
}

impl<'b> BlockRows<'b> {
    pub(super) fn new(block: &'b Block, caching: Caching) -> Self {
        Self {
            block,
            pages: Pages::new(block, caching),
            within: None,
        }
    }

    /// The rows of `tenant` whose slot, of `slots` slots, is in a set.
    pub fn slots_kept(&mut self, tenant: TenantId, slots: u16, set: &SlotSet) -> Result<KeptRows, StorageError> {
        let of_slots = slots::of_block(self.block, &mut self.pages, tenant, slots)?;
        Ok(of_slots.kept(set, self.block.header.rows))
    }

    /// The numbers of a tenant's spans by minute of the day of their start; `None` where it has none.
    pub fn minutes_of_tenant(&self, tenant: TenantId) -> Option<&'b [(u16, u32)]> {
        let mut tenants = self.block.header.tenants.iter();
        tenants.find(|of| of.tenant == tenant.0).map(|of| of.minutes.as_slice())
    }

    /// From now on the request is about no other rows than these.
    pub fn restrict(&mut self, mut within: RowSet) {
        if let Some(before) = &self.within {
            within.intersect(before);
        }
        self.within = Some(within);
    }

    /// Reads the rows of `ranges` (ascending, of one tenant) into a batch, in that order.
    pub fn read_rows(&mut self, ranges: &[Range<u32>]) -> Result<SpanBatch, StorageError> {
        materialize::read_rows(self.block, &mut self.pages, ranges)
    }

    /// Bytes of column data read so far.
    pub fn bytes_read(&self) -> u64 {
        self.pages.bytes_read()
    }

    pub(super) fn block(&self) -> &'b Block {
        self.block
    }

    pub(super) fn pages(&mut self) -> &mut Pages<'b> {
        &mut self.pages
    }

    pub(super) fn header(&self) -> &'b BlockHeader {
        &self.block.header
    }

    /// A column that every row has, for at least the pages with wanted rows.
    pub(super) fn dense(&mut self, stream: &IntStream, want: &RowSet) -> Result<(LoadedRows, Numbers), StorageError> {
        if wants_many(want) {
            return Ok((ALL_ROWS, self.pages.whole_numbers(stream)?));
        }
        let (rows, numbers) = self.dense_pages(stream, want)?;
        Ok((rows, numbers.into()))
    }

    /// The wanted rows alone where they are few, or else their pages.
    fn dense_pages(&mut self, stream: &IntStream, want: &RowSet) -> Result<(LoadedRows, Vec<u64>), StorageError> {
        let count = want.count() as usize;
        if count <= FEW_ROWS {
            let mut out = Vec::with_capacity(count);
            let rows: Vec<u32> = want.iter().collect();
            for row in &rows {
                self.pages.ints(stream, *row..row + 1, &mut out)?;
            }
            return Ok((LoadedRows::Sparse(rows), out));
        }
        let (mut rows, mut out) = (WantedRows::default(), Vec::new());
        for page in wanted_pages(want) {
            self.pages.ints(stream, page.clone(), &mut out)?;
            rows.page(page);
        }
        Ok((rows.finish(), out))
    }
}

impl RowSource for BlockRows<'_> {
    fn rows(&self) -> u32 {
        self.header().rows
    }

    fn within(&self) -> Option<&RowSet> {
        self.within.as_ref()
    }

    fn tenant_rows(&self, tenant: TenantId) -> Range<u32> {
        self.header().tenant_rows(tenant)
    }

    fn start_range(&self) -> (u64, u64) {
        (self.header().min_start, self.header().max_start)
    }

    fn load(&mut self, column: &Column, want: &RowSet) -> Result<Option<Loaded>, StorageError> {
        match column {
            Column::Field(field) => self.field(*field, want),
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
            } => self.of_resource(key, want),
            Column::Attr {
                level: AttrLevel::Scope,
                key,
            } => self.of_scope(want, &|scope| find_path(&scope.attributes, key).cloned()),
            // Whatever counts rows asks for these, and the spill need not be read to find none.
            Column::Attr {
                level: AttrLevel::Span,
                key,
            } if &**key == STANDS_FOR && !self.has_weights() => Ok(None),
            Column::Attr {
                level: AttrLevel::Span,
                key,
            } => self.attr(&self.header().columns.spans, key, want),
            Column::Event { field, index } => self.event(field, *index, want),
            Column::Link { field, index } => self.link(field, *index, want),
            Column::Computed(column) => load_computed(self, column, want),
        }
    }

    fn may_contain(&mut self, column: &Column, text: &str) -> Result<bool, StorageError> {
        prune::may_contain(self.header(), &mut self.pages, column, text)
    }

    fn may_be_within(&mut self, column: &Column, min: f64, max: f64) -> bool {
        prune::may_be_within(self.header(), &mut self.pages, column, min, max)
    }

    fn has_weights(&self) -> bool {
        attributes::attr_column(&self.header().columns.spans, STANDS_FOR).is_some()
    }

    fn trace_rows(&mut self, tenant: TenantId, trace: TraceId) -> Result<Vec<u32>, StorageError> {
        let rows = nested::find_trace(self.block, &mut self.pages, tenant, trace)?;
        Ok(rows.map(Iterator::collect).unwrap_or_default())
    }

    fn traces_of(&mut self, tenant: TenantId, want: &RowSet) -> Result<TraceRuns, StorageError> {
        if want.count() < self.header().traces / IDS_PER_LOOK_UP {
            let (rows, ids) = nested::trace_ids_of(self.block, &mut self.pages, want)?;
            return Ok(ids.into_iter().zip(rows).map(|(id, row)| (id, row..row + 1)).collect());
        }
        let mut traces = self.traces(tenant)?;
        traces.retain(|(_, rows)| want.has_any(rows));
        Ok(traces)
    }

    fn without_parent(&mut self, want: &RowSet) -> Result<RowSet, StorageError> {
        let mut roots = self.roots()?;
        roots.intersect(want);
        Ok(roots)
    }

    fn origins(&mut self, level: AttrLevel, want: &RowSet) -> Result<Origins, StorageError> {
        let columns = &self.header().columns;
        let (numbers, origins) = match level {
            AttrLevel::Scope => (&columns.span.scope, &columns.scopes),
            _ => (&columns.span.resource, &columns.resources),
        };
        let (rows, numbers) = self.dense(numbers, want)?;
        let origins = self.pages.whole_texts(origins)?;
        let attributes = origins.iter().map(|origin| read_attributes(level, origin));
        Ok(Origins {
            rows,
            numbers,
            attributes: attributes.collect::<Result<_, _>>()?,
        })
    }
}
