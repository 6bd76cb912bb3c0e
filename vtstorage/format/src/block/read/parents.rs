//! Reads the trace structure of a block: the rows of each trace and the parent of each span. Most parents are in the
//! same block, where they are stored as row offsets.

use super::{BlockRows, TraceRows, relations};
use crate::block::header::{ColumnData, ColumnField};
use crate::compact_ints::CompactInts;
use crate::rows::{RankedRows, RowSet};
use common_model::ids::{SpanId, TenantId, TraceId};
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// The parent relation of all rows of a block.
pub struct BlockParentIndex {
    /// The end (exclusive) of the rows of each trace.
    pub trace_ends: CompactInts,
    /// For each row, 1 + the offset of its parent within the rows of its trace, or 0 if the parent is not among them.
    pub parent_offsets: CompactInts,
}

impl BlockRows<'_> {
    /// Returns the traces of a tenant with their row ranges, ordered by trace hash.
    pub fn traces(&mut self, tenant: TenantId) -> Result<Vec<(TraceId, Range<u32>)>, StorageError> {
        relations::tenant_traces(self.block, &mut self.pages, tenant)
    }

    /// Like [`Self::traces`], without the rows.
    pub fn trace_ids(&mut self, tenant: TenantId) -> Result<Vec<TraceId>, StorageError> {
        let header = self.header();
        let Some(tenant) = header.tenants.iter().find(|found| found.tenant == tenant.0) else {
            return Ok(Vec::new());
        };
        let traces = tenant.first_trace..tenant.first_trace + tenant.traces;
        let bytes = self.pages().read_fixed(&header.columns.trace.trace_id, traces)?;
        Ok(bytes.as_chunks::<16>().0.iter().map(|id| TraceId(*id)).collect())
    }

    /// Returns the traces that a range of rows belongs to, in order.
    pub fn traces_in(&mut self, rows: Range<u32>) -> Result<Vec<TraceRows>, StorageError> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        relations::traces_for_rows(self.block, &mut self.pages, rows)
    }

    /// Returns the parent id of each row of [`Self::rows_with_external_parent`], in row order.
    pub fn external_parent_ids(&mut self) -> Result<Vec<SpanId>, StorageError> {
        let columns = &self.header().columns.spans.columns;
        let column = columns
            .iter()
            .find(|column| column.field == ColumnField::ExternalParent);
        let Some(ColumnData::Fixed(stream)) = column.map(|column| &column.data) else {
            return Ok(Vec::new());
        };
        let bytes = self.pages().read_fixed(stream, 0..stream.count)?;
        Ok(bytes.as_chunks::<8>().0.iter().map(|id| SpanId(*id)).collect())
    }

    pub fn parent_index(&mut self) -> Result<BlockParentIndex, StorageError> {
        let columns = &self.block().header.columns;
        Ok(BlockParentIndex {
            trace_ends: self.pages().whole_ints(&columns.trace.rows_end)?,
            parent_offsets: self.pages().whole_ints(&columns.span.parent)?,
        })
    }

    /// Returns the rows that have no parent id.
    pub(super) fn roots(&mut self) -> Result<RowSet, StorageError> {
        let parent_offsets = &self.header().columns.span.parent;
        let mut roots = self.pages().rows_with_zero(parent_offsets)?.rows().clone();
        if let Some(external) = self.rows_with_external_parent()? {
            roots.subtract(external.rows());
        }
        Ok(roots)
    }

    /// Returns the rows whose parent is not in the block, or `None` if there are no such rows.
    pub fn rows_with_external_parent(&mut self) -> Result<Option<Arc<RankedRows>>, StorageError> {
        let spans = &self.block().header.columns.spans;
        let column = spans
            .columns
            .iter()
            .position(|column| column.field == ColumnField::ExternalParent);
        match column {
            Some(column) => self.pages().rows_with_column(spans, column as u16).map(Some),
            None => Ok(None),
        }
    }
}
