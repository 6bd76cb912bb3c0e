//! Replaying the log: the newest spans are in no block yet, and come back into memory.

use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::log::record::{self, Content};
use crate::engine::store::log::slots::Slots;
use crate::engine::store::memory::view::HeadBatch;
use common::span::repeats::Sameness;
use common::time::UnixNanos;
use rocksdb::WriteBatch;

/// Where files of the log are damaged, its end is taken to be before so many numbers without a record.
const MOST_MISSED: u32 = 1 << 16;

/// A replay under way.
struct Replay<'a> {
    store: &'a StoreInner,
    /// The number behind the last record
    next: u64,
    /// When that came
    received: UnixNanos,
    batches: u64,
    spans: usize,
}

impl Replay<'_> {
    fn take(&mut self, sequence: u64, record: &[u8]) -> Result<(), StorageError> {
        // What is before has become a block.
        if sequence < self.next {
            return Ok(());
        }
        (self.next, self.received) = (sequence + 1, record::received(record));
        match self.store.decode_record(record) {
            Ok(batch) => {
                self.batches += 1;
                self.spans += batch.batch.rows.len();
                // Which rows it superseded is on the disk only once it is in a block: that is found out again.
                let settle = |batch: &_, suspects: &_| self.store.settle(batch, suspects, Sameness::WithParts);
                self.store.heads.restore(sequence, batch, record.len() as u64, settle);
                Ok(())
            }
            // A later release can read it.
            Err(e @ StorageError::NewerFormat { .. }) => Err(e),
            Err(e) => self.store.quarantine(sequence, record, &e),
        }
    }

    /// Goes on behind a record that cannot be read, one by one: a damaged file hides what others have, too, from whoever reads
    /// them in a row.
    fn find_others(&mut self) -> Result<(), StorageError> {
        let (store, since) = (self.store, self.received);
        let log = store.rocks.family(families::WAL)?;
        let (mut sequence, mut missed, mut is_lacking) = (self.next, 0, false);
        while missed < MOST_MISSED {
            missed += 1;
            let found = store.rocks.db().get_pinned_cf(&log, keys::sequence(sequence));
            match found.map_err(StorageError::from) {
                Ok(Some(record)) => {
                    self.take(sequence, &record)?;
                    missed = 0;
                }
                Ok(None) => {}
                Err(why) if why.is_lasting_damage() => is_lacking = true,
                Err(why) => return Err(why),
            }
            sequence += 1;
        }
        match is_lacking {
            true => store.damages.add_lost(since, (store.environment.now)()),
            false => Ok(()),
        }
    }
}

impl StoreInner {
    /// Takes back the request ids and the batches that are in no block. Says whether files of the log are damaged: then it is
    /// to be begun anew.
    pub(crate) fn replay(&self) -> Result<bool, StorageError> {
        self.recall_requests()?;
        self.expire_requests()?;
        let mut replay = Replay {
            store: self,
            next: self.flushes.status.borrow().flushed + 1,
            received: UnixNanos(0),
            batches: 0,
            spans: 0,
        };
        let scanned = self.rocks.scan(families::WAL, &[], |key, record| {
            replay.take(keys::number(key)?, record)
        });
        let is_damaged = match scanned {
            Err(why) if why.is_lasting_damage() => {
                tracing::error!(
                    error = %why,
                    "cannot read a WAL file; replaying the records that are readable in other files"
                );
                self.rocks.set_compactions(families::WAL, false);
                replay.find_others()?;
                true
            }
            scanned => scanned.map(|()| false)?,
        };
        self.heads.continue_at(replay.next);
        tracing::info!(batches = replay.batches, spans = replay.spans, "replayed the WAL");
        self.miss_quarantined()?;
        Ok(is_damaged)
    }

    /// Takes back the requests that were taken lately. Where they cannot be read, the store goes on without them.
    fn recall_requests(&self) -> Result<(), StorageError> {
        let recalled = self.rocks.scan(families::SEEN, &[], |key, slots| {
            if let (Some((bucket, id, epoch)), Some(slots)) = (keys::request_of(key), Slots::from_bytes(slots)) {
                self.dedup.restore(bucket, id, epoch, &slots);
            }
            Ok(())
        });
        match recalled {
            Err(why) if why.is_lasting_damage() => {
                tracing::error!(
                    error = %why,
                    "cannot read the request ids of the last hour: if clients retry those requests, they are stored twice"
                );
                self.rocks.renew_family(families::SEEN)
            }
            recalled => recalled,
        }
    }

    /// Begins the log anew, as RocksDB stops where it compacts a damaged file. What was read of it is written as blocks first.
    pub(crate) fn renew_log(&self) -> Result<(), StorageError> {
        self.heads.seal();
        while let Some(head) = self.heads.first_sealed() {
            self.flush_head(&head)?;
        }
        self.rocks.renew_family(families::WAL)
    }

    /// Counts what was put aside as lost by the log: it is fetched from replicas, as far as there are any.
    fn miss_quarantined(&self) -> Result<(), StorageError> {
        let mut came: Option<(UnixNanos, UnixNanos)> = None;
        self.rocks.scan(families::QUARANTINE, &[], |_, record| {
            let at = record::received(record);
            came = Some(came.map_or((at, at), |(first, last)| (first.min(at), last.max(at))));
            Ok(())
        })?;
        came.map_or(Ok(()), |(first, last)| self.damages.add_lost(first, last))
    }

    pub(crate) fn decode_record(&self, bytes: &[u8]) -> Result<HeadBatch, StorageError> {
        let (header, content) = record::unpack(bytes)?;
        let batch = match content {
            Content::Message(otlp) => self.decode(header.tenant, header.epoch, otlp)?,
            Content::Batch { texts, rows } => SpanBatch {
                tenant: header.tenant,
                epoch: header.epoch,
                ..SpanBatch::from_record(&self.origins, &texts, rows)?
            },
        };
        Ok(HeadBatch::new(batch))
    }

    /// Puts a record aside that cannot be read: it must not keep the rest from being served.
    fn quarantine(&self, sequence: u64, record: &[u8], why: &StorageError) -> Result<(), StorageError> {
        tracing::error!(error = %why, sequence, "quarantining an unreadable WAL record");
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
