//! Converts between OTLP messages, batches and WAL records, and removes erased data from them.

use crate::store::control::context::StoreContext;
use crate::store::memory::view::HeadBatch;
use crate::store::wal::decompress::MessageDecompressor;
use crate::store::wal::record::{self, WalEncoder, WalHeader, WalPayload};
use common_cluster::ReplicaWrite;
use common_model::erasure::{ErasureVerdict, TombstoneSet};
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::otlp::write::MessageWriter;
use common_model::span::Span;
use common_model::time::UnixNanos;
use common_plan::contract::WriteError;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{DecodeLimits, OriginCache, SpanBatch, SpanReader};

/// A fast compression level, because the output is read only once.
const ZSTD_LEVEL: i32 = 1;

/// The rows of a batch that must be removed or replaced, for example because of tombstones.
#[derive(Default)]
pub struct RowEdits {
    /// The affected rows in ascending order. A row that only loses an attribute comes with its replacement span.
    pub rows: Vec<(usize, Option<Span>)>,
}

impl RowEdits {
    pub fn from_tombstones(batch: &SpanBatch, tombstones: &TombstoneSet) -> Result<Self, StorageError> {
        let mut edits = Self::default();
        if tombstones.is_empty() {
            return Ok(edits);
        }
        let mut reader = None;
        for (row, _) in (0..)
            .zip(&batch.rows)
            .filter(|(_, row)| tombstones.may_contain(row.hash))
        {
            let mut span = reader.get_or_insert_with(|| SpanReader::new(batch)).span(row)?;
            match tombstones.apply(batch.tenant, &mut span) {
                ErasureVerdict::Unchanged => {}
                ErasureVerdict::Redacted => edits.rows.push((row, Some(span))),
                ErasureVerdict::Erased => edits.rows.push((row, None)),
            }
        }
        Ok(edits)
    }

    /// Applies the edits and returns the result as a `TracesData` message. Going through OTLP ensures that nothing of
    /// the removed rows survives: no string in the batch's arena, and no resource that only they used.
    pub(crate) fn apply_to(&self, batch: &SpanBatch) -> Result<Vec<u8>, StorageError> {
        let is_unchanged = |row: &usize| self.rows.binary_search_by_key(row, |(row, _)| *row).is_err();
        let mut out = MessageWriter::default();
        batch.write_otlp((0..batch.rows.len()).filter(is_unchanged).collect(), &mut out)?;
        out.raw(&protobuf(self.rows.iter().filter_map(|(_, span)| span.as_ref())));
        Ok(out.finish())
    }
}

/// Decodes and encodes spans with the store's column limit, reusing its caches and compression contexts.
#[derive(Debug)]
pub(crate) struct SpanCodec {
    context: Arc<StoreContext>,
    origins: OriginCache,
    decompressor: MessageDecompressor,
    wal_encoder: WalEncoder,
}

impl SpanCodec {
    pub(crate) fn new(context: Arc<StoreContext>) -> Self {
        Self {
            origins: OriginCache::default(),
            decompressor: MessageDecompressor::default(),
            wal_encoder: WalEncoder::default(),
            context,
        }
    }

    /// Decodes a `TracesData` message.
    pub(crate) fn decode(
        &self,
        tenant: TenantId,
        epoch: Epoch,
        otlp: impl AsRef<[u8]>,
    ) -> Result<SpanBatch, StorageError> {
        let limits = DecodeLimits {
            max_columns: self.context.config.storage_max_columns_per_block,
        };
        SpanBatch::decode_with_cache(&self.origins, tenant, epoch, otlp, limits)
    }

    /// Decodes a WAL record.
    pub(crate) fn decode_record(&self, bytes: &[u8]) -> Result<HeadBatch, StorageError> {
        let (header, content) = record::decode_record(bytes)?;
        let batch = match content {
            WalPayload::Message(otlp) => self.decode(header.tenant, header.epoch, otlp)?,
            WalPayload::Batch { texts: strings, rows } => SpanBatch {
                tenant: header.tenant,
                epoch: header.epoch,
                ..SpanBatch::from_record(&self.origins, &strings, rows)?
            },
        };
        Ok(HeadBatch::new(batch))
    }

    /// Encodes a WAL record.
    pub(crate) fn encode_record(&self, header: &WalHeader, batch: &SpanBatch) -> Result<Vec<u8>, StorageError> {
        self.wal_encoder.encode(header, batch)
    }

    /// Encodes the WAL record of a batch that the store has built itself, rather than received from a client.
    pub(crate) fn encode_derived_record(&self, batch: &SpanBatch, now: UnixNanos) -> Result<Vec<u8>, StorageError> {
        let header = WalHeader {
            tenant: batch.tenant,
            epoch: batch.epoch,
            request: RequestId::default(),
            received: now,
        };
        self.wal_encoder.encode(&header, batch)
    }

    /// Passes the uncompressed payload of a write to `read`.
    pub(crate) fn with_decompressed<T>(
        &self,
        write: &ReplicaWrite,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, WriteError> {
        let length = write.length as usize;
        if write.compressed {
            let decompressed = self.decompressor.read(&write.payload, length, read);
            decompressed.map_err(|error| WriteError::Invalid(error.to_string()))
        } else if write.payload.len() == length {
            Ok(read(&write.payload))
        } else {
            Err(WriteError::Invalid(
                "the message length differs from its declared length".into(),
            ))
        }
    }

    /// Applies the tombstones to a batch. Returns `None` if nothing changes.
    pub(crate) fn filter_erased(
        &self,
        batch: &SpanBatch,
        tombstones: &TombstoneSet,
    ) -> Result<Option<SpanBatch>, StorageError> {
        let filtered = self.encode_without_erased(batch, tombstones)?;
        filtered
            .map(|filtered| self.decode(batch.tenant, batch.epoch, filtered))
            .transpose()
    }

    fn encode_without_erased(
        &self,
        batch: &SpanBatch,
        tombstones: &TombstoneSet,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let edits = RowEdits::from_tombstones(batch, tombstones)?;
        self.context.counters.erased_arrivals.add(edits.rows.len() as u64);
        (!edits.rows.is_empty()).then(|| edits.apply_to(batch)).transpose()
    }

    /// Applies the tombstones to a write for another node. Returns `None` if nothing changes. Parts keep their request
    /// ids and slots even if they have no spans left.
    pub(crate) fn filter_erased_write(
        &self,
        write: &ReplicaWrite,
        tombstones: &TombstoneSet,
    ) -> Result<Option<ReplicaWrite>, StorageError> {
        if tombstones.is_empty() {
            return Ok(None);
        }
        let filter_parts = |otlp: &[u8]| self.filter_erased_parts(write, otlp, tombstones);
        if write.compressed {
            self.decompressor
                .read(&write.payload, write.length as usize, filter_parts)?
        } else {
            filter_parts(&write.payload)
        }
    }

    fn filter_erased_parts(
        &self,
        write: &ReplicaWrite,
        mut otlp: &[u8],
        tombstones: &TombstoneSet,
    ) -> Result<Option<ReplicaWrite>, StorageError> {
        let length =
            |bytes: &[u8]| u32::try_from(bytes.len()).map_err(|_| StorageError::corrupt("message", "too long"));
        let mut parts = write.parts.clone();
        let mut otlp_out = Vec::new();
        let mut is_changed = false;
        for part in &mut parts {
            let (part_otlp, tail) = otlp
                .split_at_checked(part.bytes as usize)
                .ok_or_else(|| StorageError::corrupt("message", "shorter than its parts"))?;
            otlp = tail;
            let filtered =
                self.encode_without_erased(&self.decode(write.tenant, write.epoch, part_otlp)?, tombstones)?;
            is_changed |= filtered.is_some();
            let filtered = filtered.as_deref().unwrap_or(part_otlp);
            part.bytes = length(filtered)?;
            otlp_out.extend_from_slice(filtered);
        }
        if !is_changed {
            return Ok(None);
        }
        let payload = zstd::bulk::compress(&otlp_out, ZSTD_LEVEL).map_err(|e| StorageError::encode("a message", e))?;
        Ok(Some(ReplicaWrite {
            tenant: write.tenant,
            epoch: write.epoch,
            parts,
            length: length(&otlp_out)?,
            payload: payload.into(),
            compressed: true,
        }))
    }
}
