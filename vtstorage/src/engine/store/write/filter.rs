//! Removes erased data, and late spans for read-only partitions, from batches and messages.

use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::error::StorageError;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::HeadBatch;
use common::cluster::ReplicaWrite;
use common::date::Date;
use common::erasure::{ErasureVerdict, TombstoneSet};
use common::ids::Epoch;
use common::otlp::encode::protobuf;
use common::otlp::write::MessageWriter;
use common::span::Span;
use common::span::dedup::DedupMode;
use common::time::UnixNanos;

/// A fast compression level, because the output is read only once.
const ZSTD_LEVEL: i32 = 1;

/// The rows of a batch that must be removed or replaced, for example because of tombstones.
#[derive(Default)]
pub(crate) struct RowEdits {
    /// The affected rows in ascending order. A row that only loses an attribute comes with its replacement span.
    pub(crate) rows: Vec<(usize, Option<Span>)>,
}

impl RowEdits {
    pub(crate) fn from_tombstones(batch: &SpanBatch, tombstones: &TombstoneSet) -> Result<Self, StorageError> {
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
    pub(super) fn apply_to(&self, batch: &SpanBatch) -> Result<Vec<u8>, StorageError> {
        let is_unchanged = |row: &usize| self.rows.binary_search_by_key(row, |(row, _)| *row).is_err();
        let mut out = MessageWriter::default();
        batch.write_otlp((0..batch.rows.len()).filter(is_unchanged).collect(), &mut out)?;
        out.raw(&protobuf(self.rows.iter().filter_map(|(_, span)| span.as_ref())));
        Ok(out.finish())
    }
}

impl StoreInner {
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

    /// Removes the spans of read-only partitions from a client's batch. Returns `None` if there are none. Receivers
    /// normally drop and report such spans, unless they run an earlier release or the partition has become read-only in
    /// the meantime.
    pub(super) fn filter_read_only_days(
        &self,
        head: &HeadBatch,
        dedup_mode: DedupMode,
    ) -> Result<Option<SpanBatch>, StorageError> {
        // Data copied between nodes may belong to any partition.
        if matches!(dedup_mode, DedupMode::Identical) {
            return Ok(None);
        }
        let batch = &head.batch;
        let first_day = UnixNanos(head.min_start).day();
        let read_only_before = self.variants.get().downsampling.closed_at(batch.epoch);
        if first_day >= read_only_before {
            return Ok(None);
        }
        // Only a standalone store can reject the write: a write that a replica rejects is retried as a hint forever.
        if batch.epoch == Epoch(0) {
            return Err(StorageError::PartitionReadOnly(Date(first_day)));
        }
        let late = (0..)
            .zip(&batch.rows)
            .filter(|(_, row)| UnixNanos(row.start).day() < read_only_before);
        let rows: Vec<_> = late.map(|(row, _)| (row, None)).collect();
        self.counters.closed_arrivals.add(rows.len() as u64);
        self.decode(batch.tenant, batch.epoch, RowEdits { rows }.apply_to(batch)?)
            .map(Some)
    }

    fn encode_without_erased(
        &self,
        batch: &SpanBatch,
        tombstones: &TombstoneSet,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let edits = RowEdits::from_tombstones(batch, tombstones)?;
        self.counters.erased_arrivals.add(edits.rows.len() as u64);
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
        let payload =
            zstd::bulk::compress(&otlp_out, ZSTD_LEVEL).map_err(|e| StorageError::Directory(e.to_string()))?;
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
