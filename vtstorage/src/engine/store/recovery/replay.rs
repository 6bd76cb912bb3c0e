//! WAL replay: restores the spans that have not been flushed to blocks into memory.

use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::HeadBatch;
use crate::engine::store::wal::record::{self, WalPayload};
use crate::engine::store::wal::slots::RequestSlots;
use common::span::dedup::DedupMode;
use common::time::UnixNanos;
use rocksdb::WriteBatch;

/// When WAL files are corrupt, this many consecutive sequence numbers without a record are treated as the end of the
/// WAL.
const MAX_SEQUENCE_GAP: u32 = 1 << 16;

/// The state of a running WAL replay.
struct WalReplay<'a> {
    store: &'a StoreInner,
    /// The sequence number after the last replayed record.
    next_sequence: u64,
    /// Arrival time of the last replayed record.
    last_received: UnixNanos,
    batches: u64,
    spans: usize,
}

impl WalReplay<'_> {
    fn apply_record(&mut self, sequence: u64, record: &[u8]) -> Result<(), StorageError> {
        // Earlier records have already been flushed to blocks.
        if sequence < self.next_sequence {
            return Ok(());
        }
        (self.next_sequence, self.last_received) = (sequence + 1, record::received_time(record));
        match self.store.decode_record(record) {
            Ok(batch) => {
                self.batches += 1;
                self.spans += batch.batch.rows.len();
                // The rows that a batch supersedes are persisted only when it is flushed, so deduplicate it again.
                let deduplicate = |batch: &_, candidates: &_| {
                    self.store
                        .deduplicate_batch(batch, candidates, DedupMode::WithPartialRecords)
                };
                self.store
                    .heads
                    .restore(sequence, batch, record.len() as u64, deduplicate);
                Ok(())
            }
            // Fail instead of quarantining the record: a later release can read it.
            Err(e @ StorageError::NewerFormat { .. }) => Err(e),
            Err(e) => self.store.quarantine_wal_record(sequence, record, &e),
        }
    }

    /// Continues after an unreadable record with one point lookup per sequence number. A scan stops at a corrupt file,
    /// which also hides the records in intact files.
    fn replay_remaining_by_lookup(&mut self) -> Result<(), StorageError> {
        let store = self.store;
        let since = self.last_received;
        let wal = store.rocks.family(families::WAL)?;
        let mut sequence = self.next_sequence;
        let mut gap = 0;
        let mut has_lost_records = false;
        while gap < MAX_SEQUENCE_GAP {
            gap += 1;
            let found = store.rocks.db().get_pinned_cf(&wal, keys::sequence(sequence));
            match found.map_err(StorageError::from) {
                Ok(Some(record)) => {
                    self.apply_record(sequence, &record)?;
                    gap = 0;
                }
                Ok(None) => {}
                Err(error) if error.is_corruption() => has_lost_records = true,
                Err(error) => return Err(error),
            }
            sequence += 1;
        }
        if has_lost_records {
            store.corruption.record_wal_loss(since, (store.environment.now)())
        } else {
            Ok(())
        }
    }
}

impl StoreInner {
    /// Restores the request ids and the unflushed batches. Returns true if WAL files are corrupt, in which case the
    /// caller must recreate the WAL.
    pub(crate) fn replay_wal(&self) -> Result<bool, StorageError> {
        self.restore_request_ids()?;
        self.expire_requests()?;
        let mut replay = WalReplay {
            store: self,
            next_sequence: self.flushes.status.borrow().flushed + 1,
            last_received: UnixNanos(0),
            batches: 0,
            spans: 0,
        };
        let scanned = self.rocks.scan(families::WAL, &[], |key, record| {
            replay.apply_record(keys::parse_u64(key)?, record)
        });
        let is_corrupt = match scanned {
            Err(error) if error.is_corruption() => {
                tracing::error!(
                    error = %error,
                    "cannot read a WAL file; replaying the records that are readable in other files"
                );
                self.rocks.set_compactions(families::WAL, false);
                replay.replay_remaining_by_lookup()?;
                true
            }
            scanned => scanned.map(|()| false)?,
        };
        self.heads.set_next_sequence(replay.next_sequence);
        tracing::info!(batches = replay.batches, spans = replay.spans, "replayed the WAL");
        self.report_quarantined_as_lost()?;
        Ok(is_corrupt)
    }

    /// Restores the ids of recently accepted requests. If they are unreadable, the store continues without them.
    fn restore_request_ids(&self) -> Result<(), StorageError> {
        let scanned = self.rocks.scan(families::SEEN, &[], |key, slots| {
            if let (Some((bucket, id, epoch)), Some(slots)) =
                (keys::parse_request(key), RequestSlots::from_bytes(slots))
            {
                self.dedup.restore(bucket, id, epoch, &slots);
            }
            Ok(())
        });
        match scanned {
            Err(error) if error.is_corruption() => {
                tracing::error!(
                    error = %error,
                    "cannot read the request ids of the last hour: if clients retry those requests, they are stored twice"
                );
                self.rocks.recreate_family(families::SEEN)
            }
            scanned => scanned,
        }
    }

    /// Recreates the WAL, because RocksDB stops when it compacts a corrupt file. The replayed records are flushed to
    /// blocks first.
    pub(crate) fn recreate_wal(&self) -> Result<(), StorageError> {
        self.heads.seal();
        while let Some(head) = self.heads.first_sealed() {
            self.flush_head(&head)?;
        }
        self.rocks.recreate_family(families::WAL)
    }

    /// Reports quarantined records as lost from the WAL, so that they are repaired from replicas, if there are any.
    fn report_quarantined_as_lost(&self) -> Result<(), StorageError> {
        let mut arrival_range: Option<(UnixNanos, UnixNanos)> = None;
        self.rocks.scan(families::QUARANTINE, &[], |_, record| {
            let received = record::received_time(record);
            arrival_range = Some(arrival_range.map_or((received, received), |(first, last)| {
                (first.min(received), last.max(received))
            }));
            Ok(())
        })?;
        arrival_range.map_or(Ok(()), |(first, last)| self.corruption.record_wal_loss(first, last))
    }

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

    /// Quarantines an unreadable record, so that the remaining data can still be served.
    fn quarantine_wal_record(&self, sequence: u64, record: &[u8], error: &StorageError) -> Result<(), StorageError> {
        tracing::error!(error = %error, sequence, "quarantining an unreadable WAL record");
        self.counters.quarantined_records.increment();
        let mut batch = WriteBatch::default();
        batch.put_cf(
            &self.rocks.family(families::QUARANTINE)?,
            keys::sequence(sequence),
            record,
        );
        batch.delete_cf(&self.rocks.family(families::WAL)?, keys::sequence(sequence));
        self.rocks.write(batch)
    }
}
