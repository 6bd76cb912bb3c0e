//! What the parts of the store work on together. The rooms above add `impl`s of [`StoreInner`], one for each step in the life
//! of the data.
//!
//! # Locks
//! They are taken in this order, so that no two threads wait for each other:
//!
//! 1. `commit`: who changes which blocks and partitions there are, on the disk and for queries. It is held while chunks are
//!    written, which can take seconds. Never take it where a client waits: appends and queries do without it.
//! 2. `merges`' state; or `own_bin`, or the `writing` of `editions` or `epoch_groups`, which are held while something is written down.
//! 3. `erasures`' own lock, then its doors, which appends share. Then the gate of `heads`: appends share it while they log, and sealing has it alone.
//! 4. The entry of `heads`: who compares a batch with what is stored, which may read blocks, and who swaps rows for copies of them.
//! 5. `heads`' state, `retired`, and all others: for a few steps in memory. Whoever holds one of these takes no other lock, and
//!    neither reads nor writes the disk. Exceptions are `shown_hints`, which is taken before `hints`, and what writes a small
//!    file of its own while it is locked: `damages` and `log_marks`.

use crate::engine::batch::{DecodeLimits, OriginCache, SpanBatch};
use crate::engine::block::BlockOptions;
use crate::engine::error::StorageError;
use crate::engine::store::control::arrivals::Arrivals;
use crate::engine::store::control::commit_queue::{CommitQueue, QueuedWrite};
use crate::engine::store::control::counters::Counters;
use crate::engine::store::control::damages::Damages;
use crate::engine::store::control::day::StoreDay;
use crate::engine::store::control::editions::EditionControl;
use crate::engine::store::control::epoch_groups::EpochGroupControl;
use crate::engine::store::control::erasures::Erasures;
use crate::engine::store::control::expiry::ExpiryControl;
use crate::engine::store::control::flushes::FlushControl;
use crate::engine::store::control::hints::Hints;
use crate::engine::store::control::merges::MergeControl;
use crate::engine::store::control::moved::Moved;
use crate::engine::store::control::own_bin::OwnBin;
use crate::engine::store::control::query_cpu::QueryCpu;
use crate::engine::store::control::retention::StoreRetention;
use crate::engine::store::control::retention_floor::RetentionFloor;
use crate::engine::store::control::retired::Retired;
use crate::engine::store::control::signal::Signal;
use crate::engine::store::control::syncer::Syncer;
use crate::engine::store::control::waiting_events::WaitingEvents;
use crate::engine::store::disk::chunks::ChunkStore;
use crate::engine::store::disk::rocks::Rocks;
use crate::engine::store::log::dedup::RequestDedup;
use crate::engine::store::log::marks::LogMarks;
use crate::engine::store::log::record::WalPacker;
use crate::engine::store::log::unpack::Unpacker;
use crate::engine::store::memory::heads::{HeadLimits, Heads};
use crate::engine::store::memory::view::{Partitions, View};
use crate::engine::store::policy::editions::Sight;
use crate::engine::store::policy::limits::{DiskLimits, WaitingLimit};
use crate::engine::store::policy::merge_plan::BLOCK_ROWS;
use crate::engine::store::policy::retention::Window;
use crate::engine::store::policy::space::SpaceKeeper;
use crate::engine::store::setup::config::StorageConfig;
use crate::engine::store::setup::disk_space::DiskSpace;
use crate::engine::store::setup::environment::Environment;
use crate::engine::store::setup::failpoint::Failpoint;
use common::cluster::NodeId;
use common::ids::{Epoch, TenantId};
use common::otlp::SharedResources;
use common::today::Now;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// The store of one node.
#[derive(Debug)]
pub(crate) struct StoreInner {
    pub(crate) config: StorageConfig,
    pub(crate) environment: Environment,
    pub(crate) rocks: Arc<Rocks>,
    pub(crate) log_marks: LogMarks,
    pub(crate) chunks: Arc<ChunkStore>,
    pub(crate) heads: Heads,
    pub(crate) erasures: Erasures,
    pub(crate) editions: EditionControl,
    pub(crate) epoch_groups: EpochGroupControl,
    pub(crate) hints: Hints,
    pub(crate) waiting_events: WaitingEvents,
    pub(crate) dedup: Arc<RequestDedup>,
    pub(crate) packer: WalPacker,
    pub(crate) unpacker: Unpacker,
    pub(crate) origins: OriginCache,
    pub(crate) resources: Arc<SharedResources>,
    pub(crate) syncer: Syncer,
    /// Decoding and logging messages, as many at a time as there are CPUs
    pub(crate) ingest: Arc<Semaphore>,
    pub(crate) commit_queue: CommitQueue<QueuedWrite>,
    pub(crate) flushes: FlushControl,
    pub(crate) merges: MergeControl,
    pub(crate) maintenance: Signal,
    pub(crate) expiry: ExpiryControl,
    pub(crate) weighing: Signal,
    pub(crate) query_cpu: Arc<QueryCpu>,
    /// Held by whoever changes which blocks and partitions there are: the first of all locks
    pub(crate) commit: Mutex<()>,
    /// What queries may still see though it is gone
    pub(crate) retired: Mutex<Retired>,
    pub(crate) next_block: AtomicU64,
    pub(crate) arrivals: Arrivals,
    /// The first bucket of request ids that is stored
    pub(crate) first_request_bucket: AtomicU64,
    pub(crate) disk: Mutex<DiskSpace>,
    pub(crate) read_only: AtomicBool,
    /// The store is shutting down: it takes no more writes
    pub(crate) closed: AtomicBool,
    pub(crate) damages: Arc<Damages>,
    /// For how long spans are kept, where the store is alone
    pub(crate) retention: StoreRetention,
    /// Which days are shown, and which are in the bin
    pub(crate) retention_floor: RetentionFloor,
    pub(crate) moved: Moved,
    /// Where the store is alone
    pub(crate) own_bin: Mutex<OwnBin>,
    /// While there are days before this one, the bin does not count for `limits`: see `upkeep::limits`
    pub(crate) spared_before: AtomicU32,
    pub(crate) day: StoreDay,
    pub(crate) space: Mutex<SpaceKeeper>,
    pub(crate) limits: Mutex<DiskLimits>,
    /// What is said of those that wait
    pub(crate) waiting_limit: Mutex<Option<WaitingLimit>>,
    /// Why the store takes no more writes until it is opened anew
    pub(crate) failure: watch::Sender<Option<StorageError>>,
    /// Nodes whose hints the metrics show
    pub(crate) shown_hints: Mutex<Vec<NodeId>>,
    pub(crate) counters: Counters,
}

/// What recovery found.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) partitions: Partitions,
    pub(crate) hints: Hints,
    /// The last WAL sequence whose spans are in blocks
    pub(crate) flushed: u64,
    pub(crate) next_block: u64,
    pub(crate) arrivals: Arrivals,
}

impl StoreInner {
    pub(crate) fn new(
        config: StorageConfig,
        environment: Environment,
        rocks: Arc<Rocks>,
        log_marks: LogMarks,
        chunks: Arc<ChunkStore>,
        damages: Arc<Damages>,
        found: Recovered,
    ) -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let limits = HeadLimits {
            rows: BLOCK_ROWS as usize,
            bytes: config.storage_max_head_bytes.as_usize() / 2,
        };
        let counters = Counters::default();
        Self {
            heads: Heads::new(
                found.flushed + 1,
                limits,
                config.storage_max_recent_spans,
                found.partitions,
            ),
            hints: found.hints,
            waiting_events: WaitingEvents::default(),
            erasures: Erasures::default(),
            editions: EditionControl::default(),
            epoch_groups: EpochGroupControl::default(),
            dedup: Arc::new(RequestDedup::new(config.storage_max_seen_requests)),
            packer: WalPacker::default(),
            unpacker: Unpacker::default(),
            origins: OriginCache::default(),
            resources: Arc::default(),
            syncer: Syncer::default(),
            ingest: Arc::new(Semaphore::new(cpus)),
            commit_queue: CommitQueue::default(),
            flushes: FlushControl::new(found.flushed),
            merges: MergeControl::default(),
            maintenance: Signal::default(),
            expiry: ExpiryControl::default(),
            weighing: Signal::default(),
            query_cpu: Arc::default(),
            commit: Mutex::default(),
            retired: Mutex::default(),
            next_block: found.next_block.into(),
            arrivals: found.arrivals,
            first_request_bucket: AtomicU64::default(),
            disk: Mutex::default(),
            read_only: AtomicBool::default(),
            closed: AtomicBool::default(),
            shown_hints: Mutex::default(),
            damages,
            retention: StoreRetention::default(),
            retention_floor: RetentionFloor::default(),
            moved: Moved::default(),
            own_bin: Mutex::default(),
            spared_before: AtomicU32::default(),
            day: StoreDay::default(),
            space: Mutex::default(),
            limits: Mutex::default(),
            waiting_limit: Mutex::default(),
            failure: watch::Sender::new(None),
            counters,
            config,
            environment,
            rocks,
            log_marks,
            chunks,
        }
    }

    /// All days that the disk is to have, with the editions that somebody sees.
    pub(crate) fn view_for(&self, sight: Sight) -> View {
        // An edition is there before it is shown, and is deleted after it no longer is. So the blocks fit the editions if these were
        // the same before and after.
        loop {
            let (editions, mut view) = (self.editions.get(), self.heads.view());
            if Arc::ptr_eq(&editions, &self.editions.get()) {
                view.keep_from(self.moved.days().on_disks_from);
                // A store that has never kept a span has no downsampled copy. That sight must then be empty, not the full copy.
                if sight == Sight::Thinned || self.has_editions(&editions) {
                    view.keep_editions(editions, sight);
                }
                return view;
            }
        }
    }

    /// Between which two times it is now.
    pub(crate) fn now(&self) -> Now {
        Now::of((self.environment.now)(), self.day.today())
    }

    /// An error once the store is shutting down.
    pub(crate) fn ensure_open(&self) -> Result<(), StorageError> {
        if self.closed.load(Ordering::Relaxed) {
            Err(StorageError::Closed)
        } else {
            Ok(())
        }
    }

    /// As [`Self::window`], of any tenant. One with days of its own may have lost one since its spans were validated: they are taken,
    /// and not shown.
    pub(crate) fn window_for(&self, tenant: TenantId) -> Window {
        let mut window = self.window();
        if let Some(own) = self.retention_floor.tenants().get(tenant) {
            window.first_day = window.first_day.min(own.first_day.saturating_sub(1));
        }
        window
    }

    /// Which spans are taken now from clients of tenants that are not listed: none that would be out of sight at once.
    pub(crate) fn window(&self) -> Window {
        let first_shown = self.retention_floor.shown().general();
        if self.retention_floor.is_agreed() {
            return Window::from_day(first_shown);
        }
        let mut window = self.window_of(self.retention.period());
        window.first_day = window.first_day.max(first_shown);
        window
    }

    /// The same by their age alone, of a store that is alone and has this retention.
    pub(crate) fn window_of(&self, retention: Duration) -> Window {
        Window::around(self.now(), retention, self.config.future_retention.as_duration())
    }

    /// Decodes a `TracesData` message.
    pub(crate) fn decode(
        &self,
        tenant: TenantId,
        epoch: Epoch,
        otlp: impl AsRef<[u8]>,
    ) -> Result<SpanBatch, StorageError> {
        let limits = DecodeLimits {
            max_columns: self.config.storage_max_columns_per_block,
        };
        SpanBatch::decode_knowing(&self.origins, tenant, epoch, otlp, limits)
    }

    pub(crate) fn block_options(&self) -> BlockOptions {
        BlockOptions {
            max_columns: self.config.storage_max_columns_per_block,
            ..BlockOptions::default()
        }
    }

    pub(crate) fn hit(&self, point: Failpoint) -> Result<(), StorageError> {
        self.environment.failpoints.hit(point)
    }
}
