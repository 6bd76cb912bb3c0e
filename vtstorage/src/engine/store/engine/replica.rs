//! What the node of a cluster asks of its store beside what every store does.

use super::Engine;
use crate::engine::batch::SpanBatch;
use crate::engine::block::BlockId;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::blocking;
use crate::engine::store::hints::{HintPin, HintStore};
use crate::engine::store::upkeep::discard::rows_within;
use common::cluster::{Bin, ClusterState, Extent, ListedTenants, Placement, ReplicaWrite};
use common::contract::WriteError;
use common::ids::TenantId;
use common::span::repeats::Sameness;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use std::sync::Arc;

impl Engine {
    /// Stores a node's part of clients' requests under its placement epoch; whether that is still open is for the caller
    /// to know. `slots` is the cluster's number of slots. A slot of a request is stored once, whatever the number and cut
    /// of the messages that it comes in. Spans that have grown too old are dropped.
    pub async fn write_replica(
        &self,
        write: ReplicaWrite,
        slots: u16,
        placement: &Placement,
    ) -> Result<(), WriteError> {
        self.inner
            .write_replica(write, slots, placement, Sameness::WithParts)
            .await
    }

    /// As [`Self::write_replica`], of spans that another node has stored: they keep their identities, which the nodes compare afterwards.
    /// No client sends what has the write's request ids.
    pub async fn write_copy(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        let placement = Placement::default();
        self.inner
            .write_replica(write, slots, &placement, Sameness::Identical)
            .await
    }

    /// Tells the store across which epochs it may join repeated spans. An older state than the last one does nothing.
    pub fn follow_placement(&self, state: &ClusterState) {
        self.inner.epoch_groups.follow(state);
    }

    /// The writes that are kept for other nodes; together they may take `max_bytes`.
    pub fn hints(&self, max_bytes: u64) -> HintStore {
        HintStore::new(self.inner.clone(), max_bytes)
    }

    /// Keeps delivered hints on the disk until the result is dropped.
    pub fn pin_hints(&self) -> HintPin {
        self.inner.pin_hints()
    }

    /// The spans of a write.
    pub(crate) fn decoded(&self, write: &ReplicaWrite) -> Result<SpanBatch, WriteError> {
        self.inner.decoded(write)
    }

    /// Spans that came at `since` or later are in no block before this one.
    pub(crate) fn first_block_since(&self, since: UnixNanos) -> BlockId {
        self.inner.arrivals.first_block(since)
    }

    /// Drops the rows of an extent, durably: none of them is in a view taken after this returns, nor comes back with a
    /// restart. Nothing of the extent may be written meanwhile. Gives the number of rows that were dropped.
    ///
    /// # Errors
    /// When the disk fails, or a block with such rows cannot be read. What was dropped until then stays so.
    pub async fn discard(&self, extent: Extent) -> Result<u64, StorageError> {
        self.inner.discard(extent).await
    }

    /// The number of rows in an extent.
    ///
    /// # Errors
    /// When a block cannot be read.
    pub async fn rows_within(&self, extent: Extent) -> Result<u64, StorageError> {
        let view = self.stored_view();
        blocking(move || rows_within(&view, &extent)).await
    }

    /// As [`Self::keep_days`] with an empty bin, for all tenants alike.
    pub fn keep_from(&self, day: u32, today: Option<u32>) {
        self.keep_days(day, Bin::default(), Arc::default(), today);
    }

    /// The cluster keeps this day and later ones, and counts age from `today` if it has agreed on that. Earlier days are out
    /// of sight at once, and soon deleted unless they are in the bin. Listed tenants have their own.
    pub fn keep_days(&self, day: u32, bin: Bin, tenants: Arc<ListedTenants>, today: Option<u32>) {
        self.inner.retention_floor.agree(day, bin, tenants);
        self.inner.day.set(today);
    }

    /// The first day that this node of a cluster has room for, by its flags; 0 where it has room for all.
    pub fn first_day_with_room(&self) -> u32 {
        self.inner.retention_floor.first_with_room()
    }

    /// The part of a range of time that a tenant sees.
    pub fn kept_of(&self, tenant: TenantId, range: TimeRange) -> TimeRange {
        let start = u64::from(self.first_day_of(tenant)) * NANOS_PER_DAY;
        TimeRange::new(range.start.max(UnixNanos(start)), range.end)
    }
}
