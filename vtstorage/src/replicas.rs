//! What a node keeps its spans in, as a contract.

use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::leaf::{Exports, Leaf};
use async_trait::async_trait;
use common::cluster::{
    ClusterState, DayStocks, Extent, NodeAnswers, Placement, PullPart, ReplicaWrite, Slot, SlotDigest, StoreFigures,
};
use common::contract::{QueryContext, QueryError, WriteError};
use common::ids::{Epoch, TenantId};
use common::query::Plan;
use common::time::UnixNanos;
use std::collections::{BTreeMap, BTreeSet};

/// Keeps this node's replicas of spans. [`Engine`] does so on disk; simulations do in memory.
#[async_trait]
pub trait ReplicaStore: Send + Sync + 'static {
    /// Stores spans durably, each slot of a request once for the same owners. `slots` is the cluster's number of slots.
    ///
    /// # Errors
    /// As [`common::cluster::StorageNode::write`], but never for the epoch.
    async fn write(&self, write: ReplicaWrite, slots: u16, placement: &Placement) -> Result<(), WriteError>;

    /// Stores spans that another node has exported, as they are. No client sends what has the write's request ids.
    ///
    /// # Errors
    /// As [`Self::write`].
    async fn write_copy(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        self.write(write, slots, &Placement::default()).await
    }

    /// Answers about what is in the extent. The end says whether the store could read all of it.
    ///
    /// # Errors
    /// Those of the plan, and of the disk.
    fn query(&self, plan: Plan, extent: Extent, context: QueryContext) -> Result<NodeAnswers, QueryError>;

    /// A part of the spans in an extent, as writes whose one part has no request id; an error where some of it cannot be
    /// read.
    fn export(&self, extent: Extent, part: PullPart) -> Exports;

    /// The digest of each slot in the extent that has spans.
    ///
    /// # Errors
    /// When some of it cannot be read.
    async fn digest(&self, extent: Extent) -> Result<BTreeMap<Slot, SlotDigest>, StorageError>;

    /// Drops what is in the extent, durably; queries under way go on as if it were there. The number of spans.
    ///
    /// # Errors
    /// When the disk fails.
    async fn discard(&self, extent: Extent) -> Result<u64, StorageError>;

    /// Makes what was written before outlive a power cut.
    ///
    /// # Errors
    /// When the disk fails.
    async fn sync(&self) -> Result<(), StorageError>;

    /// The epochs that anything is stored under.
    fn epochs(&self) -> BTreeSet<Epoch>;

    /// Goes by the placement and the closed and thinned days of a state from now on, unless it knows a later one.
    fn follow(&self, _state: &ClusterState) {}

    /// How full the store is, where that means something.
    fn figures(&self) -> Option<StoreFigures> {
        None
    }

    /// What is stored of these tenants, by day, where that means something.
    ///
    /// # Errors
    /// When some of it cannot be read.
    async fn stocks_of(&self, _tenants: Vec<TenantId>) -> Result<BTreeMap<TenantId, DayStocks>, StorageError> {
        Ok(BTreeMap::new())
    }
}

#[async_trait]
impl ReplicaStore for Engine {
    fn follow(&self, state: &ClusterState) {
        self.follow_keeping(state.version, &state.keeping);
        self.follow_placement(state);
    }

    fn figures(&self) -> Option<StoreFigures> {
        Some(Self::figures(self))
    }

    async fn stocks_of(&self, tenants: Vec<TenantId>) -> Result<BTreeMap<TenantId, DayStocks>, StorageError> {
        Self::stocks_of(self, tenants).await
    }

    async fn write(&self, write: ReplicaWrite, slots: u16, placement: &Placement) -> Result<(), WriteError> {
        self.write_replica(write, slots, placement).await
    }

    async fn write_copy(&self, write: ReplicaWrite, slots: u16) -> Result<(), WriteError> {
        Self::write_copy(self, write, slots).await
    }

    fn query(&self, plan: Plan, extent: Extent, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        Leaf(self).query_within(plan, extent, context)
    }

    fn export(&self, extent: Extent, part: PullPart) -> Exports {
        match part {
            PullPart::All => Leaf(self).export_of(extent, None),
            PullPart::Day(day) => Leaf(self).export_of(extent, Some(day)),
            PullPart::CameWithin(time) => Leaf(self).export_since(extent, UnixNanos::now().saturating_sub(time)),
        }
    }

    async fn digest(&self, extent: Extent) -> Result<BTreeMap<Slot, SlotDigest>, StorageError> {
        Leaf(self).digest(extent).await
    }

    async fn discard(&self, extent: Extent) -> Result<u64, StorageError> {
        Self::discard(self, extent).await
    }

    async fn sync(&self) -> Result<(), StorageError> {
        Self::sync(self).await
    }

    fn epochs(&self) -> BTreeSet<Epoch> {
        let view = self.stored_view();
        let in_heads = view.batches().map(|head| head.batch.epoch);
        let all = in_heads.chain(view.blocks().map(|block| block.epoch()));
        all.map(Epoch::placed).collect()
    }
}
