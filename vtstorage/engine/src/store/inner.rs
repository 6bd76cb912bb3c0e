//! The composition root: it creates the components of the store, and gives each the ones that it depends on. No
//! component refers to [`StoreInner`]. Only work that spans most of them does: startup, periodic maintenance,
//! incoming transfers and `Engine`.
//!
//! # Locks
//! To avoid deadlocks, locks are acquired in this order:
//!
//! 1. The pass lock of `expiry`, then the compaction lock of `reclaimer`; or the state of `filter_builder` or of
//!    `adjacency_builder`; or the retry lock of the corruption tracker.
//! 2. The commit lock of `blocks`: held to change the set of blocks and partitions, on disk and for queries. It is held
//!    while chunks are written, which can take seconds. Appends and queries do not need it.
//! 3. The state of `merges`; or the `writer` of `standalone` or `rollups`, or the `write_lock` of `variants` or of the
//!    epoch groups, which are held while a record is persisted.
//! 4. The `update_lock` of `eraser`, then the tombstones of `erasures`, which appends hold shared. Then the `seal_lock`
//!    of `heads`: appends hold it shared while they write the WAL, and sealing holds it exclusively.
//! 5. The `insert_lock` of `heads`: held to compare a batch with stored spans, which may read blocks, and to swap rows
//!    for copies of them.
//! 6. The state of `heads`, the retired list of `blocks`, and all others: held for a few in-memory steps. A thread that
//!    holds one of these acquires no other lock and does no disk I/O. The exceptions are the `metric_nodes` of `hints`,
//!    which are acquired before its index, and the corruption tracker and the sync marker writer, which each write a
//!    small file while locked.

use crate::store::adjacency_builder::AdjacencyBuilder;
use crate::store::blocks::BlockSet;
use crate::store::control::arrivals::ArrivalIndex;
use crate::store::control::context::StoreContext;
use crate::store::control::corruption::CorruptionTracker;
use crate::store::control::erasures::ErasureControl;
use crate::store::control::flushes::FlushControl;
use crate::store::control::merges::MergeControl;
use crate::store::control::retained_days::RetainedDays;
use crate::store::control::retention_floor::RetentionFloor;
use crate::store::control::signal::WorkerSignal;
use crate::store::control::standalone::StandaloneMetadata;
use crate::store::control::tiering::TieringControl;
use crate::store::control::variants::{VariantControl, has_variants};
use crate::store::disk::chunks::ChunkStore;
use crate::store::disk::rocks::RocksStore;
use crate::store::disk_monitor::DiskMonitor;
use crate::store::erasure::Eraser;
use crate::store::expiry::ExpiryWorker;
use crate::store::filter_builder::FilterBuilder;
use crate::store::flush::Flusher;
use crate::store::hints::{HintIndex, HintLog};
use crate::store::memory::heads::{HeadLimits, HeadManager};
use crate::store::memory::view::{PartitionMap, StoreView};
use crate::store::policy::eviction::EvictionPlanner;
use crate::store::policy::limits::{DiskLimitState, PendingLimitDetails};
use crate::store::policy::merge_plan::{BLOCK_ROWS, BlockCapacity};
use crate::store::policy::variants::VariantSelector;
use crate::store::reclaim::SpaceReclaimer;
use crate::store::rewrite::BlockRewriter;
use crate::store::rollups::RollupStore;
use crate::store::span_codec::SpanCodec;
use crate::store::usage::UsageMeter;
use crate::store::wal::sync_markers::SyncMarkerWriter;
use crate::store::wal_sync::WalSyncer;
use crate::store::write::{SpanWriter, WriteAdmission};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

/// The components of one node's store.
#[derive(Debug)]
pub(crate) struct StoreInner {
    pub(crate) context: Arc<StoreContext>,
    pub(crate) rocks: Arc<RocksStore>,
    pub(crate) heads: Arc<HeadManager>,
    pub(crate) blocks: Arc<BlockSet>,
    pub(crate) disk: Arc<DiskMonitor>,
    pub(crate) syncer: Arc<WalSyncer>,
    pub(crate) writer: Arc<SpanWriter>,
    pub(crate) hints: Arc<HintLog>,
    pub(crate) flusher: Arc<Flusher>,
    pub(crate) merges: Arc<MergeControl>,
    pub(crate) reclaimer: Arc<SpaceReclaimer>,
    pub(crate) rewriter: Arc<BlockRewriter>,
    pub(crate) expiry: ExpiryWorker,
    pub(crate) eraser: Arc<Eraser>,
    pub(crate) usage: UsageMeter,
    pub(crate) filter_builder: FilterBuilder,
    pub(crate) adjacency_builder: AdjacencyBuilder,
    pub(crate) rollups: Arc<RollupStore>,
    pub(crate) maintenance_signal: WorkerSignal,

    pub(crate) erasures: Arc<ErasureControl>,
    pub(crate) variants: Arc<VariantControl>,
    pub(crate) retained_days: Arc<RetainedDays>,
    /// Which days are visible, and which are in the trash.
    pub(crate) retention_floor: Arc<RetentionFloor>,
    pub(crate) tiering: Arc<TieringControl>,
    pub(crate) standalone: StandaloneMetadata,
    /// While partitions before this day exist, the trash does not count toward `limits`: see
    /// `maintenance::limits`.
    pub(crate) trash_exempt_before: AtomicU32,
    pub(crate) eviction: Mutex<EvictionPlanner>,
    pub(crate) limits: Mutex<DiskLimitState>,
    /// Details of the disk usage limit that needs confirmation.
    pub(crate) pending_limit: Mutex<Option<PendingLimitDetails>>,
}

/// The state that recovery loaded from disk.
#[derive(Debug)]
pub(crate) struct RecoveredStore {
    pub(crate) partitions: PartitionMap,
    pub(crate) hints: HintIndex,
    /// The last WAL sequence number whose spans are in blocks.
    pub(crate) flushed: u64,
    pub(crate) next_block: u64,
    pub(crate) arrivals: ArrivalIndex,
}

impl StoreInner {
    pub(crate) fn new(
        context: Arc<StoreContext>,
        sync_markers: SyncMarkerWriter,
        chunks: Arc<ChunkStore>,
        corruption: Arc<CorruptionTracker>,
        recovered: RecoveredStore,
        rollups: Arc<RollupStore>,
    ) -> Self {
        let limits = HeadLimits {
            rows: BLOCK_ROWS as usize,
            bytes: context.config.storage_max_head_bytes.as_usize() / 2,
        };
        let recent_spans = context.config.storage_max_recent_spans;
        let heads = Arc::new(HeadManager::new(
            recovered.flushed + 1,
            limits,
            recent_spans,
            recovered.partitions,
        ));
        let flushes = Arc::new(FlushControl::new(recovered.flushed));
        let block_capacity = BlockCapacity::new(context.config.memory_budget);
        let merges = Arc::new(MergeControl::new(rollups.clone(), block_capacity));
        let erasures = Arc::new(ErasureControl::default());
        let variants = Arc::new(VariantControl::default());
        let retention_floor = Arc::new(RetentionFloor::default());
        let tiering = Arc::new(TieringControl::default());
        let retained_days = Arc::new(RetainedDays::new(
            context.clone(),
            retention_floor.clone(),
            tiering.clone(),
        ));

        let codec = Arc::new(SpanCodec::new(context.clone()));
        let syncer = Arc::new(WalSyncer::new(context.clone(), sync_markers));
        let disk = Arc::new(DiskMonitor::new(
            context.clone(),
            heads.clone(),
            merges.clone(),
            corruption.clone(),
        ));
        let blocks = Arc::new(BlockSet::new(
            context.clone(),
            heads.clone(),
            chunks,
            corruption,
            rollups.clone(),
            recovered.next_block,
        ));
        let admission = Arc::new(WriteAdmission::new(
            context.clone(),
            disk.clone(),
            retained_days.clone(),
            variants.clone(),
            erasures.clone(),
        ));
        let writer = Arc::new(SpanWriter::new(
            context.clone(),
            heads.clone(),
            codec.clone(),
            admission.clone(),
            syncer.clone(),
            flushes.clone(),
            blocks.clone(),
        ));
        let hints = Arc::new(HintLog::new(
            context.clone(),
            admission,
            codec.clone(),
            syncer.clone(),
            recovered.hints,
        ));

        let flusher = Arc::new(Flusher::new(
            context.clone(),
            heads.clone(),
            blocks.clone(),
            flushes.clone(),
            merges.clone(),
            retained_days.clone(),
            recovered.arrivals,
        ));
        let reclaimer = Arc::new(SpaceReclaimer::new(context.clone(), blocks.clone(), disk.clone()));
        let rewriter = Arc::new(BlockRewriter::new(
            context.clone(),
            heads.clone(),
            blocks.clone(),
            codec,
            reclaimer.clone(),
        ));
        let expiry = ExpiryWorker::new(
            context.clone(),
            heads.clone(),
            blocks.clone(),
            rewriter.clone(),
            flushes,
            retention_floor.clone(),
            variants.clone(),
        );
        let eraser = Arc::new(Eraser::new(
            context.clone(),
            erasures.clone(),
            flusher.clone(),
            blocks.clone(),
            rewriter.clone(),
            writer.events().clone(),
            hints.clone(),
        ));
        let usage = UsageMeter::new(
            context.clone(),
            heads.clone(),
            blocks.clone(),
            disk.clone(),
            retention_floor.clone(),
            variants.clone(),
            tiering.clone(),
        );
        Self {
            rocks: context.rocks.clone(),
            filter_builder: FilterBuilder::new(blocks.clone(), disk.clone(), block_capacity),
            adjacency_builder: AdjacencyBuilder::new(context.rocks.clone(), blocks.clone(), disk.clone()),
            context,
            heads,
            blocks,
            disk,
            syncer,
            writer,
            hints,
            flusher,
            merges,
            reclaimer,
            rewriter,
            expiry,
            eraser,
            usage,
            rollups,
            maintenance_signal: WorkerSignal::default(),
            erasures,
            variants,
            retained_days,
            retention_floor,
            tiering,
            standalone: StandaloneMetadata::default(),
            trash_exempt_before: AtomicU32::default(),
            eviction: Mutex::default(),
            limits: Mutex::default(),
            pending_limit: Mutex::default(),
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
                view.retain_from(self.tiering.cold_partitions().first_day_on_disk);
                // A store whose retention rules have never kept a span has no downsampled variant. That view must then
                // be empty, not the full variant.
                if selector == VariantSelector::Downsampled || has_variants(&variants, &self.rocks) {
                    view.retain_variants(variants, selector);
                }
                return view;
            }
        }
    }
}
