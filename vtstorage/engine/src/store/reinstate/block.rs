//! Puts back a hidden block. Usually it just returns to the view.
//!
//! But while it was hidden, a repair or a client may have stored some of its spans again, and an erasure may have
//! missed it. Its spans are then written like new ones, which deduplicates and filters them, and the block is deleted
//! as after a repair. A crash in between leaves it hidden, so the next start does the same again.

use super::missing_partition;
use crate::store::blocks::BlockSet;
use crate::store::dedup::RecordLookup;
use crate::store::disk::corruption_record::CorruptPart;
use crate::store::disk::partition::Partition;
use crate::store::disk::{families, keys};
use crate::store::inner::StoreInner;
use crate::store::memory::recent::{CandidateStarts, SpanKey};
use crate::store::memory::view::{HeadBatch, StoreView};
use crate::store::span_codec::RowEdits;
use common_model::date::Date;
use common_model::erasure::TombstoneSet;
use common_model::otlp::write::MessageWriter;
use common_model::span::dedup::DedupMode;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::{SpaceShortage, StorageError};
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::{BlockHeader, BlockId, StoredBlock};
use vtstorage_format::rows::DedupRevision;

/// Number of spans that are written together. Other writers wait while they are deduplicated.
const SPANS_PER_WRITE: usize = 4_096;

/// A hidden block that was read and decoded.
struct VerifiedBlock {
    stored: Arc<StoredBlock>,
    chunk_bytes: u32,
    tenants: Vec<TenantSpans>,
}

/// The spans of one tenant in a block.
struct TenantSpans {
    batch: SpanBatch,
    /// The rows of `batch` that are not superseded.
    rows: Vec<usize>,
    /// The ids and start times of `rows`.
    starts: BTreeMap<SpanKey, CandidateStarts>,
}

impl TenantSpans {
    fn new(batch: SpanBatch, is_superseded: impl Fn(u32) -> bool) -> Self {
        let mut rows = Vec::new();
        let mut starts: BTreeMap<SpanKey, CandidateStarts> = BTreeMap::new();
        for (number, row) in (0..).zip(&batch.rows).filter(|(number, _)| !is_superseded(*number)) {
            rows.push(number as usize);
            starts.entry((row.hash, row.span_id)).or_default().insert(row.start);
        }
        Self { batch, rows, starts }
    }
}

impl StoreInner {
    pub(super) fn reinstate_block(&self, part: &CorruptPart, id: BlockId) -> Result<(), StorageError> {
        let _pinned_partition = self.blocks.pin_partition(part.day).ok_or_else(missing_partition)?;
        let Some(header) = self.read_from_index(part.day, &keys::header(id)?)? else {
            if part.epoch.is_some() {
                return Err(StorageError::corrupt("block", "no header"));
            }
            // Recovery found only chunks, and could not tell that they are the remains of a deleted block.
            return self.blocks.delete_repaired(std::slice::from_ref(part));
        };
        let block = self.verify_block(part.day, id, &header)?;
        if !self.return_to_view(part, &block)? {
            self.write_again(&block)?;
            return self.blocks.delete_repaired(std::slice::from_ref(part));
        }
        let tombstones = self.erasures.lock_tombstones();
        for spans in &block.tenants {
            let starts = spans.batch.rows.iter().map(|row| ((row.hash, row.span_id), row.start));
            let events = self.writer.events();
            events.join_events_for_spans(spans.batch.tenant, starts, &tombstones);
        }
        Ok(())
    }

    pub(super) fn read_from_index(&self, day: Date, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let index = self.rocks.family(&Partition::new(day).index)?;
        Ok(self.rocks.db().get_cf(&index, key)?)
    }

    fn verify_block(&self, day: Date, id: BlockId, header: &[u8]) -> Result<VerifiedBlock, StorageError> {
        let (chunk_bytes, header) = keys::parse_header_value(header)?;
        let header = BlockHeader::from_bytes(header)?;
        self.scrubber().verify_chunks(day, id, chunk_bytes)?;
        // Older views may still have the block. Its chunks are kept for them only if they share this reference.
        let stored = self.blocks.corruption().quarantined_block(day, id);
        let stored = stored.unwrap_or_else(|| StoredBlock::new(id, day, &header, self.blocks.chunks().clone()).into());
        self.load_superseded(&stored)?;
        let superseded = stored.superseded.as_of(DedupRevision::LATEST, header.rows);
        let mut tenants = Vec::new();
        for (batch, tenant) in stored.open()?.to_batches()?.into_iter().zip(&header.tenants) {
            let is_superseded = |row| {
                superseded
                    .as_ref()
                    .is_some_and(|rows| rows.contains(tenant.first_row + row))
            };
            tenants.push(TenantSpans::new(batch, is_superseded));
        }
        Ok(VerifiedBlock {
            stored,
            chunk_bytes,
            tenants,
        })
    }

    /// Makes the block visible as it is. Returns false if its spans must be written again instead.
    fn return_to_view(&self, part: &CorruptPart, block: &VerifiedBlock) -> Result<bool, StorageError> {
        let stored = &block.stored;
        // While it is held, other records of the spans can appear only in heads.
        let _commit = self.blocks.lock_commit();
        if !self.blocks.corruption().contains(part) {
            return Ok(true);
        }
        let without_block = self.blocks.partitions();
        let mut partitions = (*without_block).clone();
        let view = Arc::make_mut(partitions.get_mut(&stored.day).ok_or_else(missing_partition)?);
        if BlockSet::lacks_names_of(view, stored)? || self.has_duplicates(block, &self.heads.view())? {
            return Ok(false);
        }
        view.chunk_bytes.insert(stored.id, block.chunk_bytes);
        view.blocks.insert(stored.clone());

        // Held until the block is visible, so that the pass of any later erasure finds it.
        let tombstones = self.erasures.lock_tombstones();
        if has_erased_data(block, &tombstones)? {
            return Ok(false);
        }
        self.heads
            .record_stored(&(stored.summary.min_start..=stored.summary.max_start));
        let mut has_arrivals = Ok(false);
        self.heads.with_inserts_paused(|| {
            let mut heads = self.heads.view();
            heads.retain_blocks_from(self.blocks.next_block_id());
            has_arrivals = self.has_duplicates(block, &heads);
            if matches!(has_arrivals, Ok(false)) {
                self.heads.install(partitions, None);
            }
        });
        drop(tombstones);
        if has_arrivals? {
            return Ok(false);
        }

        // Rollups are corrected only for blocks with new ids. Until the record changes, results count as incomplete.
        let removed = self.rollups.remove_calls_of(&stored.summary.tenants);
        let recorded = removed.and_then(|()| self.blocks.corruption().reinstate(part, Vec::new()));
        // A block that stays in the record must not be merged.
        recorded.inspect_err(|_| self.heads.install((*without_block).clone(), None))?;
        Ok(true)
    }

    fn has_duplicates(&self, block: &VerifiedBlock, view: &StoreView) -> Result<bool, StorageError> {
        for spans in &block.tenants {
            let batch = &spans.batch;
            let lookup = RecordLookup::new(&self.blocks, view, batch.tenant, None, &Vec::from_iter(&spans.starts));
            if lookup.has_any(batch.rows.iter().map(|row| row.trace_id), batch.epoch)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn write_again(&self, block: &VerifiedBlock) -> Result<(), StorageError> {
        if self.disk.is_read_only() {
            return Err(SpaceShortage::DiskFull.into());
        }
        // Clients stop when the heads are full, but this thread would not.
        if self.heads.memory_bytes() > self.context.config.storage_max_head_bytes.as_usize() / 4 * 3 {
            return Err(StorageError::FlushBehind);
        }
        for TenantSpans { batch, rows, .. } in &block.tenants {
            for rows in rows.chunks(SPANS_PER_WRITE) {
                let mut otlp = MessageWriter::default();
                batch.write_otlp(rows.to_vec(), &mut otlp)?;
                self.append(self.writer.codec().decode(batch.tenant, batch.epoch, otlp.finish())?)?;
            }
        }
        Ok(())
    }

    /// Unlike a client's write, this is not subject to the retention window or to read-only partitions: the store has
    /// accepted these spans before.
    fn append(&self, batch: SpanBatch) -> Result<(), StorageError> {
        let codec = self.writer.codec();
        let deduplicator = self.writer.deduplicator();
        deduplicator.activate_epoch_groups()?;
        // Held until the batch is in a head: see `ErasureControl::tombstones`.
        let tombstones = self.erasures.lock_tombstones();
        let head = HeadBatch::new(codec.filter_erased(&batch, &tombstones)?.unwrap_or(batch));
        let batch = head.batch.clone();
        if batch.rows.is_empty() {
            return Ok(());
        }
        let now = self.context.now();
        let record = codec.encode_derived_record(&batch, now)?;
        let write_wal = |sequence| self.rocks.put(families::WAL, keys::sequence(sequence), &record);
        self.heads
            .append(head, record.len() as u64, write_wal, |head, candidates| {
                let outcome = deduplicator.deduplicate_batch(head, candidates, DedupMode::Complete);
                deduplicator.log_dedup_outcome(outcome, &tombstones, now)
            })?;
        let spans = batch.rows.iter().map(|row| ((row.hash, row.span_id), row.start));
        self.writer
            .events()
            .join_events_for_spans(batch.tenant, spans, &tombstones);
        Ok(())
    }
}

fn has_erased_data(block: &VerifiedBlock, tombstones: &TombstoneSet) -> Result<bool, StorageError> {
    for spans in &block.tenants {
        if !RowEdits::from_tombstones(&spans.batch, tombstones)?.rows.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
