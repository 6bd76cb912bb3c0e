//! The write path. It accepts a client's request (`append`) or one replica's share of several requests (`replica`).
//! Both may contain detached events (`events`).
//!
//! The order of the steps makes a write safe:
//!
//! 1. The request ids are claimed, so that a concurrent retry waits.
//! 2. The message is decoded, so that nothing unreadable enters the WAL.
//! 3. One commit writes the record and the request ids to the WAL.
//! 4. The spans enter the open head, where they supersede earlier records.
//! 5. The WAL is synced, by one sync for all concurrent writes (`wal_sync`).
//! 6. The write is acknowledged.
//!
//! A client disconnect does not interrupt these steps. Small writes go through them in groups (`group_commit`,
//! `replica_group`).
//!
//! # Locks
//! The write path never takes the commit lock, which may be held for seconds. The tombstones, and then the seal lock of
//! the heads, are held shared while the WAL is written.

use crate::store::blocks::BlockSet;
use crate::store::control::commit_queue::{CommitQueue, QueuedWrite};
use crate::store::control::context::StoreContext;
use crate::store::control::flushes::FlushControl;
use crate::store::dedup::SpanDeduplicator;
use crate::store::memory::heads::HeadManager;
use crate::store::span_codec::SpanCodec;
use crate::store::wal::dedup::RequestDedup;
use crate::store::wal_sync::WalSyncer;
use common_base::fair_semaphore::FairSemaphore;
use common_model::ids::TenantId;
use common_model::span::dedup::DedupMode;
use replica_group::ReplicaQueue;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

mod admission;
mod append;
mod duplicates;
mod events;
mod group_commit;
mod replica;
mod replica_group;
mod request_ids;
mod slot_filter;

pub(crate) use admission::WriteAdmission;
pub use admission::WriteExemptions;
pub(crate) use events::EventJoiner;
pub use slot_filter::restrict_to_slots;

/// Where the spans of a write come from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteOrigin {
    Client,
    /// A copy that must match its source row by row.
    Transfer,
    /// Spans that another replica has. This store may have other records of them, also under other epochs.
    Repair,
}

impl WriteOrigin {
    fn dedup_mode(self) -> DedupMode {
        match self {
            Self::Client | Self::Repair => DedupMode::Complete,
            Self::Transfer => DedupMode::Identical,
        }
    }
}

/// Stores each request exactly once: in the WAL, and in the open head.
#[derive(Debug)]
pub(crate) struct SpanWriter {
    context: Arc<StoreContext>,
    heads: Arc<HeadManager>,
    codec: Arc<SpanCodec>,
    admission: Arc<WriteAdmission>,
    syncer: Arc<WalSyncer>,
    flushes: Arc<FlushControl>,
    deduplicator: Arc<SpanDeduplicator>,
    events: Arc<EventJoiner>,
    requests: Arc<RequestDedup>,
    /// The oldest bucket of request ids that is still stored.
    first_request_bucket: AtomicU64,
    /// Limits the messages that are concurrently decoded and written to the WAL by CPUs and memory. Groups of small
    /// requests take their turns under `None`, so that they do not wait behind the large ones of any tenant.
    ingest_permits: FairSemaphore<Option<TenantId>>,
    commit_queue: CommitQueue<QueuedWrite>,
    replica_queue: ReplicaQueue,
}

impl SpanWriter {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        heads: Arc<HeadManager>,
        codec: Arc<SpanCodec>,
        admission: Arc<WriteAdmission>,
        syncer: Arc<WalSyncer>,
        flushes: Arc<FlushControl>,
        blocks: Arc<BlockSet>,
    ) -> Self {
        let deduplicator = SpanDeduplicator::new(context.clone(), heads.clone(), blocks.clone(), codec.clone());
        let deduplicator = Arc::new(deduplicator);
        let events = EventJoiner::new(
            context.clone(),
            heads.clone(),
            blocks,
            codec.clone(),
            deduplicator.clone(),
            flushes.clone(),
        );
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            deduplicator,
            events: Arc::new(events),
            requests: Arc::new(RequestDedup::new(context.config.storage_max_seen_requests)),
            first_request_bucket: AtomicU64::default(),
            ingest_permits: FairSemaphore::new(cpus.min(context.config.memory_budget.concurrent_decodes())),
            commit_queue: CommitQueue::default(),
            replica_queue: ReplicaQueue::new(),
            context,
            heads,
            codec,
            admission,
            syncer,
            flushes,
        }
    }

    pub(crate) fn codec(&self) -> &SpanCodec {
        &self.codec
    }

    pub(crate) fn deduplicator(&self) -> &SpanDeduplicator {
        &self.deduplicator
    }

    pub(crate) fn events(&self) -> &Arc<EventJoiner> {
        &self.events
    }

    /// Returns the number of requests whose ids are remembered.
    pub(crate) fn seen_requests(&self) -> usize {
        self.requests.len()
    }
}
