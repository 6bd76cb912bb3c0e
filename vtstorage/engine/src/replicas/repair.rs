//! The operations with which a store is compared with other replicas, and repaired from them.

use crate::leaf::{DuplicateSearch, KnownSpans, Leaf};
use crate::store::{CorruptPart, Engine, StepFilter};
use common_cluster::{DigestKind, Extent, PullItem, TransferStep, VerificationFindings};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::WriteError;
use vtstorage_disk::error::StorageError;

/// The part of a [`super::ReplicaStore`] that verification and repairs use. Its methods fail on disk errors.
#[boxed_async]
pub trait RepairableStore: Send + Sync + 'static {
    /// Returns the digests of the beginning of `starts`, and where they end. Fails if some of these spans are corrupt.
    async fn comparison_digests(
        &self,
        kind: DigestKind,
        extent: Extent,
        starts: TimeRange,
    ) -> Result<TransferStep, StorageError>;

    /// Returns the spans of an extent that start within `starts`, without those of corrupt blocks.
    async fn known_spans(&self, extent: Extent, starts: TimeRange) -> Result<KnownSpans, StorageError>;

    /// Stores the spans of a write or a block that are not `known`, and returns their number. They are joined with their
    /// other records, and erased ones are dropped.
    async fn store_missing(
        &self,
        item: PullItem,
        extent: Extent,
        starts: TimeRange,
        known: &KnownSpans,
    ) -> Result<u64, WriteError>;

    /// Joins the records that a span has within one history entry.
    async fn merge_duplicates(
        &self,
        extent: Extent,
        starts: TimeRange,
        search: DuplicateSearch,
    ) -> Result<VerificationFindings, WriteError>;

    /// Durably forgets which requests were stored. Call this after the store has lost or dropped spans. It would
    /// otherwise acknowledge the retry of a request that no other replica had received, without having its spans.
    async fn forget_requests(&self) -> Result<(), StorageError>;

    /// Returns the first day with spans under `epoch` or a later one.
    fn first_day_from_epoch(&self, epoch: Epoch) -> Option<Date>;

    /// True if the previous process ended without a shutdown, and so may have stored only part of some requests.
    fn has_crashed(&self) -> bool;

    /// See [`Engine::corrupt_parts`].
    fn corrupt_parts(&self) -> Vec<CorruptPart>;

    /// See [`Engine::mark_repaired`].
    async fn mark_repaired(&self, parts: Vec<CorruptPart>) -> Result<(), StorageError>;

    /// See [`Engine::drop_partition_for_repair`].
    async fn drop_partition_for_repair(&self, day: Date) -> Result<(), StorageError>;
}

#[boxed_async]
impl RepairableStore for Engine {
    async fn comparison_digests(
        &self,
        kind: DigestKind,
        extent: Extent,
        starts: TimeRange,
    ) -> Result<TransferStep, StorageError> {
        Leaf(self).comparison_digests(kind, StepFilter { extent, starts }).await
    }

    async fn known_spans(&self, extent: Extent, starts: TimeRange) -> Result<KnownSpans, StorageError> {
        Leaf(self).known_spans(StepFilter { extent, starts }).await
    }

    async fn store_missing(
        &self,
        item: PullItem,
        extent: Extent,
        starts: TimeRange,
        known: &KnownSpans,
    ) -> Result<u64, WriteError> {
        Leaf(self)
            .store_missing(item, StepFilter { extent, starts }, known)
            .await
    }

    async fn merge_duplicates(
        &self,
        extent: Extent,
        starts: TimeRange,
        search: DuplicateSearch,
    ) -> Result<VerificationFindings, WriteError> {
        Leaf(self).merge_duplicates(StepFilter { extent, starts }, search).await
    }

    async fn forget_requests(&self) -> Result<(), StorageError> {
        self.clear_request_ids().await
    }

    fn first_day_from_epoch(&self, epoch: Epoch) -> Option<Date> {
        let view = self.stored_view();
        let in_blocks = view.blocks().find(|block| block.epoch().placement_epoch() >= epoch);
        let in_heads = view
            .batches()
            .filter(|head| head.batch.epoch.placement_epoch() >= epoch);
        let in_heads = in_heads.map(|head| UnixNanos(head.min_start).day());
        in_heads.chain(in_blocks.map(|block| block.day)).min()
    }

    fn has_crashed(&self) -> bool {
        self.follows_crash()
    }

    fn corrupt_parts(&self) -> Vec<CorruptPart> {
        Self::corrupt_parts(self)
    }

    async fn mark_repaired(&self, parts: Vec<CorruptPart>) -> Result<(), StorageError> {
        Self::mark_repaired(self, parts).await
    }

    async fn drop_partition_for_repair(&self, day: Date) -> Result<(), StorageError> {
        Self::drop_partition_for_repair(self, day).await
    }
}
