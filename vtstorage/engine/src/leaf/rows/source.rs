//! A common interface for reading rows from a head batch or a block.

use crate::leaf::OWNED_SPAN_SIZE_FACTOR;
use crate::leaf::query::LeafQuery;
use crate::store::HeadBatch;
use common_model::span::Span;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{BatchRows, SpanReader};
use vtstorage_format::block::{BlockRows, StoredBlock};
use vtstorage_format::rows::RowSource;

/// A head batch or block that a query scans.
#[derive(Clone)]
pub(in crate::leaf) enum ScanSource {
    Head(HeadBatch),
    Block(Arc<StoredBlock>),
}

/// A source that is open for reading.
pub(in crate::leaf) enum SourceReader<'r, 's> {
    Head(&'s HeadBatch, BatchRows<'s>),
    Block(&'r mut BlockRows<'s>),
}

impl ScanSource {
    /// Returns the number of its rows, of all tenants.
    pub(in crate::leaf) fn row_count(&self) -> u32 {
        match self {
            Self::Head(head) => head.batch.rows.len() as u32,
            Self::Block(block) => block.summary.rows,
        }
    }

    /// Returns the earliest start time of its spans.
    pub(in crate::leaf) fn min_start(&self) -> u64 {
        match self {
            Self::Head(head) => head.min_start,
            Self::Block(block) => block.summary.min_start,
        }
    }

    /// Returns the latest start time of its spans.
    pub(super) fn max_start(&self) -> u64 {
        match self {
            Self::Head(head) => head.max_start,
            Self::Block(block) => block.summary.max_start,
        }
    }

    /// Returns an upper bound on span duration that is known without reading the source.
    pub(super) fn max_duration(&self) -> u64 {
        match self {
            Self::Head(_) => u64::MAX,
            Self::Block(block) => block.summary.max_duration,
        }
    }

    /// Returns false only if no row matches the query's filter. Does not open a block.
    pub(in crate::leaf) fn may_match(&self, query: &LeafQuery) -> bool {
        match self {
            Self::Head(_) => true,
            Self::Block(block) => query.may_match(block),
        }
    }

    pub(in crate::leaf) fn read<T: Default>(
        &self,
        query: &LeafQuery,
        read: impl FnOnce(&mut SourceReader<'_, '_>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        match self {
            Self::Head(head) => read(&mut SourceReader::Head(head, query.head_rows(head)?)),
            Self::Block(block) => query.read_block(block, |rows| read(&mut SourceReader::Block(rows))),
        }
    }

    /// Counts the source in the scan statistics if it is a block.
    pub(in crate::leaf) fn record_block_scanned(&self, query: &LeafQuery) {
        if let Self::Block(_) = self {
            query.record_block_scanned();
        }
    }
}

impl SourceReader<'_, '_> {
    pub(in crate::leaf) fn source(&mut self) -> &mut dyn RowSource {
        match self {
            Self::Head(_, rows) => rows,
            Self::Block(rows) => *rows,
        }
    }

    /// Adds the source's rows, and its block if it is one, to the scan statistics.
    pub(in crate::leaf) fn record_scanned(&mut self, query: &LeafQuery) {
        query.record_rows_scanned(self.source());
        if let Self::Block(_) = self {
            query.record_block_scanned();
        }
    }

    /// Reads the spans of `rows`, which must be sorted ascending. Also returns their approximate size in bytes.
    pub(in crate::leaf) fn spans(&mut self, rows: &[u32]) -> Result<(Vec<Span>, usize), StorageError> {
        match self {
            Self::Head(head, _) => {
                let batch = &head.batch;
                let bytes = batch.memory_bytes() / batch.rows.len().max(1) * rows.len() * OWNED_SPAN_SIZE_FACTOR;
                let mut reader = SpanReader::new(batch);
                let spans = rows.iter().map(|row| reader.span(*row as usize));
                Ok((spans.collect::<Result<_, _>>()?, bytes))
            }
            Self::Block(block) => {
                let batch = block.read_rows(&to_ranges(rows))?;
                let mut reader = SpanReader::new(&batch);
                let spans = (0..batch.rows.len()).map(|row| reader.span(row));
                Ok((
                    spans.collect::<Result<_, _>>()?,
                    batch.memory_bytes() * OWNED_SPAN_SIZE_FACTOR,
                ))
            }
        }
    }
}

/// Merges consecutive row numbers into ranges.
fn to_ranges(rows: &[u32]) -> Vec<Range<u32>> {
    let mut ranges: Vec<Range<u32>> = Vec::new();
    for row in rows {
        match ranges.last_mut() {
            Some(last) if last.end == *row => last.end += 1,
            _ => ranges.push(*row..row + 1),
        }
    }
    ranges
}
