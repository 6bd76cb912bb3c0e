//! Which spans of a block belong to a trace, and where their parents are: mostly in the same block, where a span knows its
//! parent's row.

use super::{BlockRows, nested};
use crate::engine::block::header::{ColumnData, Field};
use crate::engine::error::StorageError;
use crate::engine::numbers::Numbers;
use crate::engine::rows::{RankedRows, RowSet};
use common::ids::{SpanId, TenantId, TraceId};
use std::ops::Range;
use std::sync::Arc;

/// The parents of all rows.
pub struct Parents {
    /// Where the rows of each trace end
    pub traces: Numbers,
    /// For each row 1 + the place of its parent among the rows of its trace; 0 where it is not one of them
    pub places: Numbers,
}

impl BlockRows<'_> {
    /// The traces of a tenant by the hashes of their ids, with their rows.
    pub fn traces(&mut self, tenant: TenantId) -> Result<Vec<(TraceId, Range<u32>)>, StorageError> {
        nested::traces_of_tenant(self.block, &mut self.pages, tenant)
    }

    /// When the earliest span of each of [`Self::traces`] starts, in nanoseconds.
    pub fn trace_start_times(&mut self, tenant: TenantId) -> Result<Vec<u64>, StorageError> {
        let header = self.header();
        let mut starts = Vec::new();
        if let Some(rows) = header.tenants.iter().find(|rows| rows.tenant == tenant.0) {
            let traces = rows.first_trace..rows.first_trace + rows.traces;
            self.pages().ints(&header.columns.trace.start, traces, &mut starts)?;
        }
        for start in &mut starts {
            *start = start.wrapping_add(header.min_start);
        }
        Ok(starts)
    }

    /// The parent id of each row of [`Self::with_outer_parents`], in row order.
    pub fn outer_parent_ids(&mut self) -> Result<Vec<SpanId>, StorageError> {
        let columns = &self.header().columns.spans.columns;
        let column = columns.iter().find(|column| column.field == Field::OuterParent);
        let Some(ColumnData::Fixed(stream)) = column.map(|column| &column.data) else {
            return Ok(Vec::new());
        };
        let bytes = self.pages().fixed(stream, 0..stream.count)?;
        Ok(bytes.as_chunks::<8>().0.iter().map(|id| SpanId(*id)).collect())
    }

    pub fn parent_places(&mut self) -> Result<Parents, StorageError> {
        let columns = &self.block().header.columns;
        Ok(Parents {
            traces: self.pages().whole_numbers(&columns.trace.rows_end)?,
            places: self.pages().whole_numbers(&columns.span.parent)?,
        })
    }

    /// The rows that name no parent.
    pub(super) fn roots(&mut self) -> Result<RowSet, StorageError> {
        let places = &self.header().columns.span.parent;
        let mut roots = self.pages().rows_with_zero(places)?.rows().clone();
        if let Some(outer) = self.with_outer_parents()? {
            roots.subtract(outer.rows());
        }
        Ok(roots)
    }

    /// The rows that name a parent that is not in the block; `None` where no row does.
    pub fn with_outer_parents(&mut self) -> Result<Option<Arc<RankedRows>>, StorageError> {
        let spans = &self.block().header.columns.spans;
        let column = spans
            .columns
            .iter()
            .position(|column| column.field == Field::OuterParent);
        match column {
            Some(column) => self.pages().rows_having(spans, column as u16).map(Some),
            None => Ok(None),
        }
    }
}
