//! Buffers the columns that every span, event or trace has while a block is written.

use super::columns::BlockStreamWriter;
use crate::block::header::{ColumnMeta, SpanColumns, TraceColumns};
use crate::codec::IntKind;
use crate::codec::ints::IntRole;
use vtstorage_disk::error::StorageError;

/// Column buffers for the fields that every span, event or trace has.
#[derive(Default)]
pub(super) struct IntrinsicColumns {
    pub(super) span_id: Vec<u8>,
    pub(super) parent: Vec<u64>,
    pub(super) start: Vec<u64>,
    pub(super) duration: Vec<u64>,
    pub(super) kind: Vec<u64>,
    pub(super) status: Vec<u64>,
    pub(super) resource: Vec<u64>,
    pub(super) scope: Vec<u64>,
    pub(super) event_time: Vec<u64>,
    pub(super) trace_id: Vec<u8>,
    pub(super) rows_end: Vec<u64>,
    pub(super) trace_start: Vec<u64>,
    pub(super) trace_duration: Vec<u64>,
}

impl IntrinsicColumns {
    /// Creates buffers with capacity for `spans` spans.
    pub(super) fn with_capacity(spans: usize) -> Self {
        let numbers = || Vec::with_capacity(spans);
        Self {
            span_id: Vec::with_capacity(8 * spans),
            parent: numbers(),
            start: numbers(),
            duration: numbers(),
            kind: numbers(),
            status: numbers(),
            resource: numbers(),
            scope: numbers(),
            ..Self::default()
        }
    }

    /// Encodes the trace columns. Start times are stored relative to the block's `min_start`.
    pub(super) fn trace_columns(
        &self,
        min_start: u64,
        streams: &mut BlockStreamWriter,
    ) -> Result<TraceColumns, StorageError> {
        let starts: Vec<u64> = self.trace_start.iter().map(|start| start - min_start).collect();
        Ok(TraceColumns {
            trace_id: streams.write_fixed(16, &self.trace_id),
            rows_end: streams.write_ints(IntKind::Unsigned, IntRole::Quantities, &self.rows_end)?,
            start: streams.write_ints(IntKind::Unsigned, IntRole::Quantities, &starts)?,
            duration: streams.write_ints(IntKind::Unsigned, IntRole::Quantities, &self.trace_duration)?,
        })
    }

    /// Encodes the span columns, and combines them with the already encoded `name` column.
    pub(super) fn span_columns(
        &self,
        name: ColumnMeta,
        streams: &mut BlockStreamWriter,
    ) -> Result<SpanColumns, StorageError> {
        Ok(SpanColumns {
            span_id: streams.write_fixed(8, &self.span_id),
            parent: streams.write_ints(IntKind::Unsigned, IntRole::Quantities, &self.parent)?,
            start: streams.write_ints(IntKind::Unsigned, IntRole::Quantities, &self.start)?,
            duration: streams.write_ints(IntKind::Signed, IntRole::Quantities, &self.duration)?,
            kind: streams.write_ints(IntKind::Signed, IntRole::Codes, &self.kind)?,
            status: streams.write_ints(IntKind::Signed, IntRole::Codes, &self.status)?,
            resource: streams.write_ints(IntKind::Unsigned, IntRole::Codes, &self.resource)?,
            scope: streams.write_ints(IntKind::Unsigned, IntRole::Codes, &self.scope)?,
            name,
        })
    }
}
