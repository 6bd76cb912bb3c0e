//! The state that all parts of the store share. Higher modules add `impl` blocks to [`StoreInner`], one for each stage
//! in the lifecycle of the data.
//!
//! # Locks
//! To avoid deadlocks, locks are acquired in this order:
//!
//! 1. `commit`: held to change the set of blocks and partitions, on disk and for queries. It is held while chunks are
//!    written, which can take seconds. Never acquire it while a client waits: appends and queries do not need it.
//! 2. The state of `merges`; or `standalone_trash`, or the `write_lock` of `variants` or `epoch_groups`, which are held
//!    while a record is persisted.
//! 3. The `update_lock` of `erasures`, then its tombstones, which appends hold shared. Then the `seal_lock` of `heads`:
//!    appends hold it shared while they write the WAL, and sealing holds it exclusively.
//! 4. The `insert_lock` of `heads`: held to compare a batch with stored spans, which may read blocks, and to swap rows
//!    for copies of them.
//! 5. The state of `heads`, `retired`, and all others: held for a few in-memory steps. A thread that holds one of these
//!    acquires no other lock and does no disk I/O. The exceptions are `hint_metric_nodes`, which is acquired before
//!    `hints`, and `corruption` and `sync_markers`, which each write a small file while locked.

use crate::engine::batch::{DecodeLimits, OriginCache, SpanBatch};
use crate::engine::block::BlockOptions;
use crate::engine::error::StorageError;
use crate::engine::store::control::arrivals::ArrivalIndex;
use crate::engine::store::control::commit_queue::{CommitQueue, QueuedWrite};
use crate::engine::store::control::corruption::CorruptionTracker;
use crate::engine::store::control::counters::Counters;
use crate::engine::store::control::epoch_groups::EpochGroupControl;
use crate::engine::store::control::erasures::ErasureControl;
use crate::engine::store::control::expiry::ExpiryControl;
use crate::engine::store::control::flushes::FlushControl;
use crate::engine::store::control::hints::HintControl;
use crate::engine::store::control::merges::MergeControl;
use crate::engine::store::control::pending_events::PendingEventIndex;
use crate::engine::store::control::query_cpu::QueryCpuTracker;
use crate::engine::store::control::reference_day::StoreReferenceDay;
use crate::engine::store::control::retention::StoreRetention;
use crate::engine::store::control::retention_floor::RetentionFloor;
use crate::engine::store::control::retired::RetiredData;
use crate::engine::store::control::signal::WorkerSignal;
use crate::engine::store::control::standalone_trash::StandaloneTrash;
use crate::engine::store::control::syncer::WalSyncer;
use crate::engine::store::control::tiering::TieringControl;
use crate::engine::store::control::variants::VariantControl;
use crate::engine::store::disk::chunks::ChunkStore;
use crate::engine::store::disk::rocks::RocksStore;
use crate::engine::store::memory::heads::{HeadLimits, HeadManager};
use crate::engine::store::memory::view::{PartitionMap, StoreView};
use crate::engine::store::policy::eviction::EvictionPlanner;
use crate::engine::store::policy::limits::{DiskLimitState, PendingLimitDetails};
use crate::engine::store::policy::merge_plan::BLOCK_ROWS;
use crate::engine::store::policy::retention::IngestWindow;
use crate::engine::store::policy::variants::VariantSelector;
use crate::engine::store::setup::config::StorageConfig;
use crate::engine::store::setup::disk_space::DiskSpace;
use crate::engine::store::setup::environment::StoreEnvironment;
use crate::engine::store::setup::failpoint::Failpoint;
use crate::engine::store::wal::decompress::MessageDecompressor;
use crate::engine::store::wal::dedup::RequestDedup;
use crate::engine::store::wal::record::WalEncoder;
use crate::engine::store::wal::sync_markers::SyncMarkerWriter;
use common::cluster::NodeId;
use common::ids::{Epoch, TenantId};
use common::otlp::ResourceCache;
use common::today::CurrentTimeBounds;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// The shared state of one node's store.
#[derive(Debug)]
pub(crate) struct StoreInner {
    pub(crate) config: StorageConfig,
    pub(crate) environment: StoreEnvironment,
    pub(crate) rocks: Arc<RocksStore>,
    pub(crate) sync_markers: SyncMarkerWriter,
    pub(crate) chunks: Arc<ChunkStore>,
    pub(crate) heads: HeadManager,
    pub(crate) erasures: ErasureControl,
    pub(crate) variants: VariantControl,
    pub(crate) epoch_groups: EpochGroupControl,
    pub(crate) hints: HintControl,
    pub(crate) pending_events: PendingEventIndex,
    pub(crate) dedup: Arc<RequestDedup>,
    pub(crate) wal_encoder: WalEncoder,
    pub(crate) decompressor: MessageDecompressor,
    pub(crate) origins: OriginCache,
    pub(crate) resources: Arc<ResourceCache>,
    pub(crate) syncer: WalSyncer,
    /// Limits the messages that are concurrently decoded and written to the WAL to the number of CPUs.
    pub(crate) ingest_permits: Arc<Semaphore>,
    pub(crate) commit_queue: CommitQueue<QueuedWrite>,
    pub(crate) flushes: FlushControl,
    pub(crate) merges: MergeControl,
    pub(crate) maintenance_signal: WorkerSignal,
    pub(crate) expiry: ExpiryControl,
    pub(crate) usage_signal: WorkerSignal,
    pub(crate) query_cpu: Arc<QueryCpuTracker>,
    /// Held while the set of blocks and partitions changes. First in the lock order.
    pub(crate) commit: Mutex<()>,
    /// Replaced or dropped data that running queries may still read.
    pub(crate) retired: Mutex<RetiredData>,
    pub(crate) next_block: AtomicU64,
    pub(crate) arrivals: ArrivalIndex,
    /// The oldest bucket of request ids that is still stored.
    pub(crate) first_request_bucket: AtomicU64,
    pub(crate) disk: Mutex<DiskSpace>,
    pub(crate) read_only: AtomicBool,
    /// True once the store is shutting down and accepts no more writes.
    pub(crate) closed: AtomicBool,
    pub(crate) corruption: Arc<CorruptionTracker>,
    /// The retention period of a standalone store.
    pub(crate) retention: StoreRetention,
    /// Which days are visible, and which are in the trash.
    pub(crate) retention_floor: RetentionFloor,
    pub(crate) tiering: TieringControl,
    /// Used only by a standalone store.
    pub(crate) standalone_trash: Mutex<StandaloneTrash>,
    /// While partitions before this day exist, the trash does not count toward `limits`: see
    /// `maintenance_signal::limits`.
    pub(crate) trash_exempt_before: AtomicU32,
    pub(crate) reference_day: StoreReferenceDay,
    pub(crate) eviction: Mutex<EvictionPlanner>,
    pub(crate) limits: Mutex<DiskLimitState>,
    /// Details of the disk usage limit that needs confirmation.
    pub(crate) pending_limit: Mutex<Option<PendingLimitDetails>>,
    /// The error after which the store accepts no writes until it is reopened.
    pub(crate) failure: watch::Sender<Option<StorageError>>,
    /// The target nodes for which hint metrics are currently exported.
    pub(crate) hint_metric_nodes: Mutex<Vec<NodeId>>,
    pub(crate) counters: Counters,
}

/// The state that recovery loaded from disk.
#[derive(Debug)]
pub(crate) struct RecoveredStore {
    pub(crate) partitions: PartitionMap,
    pub(crate) hints: HintControl,
    /// The last WAL sequence number whose spans are in blocks.
    pub(crate) flushed: u64,
    pub(crate) next_block: u64,
    pub(crate) arrivals: ArrivalIndex,
}

impl StoreInner {
    pub(crate) fn new(
        config: StorageConfig,
        environment: StoreEnvironment,
        rocks: Arc<RocksStore>,
        sync_markers: SyncMarkerWriter,
        chunks: Arc<ChunkStore>,
        corruption: Arc<CorruptionTracker>,
        recovered: RecoveredStore,
    ) -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let limits = HeadLimits {
            rows: BLOCK_ROWS as usize,
            bytes: config.storage_max_head_bytes.as_usize() / 2,
        };
        let counters = Counters::default();
        Self {
            heads: HeadManager::new(
                recovered.flushed + 1,
                limits,
                config.storage_max_recent_spans,
                recovered.partitions,
            ),
            hints: recovered.hints,
            pending_events: PendingEventIndex::default(),
            erasures: ErasureControl::default(),
            variants: VariantControl::default(),
            epoch_groups: EpochGroupControl::default(),
            dedup: Arc::new(RequestDedup::new(config.storage_max_seen_requests)),
            wal_encoder: WalEncoder::default(),
            decompressor: MessageDecompressor::default(),
            origins: OriginCache::default(),
            resources: Arc::default(),
            syncer: WalSyncer::default(),
            ingest_permits: Arc::new(Semaphore::new(cpus)),
            commit_queue: CommitQueue::default(),
            flushes: FlushControl::new(recovered.flushed),
            merges: MergeControl::default(),
            maintenance_signal: WorkerSignal::default(),
            expiry: ExpiryControl::default(),
            usage_signal: WorkerSignal::default(),
            query_cpu: Arc::default(),
            commit: Mutex::default(),
            retired: Mutex::default(),
            next_block: recovered.next_block.into(),
            arrivals: recovered.arrivals,
            first_request_bucket: AtomicU64::default(),
            disk: Mutex::default(),
            read_only: AtomicBool::default(),
            closed: AtomicBool::default(),
            hint_metric_nodes: Mutex::default(),
            corruption,
            retention: StoreRetention::default(),
            retention_floor: RetentionFloor::default(),
            tiering: TieringControl::default(),
            standalone_trash: Mutex::default(),
            trash_exempt_before: AtomicU32::default(),
            reference_day: StoreReferenceDay::default(),
            eviction: Mutex::default(),
            limits: Mutex::default(),
            pending_limit: Mutex::default(),
            failure: watch::Sender::new(None),
            counters,
            config,
            environment,
            rocks,
            sync_markers,
            chunks,
        }
    }

    /// Returns a view of all days that belong on disk, with the partition variants that `selector` chooses.
    pub(crate) fn view_for(&self, selector: VariantSelector) -> StoreView {
        // A variant is written before it becomes visible, and deleted after it is hidden. So the blocks are consistent
        // with the variants if those were the same before and after the view was taken.
        loop {
            let variants = self.variants.get();
            let mut view = self.heads.view();
            if Arc::ptr_eq(&variants, &self.variants.get()) {
                view.retain_from(self.tiering.cold_partitions().on_disks_from);
                // A store whose retention rules have never kept a span has no downsampled variant. That view must then
                // be empty, not the full variant.
                if selector == VariantSelector::Downsampled || self.has_variants(&variants) {
                    view.retain_variants(variants, selector);
                }
                return view;
            }
        }
    }

    /// Returns the earliest and latest possible value of the current time.
    pub(crate) fn now(&self) -> CurrentTimeBounds {
        CurrentTimeBounds::new((self.environment.now)(), self.reference_day.today())
    }

    /// Returns an error once the store is shutting down.
    pub(crate) fn ensure_open(&self) -> Result<(), StorageError> {
        if self.closed.load(Ordering::Relaxed) {
            Err(StorageError::Closed)
        } else {
            Ok(())
        }
    }

    /// Like [`Self::window`], for a specific tenant. If it has its own retention, a day may have expired since its
    /// spans were validated. Such spans are accepted, but not visible.
    pub(crate) fn window_for_tenant(&self, tenant: TenantId) -> IngestWindow {
        let mut window = self.window();
        if let Some(tenant_retention) = self.retention_floor.tenants().get(tenant) {
            window.first_day = window.first_day.min(tenant_retention.first_day.saturating_sub(1));
        }
        window
    }

    /// Returns the start times that are currently accepted from tenants without their own settings. It excludes spans
    /// that would be hidden immediately.
    pub(crate) fn window(&self) -> IngestWindow {
        let first_visible_day = self.retention_floor.visible_from().default_day();
        if self.retention_floor.is_cluster_managed() {
            return IngestWindow::from_day(first_visible_day);
        }
        let mut window = self.window_for_retention(self.retention.period());
        window.first_day = window.first_day.max(first_visible_day);
        window
    }

    /// Returns the window of a standalone store with this retention, based only on the age of spans.
    pub(crate) fn window_for_retention(&self, retention: Duration) -> IngestWindow {
        IngestWindow::around(self.now(), retention, self.config.future_retention.as_duration())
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
        SpanBatch::decode_with_cache(&self.origins, tenant, epoch, otlp, limits)
    }

    pub(crate) fn block_options(&self) -> BlockOptions {
        BlockOptions {
            max_columns: self.config.storage_max_columns_per_block,
            ..BlockOptions::default()
        }
    }

    pub(crate) fn hit_failpoint(&self, point: Failpoint) -> Result<(), StorageError> {
        self.environment.failpoints.hit(point)
    }
}
