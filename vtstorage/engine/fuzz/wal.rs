//! Invariants of the WAL's decoders that must hold for arbitrary input. Shared by the fuzz target and by the test that
//! runs its corpus. In both, `super::record` is the engine's private module for WAL records.
//!
//! Checksums belong to RocksDB, so all damage reaches the decoders. Few mutations of compressed strings would get past
//! zstd, so an input is also read as an uncompressed batch: the length of its rows in two little-endian bytes, the
//! rows, and the strings.

use super::record::{WalPayload, decode_record, received_time};
use common_model::ids::{Epoch, TenantId};
use std::sync::LazyLock;
use vtstorage_format::batch::{DecodeLimits, OriginCache, SpanBatch, SpanReader};

/// Low enough for a small input to exceed it.
const LIMITS: DecodeLimits = DecodeLimits { max_columns: 16 };

static ORIGINS: LazyLock<OriginCache> = LazyLock::new(OriginCache::default);

/// Returns whether the input is a record or a batch whose spans are readable.
pub(crate) fn check(data: &[u8]) -> bool {
    let is_record = from_record(data).is_some_and(|batch| is_readable(&batch));
    let is_batch = from_uncompressed(data).is_some_and(|batch| is_readable(&batch));
    is_record || is_batch
}

fn from_record(data: &[u8]) -> Option<SpanBatch> {
    let received = received_time(data);
    let (header, payload) = decode_record(data).ok()?;
    assert_eq!(received, header.received);
    match payload {
        WalPayload::Message(otlp) => SpanBatch::decode(TenantId(0), Epoch(0), otlp, LIMITS).ok(),
        WalPayload::Batch { texts, rows } => SpanBatch::from_record(&ORIGINS, &texts, rows).ok(),
    }
}

fn from_uncompressed(data: &[u8]) -> Option<SpanBatch> {
    let (length, rest) = data.split_first_chunk::<2>()?;
    let (rows, strings) = rest.split_at_checked(usize::from(u16::from_le_bytes(*length)))?;
    SpanBatch::from_record(&ORIGINS, strings, rows).ok()
}

fn is_readable(batch: &SpanBatch) -> bool {
    let mut reader = SpanReader::new(batch);
    (0..batch.rows.len()).all(|row| reader.span(row).is_ok())
}
