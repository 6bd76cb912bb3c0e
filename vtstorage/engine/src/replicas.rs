//! The interface to the store in which a node keeps its replicas of spans.

mod repair;

pub use repair::RepairableStore;

use crate::leaf::{ExportStream, Leaf};
use crate::store::{
    DiscardCursor, DiscardProgress, DiscardStep, Engine, ForeignRowSearch, StepFilter, WriteExemptions,
};
use bytes::Bytes;
use common_cluster::{
    ClusterState, Extent, NodeResponseStream, Placement, PullItemStream, PullScope, ReplicaWrite, Slot, SlotDigest,
    StoreStats, TransferStep, UsageByDay,
};
use common_macros::boxed_async;
use common_model::ids::{Epoch, TenantId};
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::QueryPlan;
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_disk::error::StorageError;

/// Stores this node's replicas of spans. [`Engine`] stores them on disk, and simulations in memory.
#[boxed_async]
pub trait ReplicaStore: RepairableStore {
    /// Stores spans durably. A retried request is deduplicated per slot, as long as the slot's owners have not changed.
    /// `slots` is the cluster's number of slots.
    ///
    /// # Errors
    /// The same as [`common_cluster::StorageNode::write`], except that the epoch is not checked.
    /// [`WriteError::StaleEpoch`] means that the store would drop some of the spans: see [`WriteExemptions::expiry`].
    async fn write(&self, write: ReplicaWrite, slots: u16, placement: &Placement) -> Result<(), WriteError>;

    /// Like [`Self::write`], without some of its checks.
    ///
    /// # Errors
    /// The same as [`Self::write`].
    async fn write_exempt(
        &self,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
        exemptions: WriteExemptions,
    ) -> Result<(), WriteError>;

    /// Stores spans that another node has exported, unchanged. The write's request ids are never used by client
    /// requests.
    ///
    /// # Errors
    /// The same as [`Self::write`].
    async fn write_transferred(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        self.write(write, slots, &Placement::default()).await
    }

    /// Runs a query over the spans in the extent. The last item of the stream reports whether the store could read all
    /// of them.
    ///
    /// # Errors
    /// Fails on errors of the plan or of the disk.
    fn query(&self, plan: QueryPlan, extent: Extent, context: QueryContext) -> Result<NodeResponseStream, QueryError>;

    /// Exports the spans of an extent within `scope`, as writes that each have a single part without a request id.
    /// Yields an error if some of them cannot be read. The steps of transfers have their own methods.
    fn export(&self, extent: Extent, scope: PullScope) -> ExportStream;

    /// Runs one short step of durably dropping the spans of an extent. Running queries still see them.
    ///
    /// # Errors
    /// Fails on a disk error.
    async fn discard_step(&self, step: DiscardStep) -> Result<DiscardProgress, StorageError>;

    /// Counts the spans of slots that have moved to other nodes, and leaves them out of the reported sizes from now on.
    /// Returns where a discard has to start, or `None` if no block is worth rewriting.
    ///
    /// # Errors
    /// Fails on a disk error.
    async fn count_foreign_rows(&self, search: ForeignRowSearch) -> Result<Option<DiscardCursor>, StorageError>;

    /// Returns the number of spans that [`Self::count_foreign_rows`] has found, and that are still stored.
    fn foreign_spans(&self) -> u64;

    /// Returns the space that the last step has freed to the file system. This can take long.
    ///
    /// # Errors
    /// Fails on a disk error, or if the dropped spans are still being read.
    async fn reclaim_space(&self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Returns the step of a transfer that begins at the start time `from`, and has up to about `max_bytes`.
    ///
    /// # Errors
    /// Fails if some of the data cannot be read.
    async fn plan_step(&self, extent: Extent, from: UnixNanos, max_bytes: u64) -> Result<TransferStep, StorageError>;

    /// Exports the spans of an extent that start within `starts`, as blocks or writes.
    ///
    /// # Errors
    /// Fails, or yields an error, if some of the data cannot be read.
    fn export_step(&self, extent: Extent, starts: TimeRange) -> Result<PullItemStream, StorageError>;

    /// Returns the digests to compare with those of [`Self::plan_step`].
    ///
    /// # Errors
    /// Fails if some of the data cannot be read.
    async fn step_digest(&self, extent: Extent, starts: TimeRange) -> Result<BTreeMap<Slot, SlotDigest>, StorageError>;

    /// Drops the spans of an extent that start within `starts`.
    ///
    /// # Errors
    /// Fails on a disk error.
    async fn discard_range(&self, extent: Extent, starts: TimeRange) -> Result<(), StorageError>;

    /// True if a transfer's extent has spans from former ownership, which could differ from the source's although their
    /// identities are equal. Those that an earlier transfer of the same history entry has copied do not count.
    ///
    /// # Errors
    /// Fails on a disk error.
    async fn has_leftovers(&self, extent: Extent) -> Result<bool, StorageError>;

    /// Stores a block of [`Self::export_step`], without erased and expired data. The store must have none of its spans.
    ///
    /// # Errors
    /// Fails on a disk error, if the block is corrupt, or if it has spans outside of `extent` and `starts`.
    async fn install_block(&self, block: Bytes, extent: Extent, starts: TimeRange) -> Result<(), StorageError>;

    /// Returns the free bytes that transfers may fill without causing a rejected write or a deleted partition.
    ///
    /// # Errors
    /// Fails on a disk error.
    async fn transfer_space(&self) -> Result<u64, StorageError> {
        Ok(u64::MAX)
    }

    /// Returns a number that changes whenever the store may have lost spans to corruption.
    fn loss_generation(&self) -> u64 {
        0
    }

    /// Makes all earlier writes survive a power failure.
    ///
    /// # Errors
    /// Fails on a disk error.
    async fn sync(&self) -> Result<(), StorageError>;

    /// Returns the epochs under which any spans are stored.
    fn epochs(&self) -> BTreeSet<Epoch>;

    /// Applies the placement and the read-only and downsampled partitions of a cluster state, unless a later state has
    /// been applied.
    fn apply_state(&self, _state: &ClusterState) {}

    /// Applies the retention and the tiering of a cluster state, unless a later state has been applied.
    fn follow_stored_days(&self, _state: &ClusterState) {}

    /// Returns how much of the space that spans may use is taken, including by foreign rows. A full disk has 100.
    fn used_percent(&self) -> u64;

    /// Returns how many steps of a transfer the cores and the memory of a node like this one allow at once.
    fn max_parallel_steps(&self) -> usize;

    /// True if the store can hardly keep up with its clients.
    fn is_busy(&self) -> bool {
        false
    }

    /// Returns the store's usage statistics, if the implementation has any.
    fn store_stats(&self) -> Option<StoreStats> {
        None
    }

    /// Returns the usage of these tenants by day, if the implementation tracks it.
    ///
    /// # Errors
    /// Fails if some of the data cannot be read.
    async fn usage_by_tenant(&self, _tenants: Vec<TenantId>) -> Result<BTreeMap<TenantId, UsageByDay>, StorageError> {
        Ok(BTreeMap::new())
    }
}

#[boxed_async]
impl ReplicaStore for Engine {
    fn is_busy(&self) -> bool {
        self.is_flush_behind()
    }

    fn apply_state(&self, state: &ClusterState) {
        self.apply_downsampling_state(state.version, &state.downsampling);
        self.follow_placement(state);
    }

    fn follow_stored_days(&self, state: &ClusterState) {
        Self::follow_stored_days(self, state);
    }

    fn store_stats(&self) -> Option<StoreStats> {
        Some(Self::summary(self))
    }

    fn used_percent(&self) -> u64 {
        if self.is_read_only() {
            return 100;
        }
        let capacity = self.disk_capacity(0);
        (capacity.data_bytes + capacity.reclaimable_bytes) / (capacity.limit_bytes / 100).max(1)
    }

    fn max_parallel_steps(&self) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        cores.min(self.replication_memory.tasks_per_pool())
    }

    async fn usage_by_tenant(&self, tenants: Vec<TenantId>) -> Result<BTreeMap<TenantId, UsageByDay>, StorageError> {
        Self::tenant_usage(self, tenants).await
    }

    async fn write(&self, write: ReplicaWrite, slots: u16, placement: &Placement) -> Result<(), WriteError> {
        self.write_replica(write, slots, placement).await
    }

    async fn write_exempt(
        &self,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
        exemptions: WriteExemptions,
    ) -> Result<(), WriteError> {
        Self::write_exempt(self, write, slots, placement, exemptions).await
    }

    async fn write_transferred(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        Self::write_transferred(self, write, slots).await
    }

    fn query(&self, plan: QueryPlan, extent: Extent, context: QueryContext) -> Result<NodeResponseStream, QueryError> {
        Leaf(self).query_within(plan, extent, context)
    }

    fn export(&self, extent: Extent, scope: PullScope) -> ExportStream {
        match scope {
            PullScope::Day(day) => Leaf(self).export_day(extent, Some(day)),
            PullScope::ReceivedWithin(age) => Leaf(self).export_since(extent, UnixNanos::now().saturating_sub(age)),
            PullScope::NextStep { .. } | PullScope::Step(_) | PullScope::Digests(..) => {
                let error = StorageError::encode("a step of a transfer", "it cannot be exported as OTLP");
                Box::pin(futures::stream::iter([Err(error)]))
            }
        }
    }

    async fn discard_step(&self, step: DiscardStep) -> Result<DiscardProgress, StorageError> {
        Self::discard_step(self, step).await
    }

    async fn count_foreign_rows(&self, search: ForeignRowSearch) -> Result<Option<DiscardCursor>, StorageError> {
        Self::count_foreign_rows(self, search).await
    }

    fn foreign_spans(&self) -> u64 {
        Self::foreign_spans(self)
    }

    async fn reclaim_space(&self) -> Result<(), StorageError> {
        Self::reclaim_space(self).await
    }

    async fn plan_step(&self, extent: Extent, from: UnixNanos, max_bytes: u64) -> Result<TransferStep, StorageError> {
        Leaf(self).plan_step(extent, from, max_bytes).await
    }

    fn export_step(&self, extent: Extent, starts: TimeRange) -> Result<PullItemStream, StorageError> {
        Leaf(self).export_step(StepFilter { extent, starts })
    }

    async fn step_digest(&self, extent: Extent, starts: TimeRange) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        Leaf(self).step_digest(StepFilter { extent, starts }).await
    }

    async fn discard_range(&self, extent: Extent, starts: TimeRange) -> Result<(), StorageError> {
        self.discard_matching(StepFilter { extent, starts }).await
    }

    async fn has_leftovers(&self, extent: Extent) -> Result<bool, StorageError> {
        self.has_rows_without_provenance(extent).await
    }

    async fn install_block(&self, block: Bytes, extent: Extent, starts: TimeRange) -> Result<(), StorageError> {
        self.install_packed(block, StepFilter { extent, starts }).await
    }

    async fn transfer_space(&self) -> Result<u64, StorageError> {
        self.measure_transfer_space().await
    }

    fn loss_generation(&self) -> u64 {
        self.corruption_generation()
    }

    async fn sync(&self) -> Result<(), StorageError> {
        Self::sync(self).await
    }

    fn epochs(&self) -> BTreeSet<Epoch> {
        let view = self.stored_view();
        let in_heads = view.batches().map(|head| head.batch.epoch);
        let all = in_heads.chain(view.blocks().map(|block| block.epoch()));
        all.map(Epoch::placement_epoch).collect()
    }
}
