//! Engine methods that only cluster nodes use.

use super::Engine;
use crate::store::control::background::{self, blocking};
use crate::store::dedup::DuplicateCandidate;
use crate::store::hints::{HintPin, HintStore};
use crate::store::rewrite::{DiscardCursor, DiscardProgress, DiscardStep, ForeignRowSearch, heads_overlap_extent};
use crate::store::write::{WriteExemptions, WriteOrigin};
use common_cluster::{
    ClusterState, Extent, Placement, ReplicaWrite, TenantOverrides, TrashState, VerificationFindings,
};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::SpanBatch;
use vtstorage_format::block::BlockId;

impl Engine {
    /// Stores this node's part of client requests under its placement epoch. The caller must check that the epoch is
    /// still open. `slots` is the cluster's number of slots. Each slot of a request is stored once, however the request
    /// is split into messages.
    pub async fn write_replica(
        &self,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
    ) -> Result<(), WriteError> {
        self.write_exempt(write, slots, placement, WriteExemptions::default())
            .await
    }

    /// Like [`Self::write_replica`], without some of its checks.
    pub async fn write_exempt(
        &self,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
        exemptions: WriteExemptions,
    ) -> Result<(), WriteError> {
        self.inner
            .writer
            .write_replica(write, slots, placement, WriteOrigin::Client, exemptions)
            .await
    }

    /// Like [`Self::write_replica`], for spans copied from another node. They keep their identities, which the nodes
    /// compare afterward. No client sends requests with the ids of this write.
    pub async fn write_transferred(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        self.write_copied(write, slots, WriteOrigin::Transfer).await
    }

    /// Like [`Self::write_transferred`], but joins the spans with their other records in the same history entry.
    pub(crate) async fn write_repaired(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        self.write_copied(write, slots, WriteOrigin::Repair).await
    }

    async fn write_copied(&self, write: ReplicaWrite, slots: u16, origin: WriteOrigin) -> Result<(), WriteError> {
        let placement = Placement::default();
        // The source keeps these spans, and the caller compares the replicas afterward.
        let exemptions = WriteExemptions {
            expiry: true,
            ..WriteExemptions::default()
        };
        self.inner
            .writer
            .write_replica(write, slots, &placement, origin, exemptions)
            .await
    }

    /// Waits for the writes that have passed their checks and are not in a head yet.
    pub async fn wait_for_admitted_writes(&self) -> Result<(), StorageError> {
        let erasures = self.inner.erasures.clone();
        blocking(move || {
            drop(erasures.pause_writes());
            Ok(())
        })
        .await
    }

    /// Joins the stored records of each of these spans within `extent`.
    pub(crate) async fn merge_candidates(
        &self,
        candidates: &[DuplicateCandidate],
        extent: &Extent,
    ) -> Result<VerificationFindings, WriteError> {
        self.inner.writer.merge_duplicates(candidates, extent).await
    }

    pub(crate) async fn clear_request_ids(&self) -> Result<(), StorageError> {
        let writer = self.inner.writer.clone();
        blocking(move || writer.clear_request_ids()).await
    }

    /// True if the previous process did not close this store.
    pub(crate) fn follows_crash(&self) -> bool {
        self.inner.syncer.markers().follows_crash
    }

    /// Tells the store across which epochs it may join duplicate spans. A state older than the last one is ignored.
    pub fn follow_placement(&self, state: &ClusterState) {
        self.inner.writer.deduplicator().follow_placement(state);
    }

    /// Returns the store of hints for other nodes, limited to `max_bytes` in total.
    pub fn hints(&self, max_bytes: u64) -> HintStore {
        HintStore::new(self.inner.hints.clone(), max_bytes)
    }

    /// Keeps delivered hints on the disk until the result is dropped.
    pub fn pin_hints(&self) -> HintPin {
        self.inner.hints.pin()
    }

    /// Decodes the spans of a write.
    pub(crate) fn decode_write(&self, write: &ReplicaWrite) -> Result<SpanBatch, WriteError> {
        self.inner.writer.decode_without_erased(write)
    }

    /// Returns the first block that can hold spans received at or after `since`.
    pub(crate) fn first_block_since(&self, since: UnixNanos) -> BlockId {
        self.inner.flusher.arrivals().first_block(since)
    }

    /// Runs one short step of durably dropping the rows of an extent, which must not be written concurrently. Call
    /// [`Self::reclaim_space`] before the next one.
    ///
    /// # Errors
    /// On a disk error. An error that may affect only one partition is part of the result instead.
    pub async fn discard_step(&self, step: DiscardStep) -> Result<DiscardProgress, StorageError> {
        if heads_overlap_extent(&self.inner.heads.view(), &step.extent) {
            self.flush().await?;
        }
        let rewriter = self.inner.rewriter.clone();
        background::run(move || rewriter.discard_step(&step)).await
    }

    /// Counts the rows of slots that have moved to other nodes, and leaves them out of the reported sizes from now on.
    /// Returns where a discard has to start, or `None` if no block is worth rewriting.
    ///
    /// # Errors
    /// On a disk error.
    pub async fn count_foreign_rows(&self, search: ForeignRowSearch) -> Result<Option<DiscardCursor>, StorageError> {
        let flushed = if heads_overlap_extent(&self.inner.heads.view(), &search.extent) {
            self.flush().await
        } else {
            Ok(())
        };
        // The blocks are counted even if the flush has failed: it may need an eviction, which waits for this count.
        let rewriter = self.inner.rewriter.clone();
        let counted = background::run(move || rewriter.count_foreign_rows(&search)).await;
        flushed.and(counted)
    }

    /// Returns the number of spans that [`Self::count_foreign_rows`] has found, and that are still stored.
    pub fn foreign_spans(&self) -> u64 {
        self.inner.foreign_usage(&(Date::MIN..Date::MAX)).spans
    }

    /// Waits for the readers of replaced blocks, and returns the space of these blocks to the file system if they
    /// amount to a step. A smaller remainder follows within seconds.
    ///
    /// # Errors
    /// On a disk error, or if the readers take too long.
    pub async fn reclaim_space(&self) -> Result<(), StorageError> {
        let reclaimer = self.inner.reclaimer.clone();
        background::run(move || {
            reclaimer.wait_for_readers()?;
            reclaimer.reclaim_if_due()
        })
        .await
    }

    /// Applies the retention and the tiering of a cluster state, which decide what days stay on disk. A state older than
    /// the last one is ignored.
    pub fn follow_stored_days(&self, state: &ClusterState) {
        let mut version = self.inner.retention_floor.followed_version.lock();
        if state.version >= *version {
            *version = state.version;
            // First, or a query could miss the evicted days without a caveat.
            self.inner.retention_floor.set_evictions(state);
            self.follow_retention(
                state.oldest_day,
                state.trash.clone(),
                state.tenants.clone(),
                state.today,
            );
            self.follow_tiering(state.tiering.clone());
        }
    }

    /// Like [`Self::follow_retention`], with an empty trash and the same first day for all tenants.
    pub fn retain_from(&self, day: Date, today: Option<Date>) {
        self.follow_retention(day, TrashState::default(), Arc::default(), today);
    }

    /// Applies the cluster's retention: days from `day` on are visible, and `today` is the reference date, if the
    /// cluster has agreed on one. Earlier days are hidden immediately, and deleted soon unless they are in the trash.
    /// The tenants in `tenants` have their own first day.
    pub fn follow_retention(&self, day: Date, trash: TrashState, tenants: Arc<TenantOverrides>, today: Option<Date>) {
        self.inner.retention_floor.set_from_cluster(day, trash, tenants, today);
    }

    /// Returns the first day that fits within this cluster node's disk usage limits; 0 if all days fit.
    pub fn first_day_with_space(&self) -> Date {
        self.inner.retention_floor.first_day_with_space()
    }

    /// Returns the part of a time range that is visible to a tenant.
    pub fn visible_range(&self, tenant: TenantId, range: TimeRange) -> TimeRange {
        let start = self.tenant_first_day(tenant).start().0;
        TimeRange::new(range.start.max(UnixNanos(start)), range.end)
    }
}
