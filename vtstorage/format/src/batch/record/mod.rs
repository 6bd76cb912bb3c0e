//! Serializes a batch for the WAL in two sections: strings, which are worth compressing, and rows, which are not. The
//! strings are already deduplicated, so there is little to compress, and reading a record is cheaper than decoding the
//! request again.
//!
//! The string section holds the arena, followed by the resources and scopes. The row section is a sequence of
//! [`varint`]s: the sizes of the arena, resources and scopes; the columns and cells of spans, events and links; then
//! the event, link and span rows. Values that are usually close to their predecessor are delta-encoded.

mod read;
mod varint;
mod write;

use super::{ArenaSlice, CellColumn, SpanRow};

/// The intrinsic fields that have columns, indexed by their stored tag. The tag of an attribute column is the length of
/// this array.
const FIELDS_BY_TAG: [CellColumn; 7] = [
    CellColumn::Spill,
    CellColumn::StatusMessage,
    CellColumn::TraceState,
    CellColumn::Flags,
    CellColumn::DroppedAttributes,
    CellColumn::DroppedEvents,
    CellColumn::DroppedLinks,
];

/// Flags in the low bits of a span's header varint. The kind and status are stored above them if they are in the
/// standard range.
mod span_bits {
    /// The trace id differs from the previous span's.
    pub(super) const NEW_TRACE: u64 = 1;
    pub(super) const HAS_PARENT: u64 = 2;
    /// The resource or scope differs from the previous span's.
    pub(super) const NEW_ORIGIN: u64 = 4;
    pub(super) const HAS_EVENTS_OR_LINKS: u64 = 8;
    /// The kind or status is not a known OTLP value, so both follow as separate varints.
    pub(super) const UNKNOWN_ENUM: u64 = 16;
    pub(super) const KIND_SHIFT: u32 = 5;
    pub(super) const STATUS_SHIFT: u32 = 8;
}

/// The arena offset at which the next string is expected: right after the last one. The writer and the reader track it
/// identically.
#[derive(Default)]
struct ArenaCursor {
    next: u32,
}

const RECENT_CACHE_SLOTS: usize = 32;

/// A direct-mapped cache of the most recent arena slices of a column, keyed by offset. The writer and the reader
/// maintain it identically.
#[derive(Clone, Copy, Default)]
struct RecentSliceCache([ArenaSlice; RECENT_CACHE_SLOTS]);

impl RecentSliceCache {
    /// Returns the cache slot of a slice.
    #[inline]
    fn slot(slice: ArenaSlice) -> usize {
        (slice.offset.wrapping_mul(0x9e37_79b1) >> 27) as usize % RECENT_CACHE_SLOTS
    }

    /// Stores a slice in its slot. Returns true if it was already there.
    #[inline]
    fn put(&mut self, slice: ArenaSlice) -> bool {
        let entry = self.0.get_mut(Self::slot(slice));
        entry.is_some_and(|entry| std::mem::replace(entry, slice) == slice)
    }
}

/// The fields of the previous span, against which a span is delta-encoded.
#[derive(Default)]
struct PreviousSpan {
    trace: common_model::ids::TraceId,
    start: u64,
    resource: u32,
    scope: u32,
}

impl PreviousSpan {
    fn from_row(row: &SpanRow) -> Self {
        Self {
            trace: row.trace_id,
            start: row.start,
            resource: row.resource,
            scope: row.scope,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::batch::{DecodeLimits, OriginCache, SpanBatch, SpanReader};
    use crate::testing::{fixed_request, request};
    use common_model::ids::{Epoch, TenantId};
    use common_model::otlp::view::MAX_VALUE_DEPTH;
    use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
    use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, any_value::Value};
    use proptest::prelude::*;
    use prost::Message;
    use vtstorage_disk::error::StorageError;

    fn batch(request: &ExportTraceServiceRequest) -> (SpanBatch, [Vec<u8>; 2]) {
        let limits = DecodeLimits { max_columns: 5 };
        let batch = SpanBatch::decode(TenantId(0), Epoch(0), request.encode_to_vec(), limits).unwrap();
        let [mut texts, mut rows] = [Vec::new(), Vec::new()];
        batch.write_record(&mut texts, &mut rows);
        (batch, [texts, rows])
    }

    fn read([texts, rows]: [&[u8]; 2]) -> Result<SpanBatch, StorageError> {
        SpanBatch::from_record(&OriginCache::default(), texts, rows)
    }

    #[test]
    fn record_format_matches_golden_files() {
        let (batch, [texts, rows]) = batch(&fixed_request(3));
        common_testing::golden::assert_bytes_match("records.txt", "texts of a batch", &texts);
        common_testing::golden::assert_bytes_match("records.txt", "rows of a batch", &rows);
        assert_eq!(format!("{:?}", read([&texts, &rows]).unwrap()), format!("{batch:?}"));
    }

    #[test]
    fn spilled_values_have_the_same_depth_limit() {
        let mut request = fixed_request(0);
        let attributes = &mut request.resource_spans[0].scope_spans[0].spans[0].attributes;
        // The first occurrence of the key already has the column, so this one is spilled.
        let mut deep = attributes[0].clone();
        for _ in 0..MAX_VALUE_DEPTH {
            let values = deep.value.take().into_iter().collect();
            let value = Some(Value::ArrayValue(ArrayValue { values }));
            deep.value = Some(AnyValue { value });
        }
        attributes.push(deep);
        let sent = attributes.len();
        let (_, [texts, rows]) = batch(&request);
        let read = read([&texts, &rows]).unwrap();
        assert_eq!(SpanReader::new(&read).span(0).unwrap().attributes.len(), sent);
    }

    proptest! {
        #[test]
        fn batches_round_trip(request in request()) {
            let (batch, [texts, rows]) = batch(&request);
            prop_assert_eq!(format!("{:?}", read([&texts, &rows]).unwrap()), format!("{batch:?}"));
        }

        #[test]
        fn corrupt_records_are_readable_or_rejected(request in request(), position: prop::sample::Index, byte: u8) {
            let (_, [mut texts, mut rows]) = batch(&request);
            let position = position.index(texts.len() + rows.len());
            if position < texts.len() {
                prop_assert!(read([&texts[..position], &rows]).is_err());
                texts[position] = byte;
            } else {
                let position = position - texts.len();
                prop_assert!(read([&texts, &rows[..position]]).is_err());
                rows[position] = byte;
            }
            if let Ok(batch) = read([&texts, &rows]) {
                let mut reader = SpanReader::new(&batch);
                for row in 0..batch.rows.len() {
                    reader.span(row).unwrap();
                }
            }
        }
    }
}
