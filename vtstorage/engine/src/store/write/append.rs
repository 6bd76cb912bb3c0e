//! Appends a client's batch: check that writes are accepted, wait for memory, decode, write to the WAL, make visible,
//! acknowledge. Data that cannot be decoded never enters the WAL.

use super::group_commit::MAX_GROUPED_BYTES;
use super::{SpanWriter, WriteExemptions, WriteOrigin};
use crate::store::disk::{families, keys};
use crate::store::memory::view::HeadBatch;
use crate::store::setup::config::WalSync;
use crate::store::setup::failpoint::Failpoint;
use crate::store::wal::dedup::{DedupTicket, RequestClaim};
use crate::store::wal::record::WalHeader;
use common_base::fair_semaphore::FairPermits;
use common_base::memory::is_memory_nearly_full;
use common_model::ids::{Epoch, RequestId, TenantId};
use common_model::time::UnixNanos;
use common_plan::contract::{BatchWrite, WriteError};
use rocksdb::WriteBatch;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use vtstorage_disk::error::StorageError;

/// Maximum time a writer waits for memory, or for a CPU permit.
const BACKPRESSURE_TIMEOUT: Duration = Duration::from_secs(5);
/// Retry delay for a writer that was rejected because of overload.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The epoch of all writes to a standalone node.
pub(super) const STANDALONE_EPOCH: Epoch = Epoch(0);

/// Upper bound on the overhead of a `WriteBatch` entry beyond its key and value, including the header of the batch
/// itself.
const ENTRY_OVERHEAD_BYTES: usize = 32;

/// The receipt for a batch that was written to the WAL.
#[derive(Clone, Copy)]
pub(super) struct WalReceipt {
    /// The time bucket in which its request id is stored.
    pub(super) bucket: u64,
    /// The ticket with which to wait for the WAL sync.
    pub(super) sync_ticket: u64,
}

/// The result of logging a request: `None` if there was nothing to store.
pub(super) type LogResult = Result<Option<WalReceipt>, WriteError>;

/// A write's wait for head memory.
#[derive(Clone, Copy)]
pub(super) struct HeadMemoryWait {
    deadline: Instant,
    /// The progress of flushes when the wait began.
    flushed_before: u64,
}

const HEADS_FULL: &str =
    "spans arrive faster than they can be written to disk, and the memory buffer is full (--storage.maxHeadBytes)";
const CPUS_BUSY: &str = "spans arrive faster than the node can decode them: add CPUs or storage nodes";

impl SpanWriter {
    /// Stores a batch exactly once, no matter how often the request is retried.
    pub(crate) async fn write(self: &Arc<Self>, batch: BatchWrite) -> Result<(), WriteError> {
        let ticket = loop {
            self.admission.ensure_writable()?;
            match self.requests.claim(batch.request_id) {
                RequestClaim::Duplicate => {
                    self.context.counters.repeated_requests.increment();
                    return Ok(());
                }
                RequestClaim::InFlight(mut finished) => drop(finished.changed().await),
                RequestClaim::Granted(ticket) => break ticket,
            }
        };
        if batch.otlp.len() <= MAX_GROUPED_BYTES {
            return self.write_in_group(batch, ticket).await;
        }
        let permit = self.acquire_cpu(Some(batch.tenant)).await?;
        self.wait_for_head_memory().await?;
        self.log_on_thread(permit, move |writer| (writer.decode_and_log(&batch, &ticket), ticket))
            .await
    }

    /// Runs `log` on a blocking thread, and acknowledges its requests. Both complete even if the caller is canceled:
    /// spans must never be stored without their request ids being remembered.
    pub(super) async fn log_on_thread(
        self: &Arc<Self>,
        permit: FairPermits<Option<TenantId>>,
        log: impl FnOnce(&Self) -> (LogResult, DedupTicket) + Send + 'static,
    ) -> Result<(), WriteError> {
        let writer = self.clone();
        let work = tokio::task::spawn_blocking(move || {
            let logged = log(&writer);
            drop(permit);
            logged
        });
        let writer = self.clone();
        let stored = tokio::spawn(async move {
            let (logged, ticket) = work.await.map_err(|e| WriteError::Storage(e.to_string()))?;
            writer.acknowledge(logged, ticket).await
        });
        stored.await.map_err(|e| WriteError::Storage(e.to_string()))?
    }

    /// Remembers a logged request as stored, once it is as durable as configured. Until then its retries wait, so that
    /// they are not acknowledged earlier.
    pub(super) async fn acknowledge(&self, logged: LogResult, ticket: DedupTicket) -> Result<(), WriteError> {
        let Some(logged) = logged? else { return Ok(()) };
        if self.context.config.storage_wal_sync == WalSync::Always {
            if self.expects_later_sync() {
                self.syncer.wait_for_shared_sync(logged.sync_ticket).await?;
            } else {
                self.syncer.wait_for_sync(logged.sync_ticket).await?;
            }
        }
        ticket.accept(logged.bucket);
        Ok(())
    }

    /// True if waiting for the sync of another write does not lower the throughput. That holds while writes queue for
    /// the CPUs. In a cluster it also holds while any is being decoded, because insert nodes send in rounds, and a
    /// client waits for all messages of its round.
    fn expects_later_sync(&self) -> bool {
        let permits = &self.ingest_permits;
        permits.has_waiters() || (self.context.config.is_cluster_member && permits.used() > 0)
    }

    /// Waits until the heads are below their memory budget.
    pub(super) async fn wait_for_head_memory(&self) -> Result<(), WriteError> {
        self.continue_wait(self.begin_wait()).await
    }

    /// Starts the time limit of a write that may wait for head memory more than once.
    pub(super) fn begin_wait(&self) -> HeadMemoryWait {
        HeadMemoryWait {
            deadline: Instant::now() + BACKPRESSURE_TIMEOUT,
            flushed_before: self.flushes.status.borrow().flushed,
        }
    }

    pub(super) async fn continue_wait(&self, wait: HeadMemoryWait) -> Result<(), WriteError> {
        let budget = self.context.config.storage_max_head_bytes.as_usize();
        loop {
            // Memory peaks while a flush encodes its blocks, so the end of the flush would be too late for this.
            if is_memory_nearly_full() {
                self.heads.readers.stop_long_readers();
            }
            let freed = self.flushes.memory_freed.notified();
            if self.heads.memory_bytes() < budget {
                return Ok(());
            }
            if tokio::time::timeout_at(wait.deadline, freed).await.is_err() {
                self.flushes.record_write_timeout(wait.flushed_before);
                return Err(self.overload_error(HEADS_FULL));
            }
        }
    }

    /// Waits for a CPU permit for decoding and logging.
    pub(super) async fn acquire_cpu(
        &self,
        tenant: Option<TenantId>,
    ) -> Result<FairPermits<Option<TenantId>>, WriteError> {
        let permit = tokio::time::timeout(BACKPRESSURE_TIMEOUT, self.ingest_permits.acquire(tenant));
        permit.await.map_err(|_| self.overload_error(CPUS_BUSY))
    }

    fn overload_error(&self, reason: &str) -> WriteError {
        self.context.counters.overloaded_writes.increment();
        WriteError::Overloaded {
            reason: reason.into(),
            retry_after: RETRY_AFTER,
        }
    }

    /// Decodes a batch, writes it to the WAL and makes it visible. Returns `None` if it has no spans.
    pub(super) fn decode_and_log(
        &self,
        batch: &BatchWrite,
        ticket: &DedupTicket,
    ) -> Result<Option<WalReceipt>, WriteError> {
        let decoded = self.codec.decode(batch.tenant, STANDALONE_EPOCH, &batch.otlp);
        let decoded = HeadBatch::new(decoded.map_err(|e| WriteError::Invalid(e.to_string()))?);
        self.log_decoded(decoded, batch.request_id, std::slice::from_ref(ticket))
    }

    /// Logs the spans of one or more requests as one record and makes them visible. `request` is the id of the first
    /// request.
    pub(super) fn log_decoded(
        &self,
        decoded: HeadBatch,
        request: RequestId,
        tickets: &[DedupTicket],
    ) -> Result<Option<WalReceipt>, WriteError> {
        if decoded.batch.rows.is_empty() {
            return Ok(None);
        }
        let tenant = decoded.batch.tenant;
        if !self.admission.is_in_window(&decoded) {
            return Err(WriteError::Invalid(
                "a span starts outside of the retention window".into(),
            ));
        }
        let now = self.context.now();
        let header = WalHeader {
            tenant,
            epoch: STANDALONE_EPOCH,
            request,
            received: now,
        };
        let record = self.codec.encode_record(&header, &decoded.batch)?;
        self.deduplicator.activate_epoch_groups()?;
        self.log_record(
            decoded,
            &record,
            now,
            tickets,
            WriteOrigin::Client,
            WriteExemptions::default(),
        )
    }

    /// Writes a batch to the WAL as `record` and makes it visible, without erased spans. Returns `None` if nothing
    /// else is left.
    pub(super) fn log_record(
        &self,
        batch: HeadBatch,
        record: &[u8],
        now: UnixNanos,
        tickets: &[DedupTicket],
        origin: WriteOrigin,
        exemptions: WriteExemptions,
    ) -> Result<Option<WalReceipt>, WriteError> {
        // Held until the batch is in a head: see `ErasureControl::tombstones`.
        let tombstones = self.admission.erasures().lock_tombstones();
        // Data copied between nodes may belong to any partition.
        if origin == WriteOrigin::Client {
            self.admission.check_partitions_are_writable(&batch)?;
        }
        let filtered = self.codec.filter_erased(&batch.batch, &tombstones)?;
        let remaining = filtered.as_ref().unwrap_or(&batch.batch);
        let spans = self
            .events
            .extract_detached_events(remaining, &tombstones, exemptions)?;
        let receipt = |bucket| WalReceipt {
            bucket,
            sync_ticket: self.syncer.record_write(),
        };
        let had_events = spans.is_some();
        let (batch, record) = match spans.or(filtered) {
            None => (batch, Cow::Borrowed(record)),
            // The id of a request that contains only events is not persisted: receiving events again is harmless.
            Some(remaining) if remaining.rows.is_empty() => {
                return Ok(had_events.then(|| receipt(self.requests.bucket(now))));
            }
            // The original record still contains the removed rows, so encode a new one.
            Some(remaining) => {
                let record = self.codec.encode_derived_record(&remaining, now)?;
                (HeadBatch::new(remaining), Cow::Owned(record))
            }
        };
        self.context.hit_failpoint(Failpoint::BeforeWal)?;
        let bucket = self.requests.bucket(now);
        let write_wal = |sequence| self.write_wal_record(sequence, &record, bucket, tickets);
        let deduplicate = |batch: &_, candidates: &_| {
            let outcome = self
                .deduplicator
                .deduplicate_batch(batch, candidates, origin.dedup_mode());
            self.deduplicator.log_dedup_outcome(outcome, &tombstones, now)
        };
        let incoming = batch.batch.clone();
        let appended = self.heads.append(batch, record.len() as u64, write_wal, deduplicate)?;
        match origin {
            WriteOrigin::Client => self.heads.arrivals.record(&incoming),
            WriteOrigin::Transfer | WriteOrigin::Repair => self.heads.arrivals.record_copy(),
        }
        if appended.sealed {
            self.flushes.signal.raise();
        }
        let spans = incoming.rows.iter().map(|row| ((row.hash, row.span_id), row.start));
        self.events.join_events_for_spans(incoming.tenant, spans, &tombstones);
        Ok(Some(receipt(bucket)))
    }

    /// Atomically writes a record to the WAL and marks its requests as seen.
    fn write_wal_record(
        &self,
        sequence: u64,
        record: &[u8],
        bucket: u64,
        tickets: &[DedupTicket],
    ) -> Result<(), StorageError> {
        let mut requests = Vec::with_capacity(tickets.len());
        for ticket in tickets {
            for (id, slots) in ticket.grants().iter().filter(|(_, slots)| !slots.is_empty()) {
                let key = keys::request(bucket, *id, ticket.epoch(), slots.first());
                requests.push((key, slots.to_bytes()));
            }
        }
        let entry_bytes = |(key, slots): &(Vec<u8>, Vec<u8>)| key.len() + slots.len() + ENTRY_OVERHEAD_BYTES;
        let capacity = record.len() + ENTRY_OVERHEAD_BYTES + requests.iter().map(entry_bytes).sum::<usize>();
        let mut batch = WriteBatch::with_capacity_bytes(capacity);
        let wal = self.context.rocks.family(families::WAL)?;
        batch.put_cf(&wal, keys::sequence(sequence), record);
        let seen = self.context.rocks.family(families::SEEN)?;
        for (key, slots) in requests {
            batch.put_cf(&seen, key, slots);
        }
        self.context.rocks.write(batch)?;
        self.context.hit_failpoint(Failpoint::AfterWal)
    }
}
