//! Taking a batch: refuse, wait for room, decode, log, make visible, acknowledge. Nothing that cannot be decoded enters
//! the log.

use super::group_commit::MAX_GROUPED_BYTES;
use crate::engine::batch::SpanBatch;
use crate::engine::error::StorageError;
use crate::engine::store::disk::{families, keys};
use crate::engine::store::inner::StoreInner;
use crate::engine::store::log::dedup::{Claim, Ticket};
use crate::engine::store::log::record::WalHeader;
use crate::engine::store::memory::heads::Settled;
use crate::engine::store::memory::view::HeadBatch;
use crate::engine::store::setup::config::WalSync;
use crate::engine::store::setup::failpoint::Failpoint;
use common::contract::{BatchWrite, WriteError};
use common::erasure::Doors;
use common::ids::{Epoch, RequestId};
use common::span::repeats::Sameness;
use common::time::UnixNanos;
use rocksdb::WriteBatch;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// How long a writer waits for room in memory.
const PATIENCE: Duration = Duration::from_secs(5);
/// When a refused writer may try again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// When a writer may try again that was refused for lack of disk space, which does not come back as fast as memory.
const RETRY_READ_ONLY: Duration = Duration::from_secs(30);

/// The epoch of what is written to a node that is alone.
pub(super) const EPOCH: Epoch = Epoch(0);

/// What an entry of a write batch takes beside its key and value at most, and the batch's own head.
const ENTRY: usize = 32;

/// A batch in the log.
#[derive(Clone, Copy)]
pub(super) struct Logged {
    /// Where its request id is
    pub(super) bucket: u64,
    /// For the syncer
    pub(super) ticket: u64,
}

impl From<StorageError> for WriteError {
    fn from(e: StorageError) -> Self {
        match e {
            StorageError::Closed | StorageError::DayClosed(_) => Self::Unavailable(e.to_string()),
            StorageError::Full(reason) => Self::ReadOnly {
                reason,
                retry_after: RETRY_READ_ONLY,
            },
            e => Self::Storage(e.to_string()),
        }
    }
}

impl StoreInner {
    /// Stores a batch, once whatever the number of requests for it.
    pub(crate) async fn write(self: &Arc<Self>, batch: BatchWrite) -> Result<(), WriteError> {
        let ticket = loop {
            self.accepting()?;
            match self.dedup.claim(batch.request_id) {
                Claim::Seen => {
                    self.counters.repeated_requests.increment();
                    return Ok(());
                }
                Claim::Busy(mut over) => drop(over.changed().await),
                Claim::Mine(ticket) => break ticket,
            }
        };
        if batch.otlp.len() <= MAX_GROUPED_BYTES {
            return self.write_in_group(batch, ticket).await;
        }
        let permit = self.acquire_cpu().await?;
        self.wait_for_room().await?;
        let inner = self.clone();
        // Goes on when the client goes away: a stored batch must not be left behind whose id is not known.
        let logged = tokio::task::spawn_blocking(move || {
            let logged = inner.log(&batch, &ticket);
            drop(permit);
            logged.map(|logged| inner.accept(logged, ticket))
        });
        match logged.await.map_err(|e| WriteError::Storage(e.to_string()))?? {
            None => Ok(()),
            Some(synced) => synced.await.map_err(|e| WriteError::Storage(e.to_string()))?,
        }
    }

    /// Makes a logged request known; where it has to be synced first, in a task of its own.
    fn accept(self: &Arc<Self>, logged: Option<Logged>, ticket: Ticket) -> Option<JoinHandle<Result<(), WriteError>>> {
        let logged = logged?;
        if self.config.storage_wal_sync == WalSync::Always {
            return Some(tokio::spawn(self.clone().sync(logged, ticket)));
        }
        ticket.accept(logged.bucket);
        None
    }

    /// Syncs a logged request and makes it known then.
    async fn sync(self: Arc<Self>, logged: Logged, ticket: Ticket) -> Result<(), WriteError> {
        self.syncer.synced(logged.ticket).await?;
        ticket.accept(logged.bucket);
        Ok(())
    }

    /// An error while the store takes no writes.
    pub(crate) fn accepting(&self) -> Result<(), WriteError> {
        self.ensure_open()?;
        if self.read_only.load(Ordering::Relaxed) {
            let floor = self.config.storage_min_free_disk_space_bytes;
            let reason = format!("free disk space is below {floor} (--storage.minFreeDiskSpaceBytes)");
            return Err(WriteError::ReadOnly {
                reason,
                retry_after: RETRY_READ_ONLY,
            });
        }
        Ok(())
    }

    /// Waits for room in memory.
    pub(super) async fn wait_for_room(&self) -> Result<(), WriteError> {
        let budget = self.config.storage_max_head_bytes.as_usize();
        let deadline = Instant::now() + PATIENCE;
        loop {
            let freed = self.flushes.room.notified();
            if self.heads.held_bytes() < budget {
                return Ok(());
            }
            let freed = tokio::time::timeout_at(deadline, freed);
            freed.await.map_err(|_| self.overloaded())?;
        }
    }

    /// Waits for a CPU to decode and log on.
    pub(super) async fn acquire_cpu(&self) -> Result<OwnedSemaphorePermit, WriteError> {
        let permit = tokio::time::timeout(PATIENCE, self.ingest.clone().acquire_owned());
        let permit = permit.await.map_err(|_| self.overloaded())?;
        Ok(permit.map_err(|_| StorageError::Closed)?)
    }

    fn overloaded(&self) -> WriteError {
        self.counters.overloaded_writes.increment();
        let reason =
            "spans arrive faster than they can be written to disk, and the memory buffer is full (--storage.maxHeadBytes)"
                .into();
        WriteError::Overloaded {
            reason,
            retry_after: RETRY_AFTER,
        }
    }

    /// Decodes and logs a batch and makes it visible. `None` for a batch without spans.
    pub(super) fn log(&self, batch: &BatchWrite, ticket: &Ticket) -> Result<Option<Logged>, WriteError> {
        let decoded = self.decode(batch.tenant, EPOCH, &batch.otlp);
        let decoded = HeadBatch::new(decoded.map_err(|e| WriteError::Invalid(e.to_string()))?);
        self.log_decoded(decoded, batch.request_id, std::slice::from_ref(ticket))
    }

    /// Logs the spans of one or more requests as one record, and makes them visible. `request` is the first of them.
    pub(super) fn log_decoded(
        &self,
        decoded: HeadBatch,
        request: RequestId,
        tickets: &[Ticket],
    ) -> Result<Option<Logged>, WriteError> {
        if decoded.batch.rows.is_empty() {
            return Ok(None);
        }
        let tenant = decoded.batch.tenant;
        if !self.window_for(tenant).takes(decoded.min_start, decoded.max_start) {
            return Err(WriteError::Invalid(
                "a span starts outside of the retention window".into(),
            ));
        }
        let now = (self.environment.now)();
        let header = WalHeader {
            tenant,
            epoch: EPOCH,
            request,
            received: now,
        };
        let record = self.packer.pack(&header, &decoded.batch)?;
        Ok(self.log_record(decoded, &record, now, tickets, Sameness::WithParts)?)
    }

    /// Logs a batch, as this record, and makes it visible: without what is erased or of closed days. `None` where nothing else is in it.
    pub(super) fn log_record(
        &self,
        batch: HeadBatch,
        record: &[u8],
        now: UnixNanos,
        tickets: &[Ticket],
        sameness: Sameness,
    ) -> Result<Option<Logged>, StorageError> {
        // Held until the batch is in a head: see `Erasures::doors`.
        let doors = self.erasures.doors.read();
        let open = self.without_closed_days(&batch, sameness)?;
        let sifted = self.sift(open.as_ref().unwrap_or(&batch.batch), &doors)?.or(open);
        let spans = self.take_events(sifted.as_ref().unwrap_or(&batch.batch), &doors)?;
        let logged = |bucket| Logged {
            bucket,
            ticket: self.syncer.written(),
        };
        let had_events = spans.is_some();
        let (batch, record) = match spans.or(sifted) {
            None => (batch, Cow::Borrowed(record)),
            // A request with nothing but events is not noted on the disk: they may come any number of times.
            Some(rest) if rest.rows.is_empty() => return Ok(had_events.then(|| logged(self.dedup.bucket(now)))),
            // The record has all that came.
            Some(rest) => {
                let record = self.pack_own(&rest, now)?;
                (HeadBatch::new(rest), Cow::Owned(record))
            }
        };
        self.hit(Failpoint::BeforeWal)?;
        let bucket = self.dedup.bucket(now);
        let log = |sequence| self.put(sequence, &record, bucket, tickets);
        let settle = |batch: &_, suspects: &_| self.logged(self.settle(batch, suspects, sameness), &doors, now);
        let arrived = batch.batch.clone();
        let appended = self.heads.append(batch, record.len() as u64, log, settle)?;
        if appended.sealed {
            self.flushes.signal.raise();
        }
        self.join_events_of(&arrived, &doors);
        Ok(Some(logged(bucket)))
    }

    /// Logs joined spans before their records are superseded: a flush or a merge may drop these at once, and a replay could not join
    /// them again. Where the log fails, all records stay in sight; the batch is logged, and its sender must not be told otherwise.
    fn logged(&self, mut settled: Settled, doors: &Doors, now: UnixNanos) -> Settled {
        for joined in &mut settled.joined {
            match self.put_joined(joined, doors, now) {
                Ok(bytes) => settled.wal_bytes += bytes,
                Err(error) => {
                    tracing::warn!(
                        %error,
                        "cannot merge the parts of spans that arrived in several parts; each part counts as a span"
                    );
                    return Settled::default();
                }
            }
        }
        self.counters.repeated_spans.add(settled.repeats);
        settled
    }

    /// The record of a batch that no client has sent like this.
    fn pack_own(&self, batch: &SpanBatch, now: UnixNanos) -> Result<Vec<u8>, StorageError> {
        let header = WalHeader {
            tenant: batch.tenant,
            epoch: batch.epoch,
            request: RequestId::default(),
            received: now,
        };
        self.packer.pack(&header, batch)
    }

    /// Gives the bytes of the record.
    pub(super) fn put_joined(
        &self,
        joined: &mut HeadBatch,
        doors: &Doors,
        now: UnixNanos,
    ) -> Result<u64, StorageError> {
        // They have what their stored records had, and an erasure may not have come to those yet.
        if let Some(rest) = self.sift(&joined.batch, doors)? {
            *joined = HeadBatch::new(rest);
        }
        let record = self.pack_own(&joined.batch, now)?;
        let (mut batch, key) = (WriteBatch::default(), keys::sequence(self.heads.next_sequence()));
        batch.put_cf(&self.rocks.family(families::WAL)?, key, &record);
        self.rocks.write(batch)?;
        Ok(record.len() as u64)
    }

    /// Writes a record to the log, and its requests as seen.
    fn put(&self, sequence: u64, record: &[u8], bucket: u64, tickets: &[Ticket]) -> Result<(), StorageError> {
        let mut requests = Vec::with_capacity(tickets.len());
        for ticket in tickets {
            for (id, slots) in ticket.grants().iter().filter(|(_, slots)| !slots.is_empty()) {
                let key = keys::request(bucket, *id, ticket.epoch(), slots.first());
                requests.push((key, slots.to_bytes()));
            }
        }
        let length = |(key, slots): &(Vec<u8>, Vec<u8>)| key.len() + slots.len() + ENTRY;
        let room = record.len() + ENTRY + requests.iter().map(length).sum::<usize>();
        let mut batch = WriteBatch::with_capacity_bytes(room);
        batch.put_cf(&self.rocks.family(families::WAL)?, keys::sequence(sequence), record);
        let seen = self.rocks.family(families::SEEN)?;
        for (key, slots) in requests {
            batch.put_cf(&seen, key, slots);
        }
        self.rocks.write(batch)?;
        self.hit(Failpoint::AfterWal)
    }
}
