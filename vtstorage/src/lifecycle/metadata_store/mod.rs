//! The metadata store holds all lifecycle state: the reference date, retention, the trash, tenants, erasures,
//! downsampling and tiering. It is a [`ClusterState`] that only commands change, replicated by Raft in a cluster
//! (`raft`) and kept in one local record by a standalone store (`local`). Jobs and handlers work with either.

mod local;
mod raft;

pub use local::LocalMetadataStore;
pub(crate) use raft::RaftMetadataStore;

use crate::admin_response::AdminError;
use common_cluster::{ClusterCommand, ClusterState, ErasureAdmin, Extent, NodeId, NodeTenantUsage, Slot, SlotSet};
use common_macros::boxed_async;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use vtstorage_disk::error::StorageError;
use vtstorage_raft::ProposeError;

/// Maximum time to wait until a committed command is applied on this node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for an admin request, which `vtctl` waits ten seconds for.
const ADMIN_CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why the metadata could not be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("this node has not joined a cluster yet")]
    NoCluster,
    #[error("spans are still being written to the partition")]
    WritesInFlight,
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl From<MetadataError> for WriteError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Propose(ProposeError::Rejected(rejection)) => Self::Invalid(rejection.to_string()),
            MetadataError::Storage(error) => error.into(),
            error => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<MetadataError> for AdminError {
    fn from(error: MetadataError) -> Self {
        Self::unavailable(error)
    }
}

/// The condition of the replicas of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplicaHealth {
    /// All replicas are complete and readable.
    Healthy,
    /// Some are stale or being repaired, but none is unreachable, lost or corrupt.
    CatchingUp,
    Damaged,
}

/// Access to the lifecycle state, and to the nodes that follow it.
#[boxed_async]
pub trait MetadataStore: Send + Sync + 'static {
    /// Returns the id of this node.
    fn node_id(&self) -> NodeId;

    /// True if this node coordinates the lifecycle of partitions.
    fn is_leader(&self) -> bool;

    /// Returns a number that increases with every change of the leader.
    fn term(&self) -> u64;

    /// Returns the state as this node knows it, or `None` before the node has joined a cluster. The engine already
    /// shows the partition variants of this state.
    fn state(&self) -> Option<Arc<ClusterState>>;

    /// Subscribes to changes of the state.
    fn states(&self) -> watch::Receiver<Option<Arc<ClusterState>>>;

    /// Like [`Self::state`], but includes all commands that were committed before the call.
    async fn newest_state(&self) -> Result<Arc<ClusterState>, MetadataError>;

    /// Commits a command, and returns the version that includes it. This node may not have that version yet.
    async fn propose(&self, command: ClusterCommand) -> Result<u64, MetadataError>;

    /// Returns what remains to be imported from this node's time as a standalone store; `None` if it still is one.
    fn pending_import(&self) -> Option<Arc<ClusterState>>;

    /// Returns the live nodes, or an empty list if they are unknown.
    fn live_nodes(&self) -> Vec<NodeId>;

    /// Returns the other live nodes, which may have an erasure list that this node lacks.
    fn erasure_peers(&self) -> Vec<Arc<dyn ErasureAdmin>>;

    /// Returns the usage of these tenants on a node, or of all if the list is empty. `None` if it does not respond.
    async fn tenant_usage(&self, node: NodeId, tenants: Vec<TenantId>)
    -> Result<Option<NodeTenantUsage>, StorageError>;

    /// Returns the number of days that a placement change allows for spans with future timestamps. A standalone store
    /// has no placement changes.
    fn future_days(&self) -> u32 {
        0
    }

    fn replica_health(&self, day: Date) -> ReplicaHealth;

    /// Waits until this node has no in-flight writes to the partitions that are complete in `state`.
    async fn wait_for_in_flight_writes(&self, state: &ClusterState) -> Result<(), MetadataError>;

    /// Fetches the spans in `slots` that only other replicas have. They come from writes that were never acknowledged,
    /// and are stored in heads.
    async fn sync_from_replicas(&self, days: RangeInclusive<Date>, slots: &SlotSet) -> Result<(), WriteError>;
}

impl dyn MetadataStore {
    /// Like [`MetadataStore::state`], for callers that cannot work without it.
    pub(crate) fn require_state(&self) -> Result<Arc<ClusterState>, MetadataError> {
        self.state().ok_or(MetadataError::NoCluster)
    }

    /// Commits a command, and gives this node time to apply it.
    pub(crate) async fn commit(&self, command: ClusterCommand) -> Result<(), MetadataError> {
        let version = self.propose(command).await?;
        self.wait_for_version(version, CATCH_UP_TIMEOUT).await;
        Ok(())
    }

    /// Like `commit`, with the shorter wait of an admin request.
    pub(crate) async fn commit_for_admin(&self, command: ClusterCommand) -> Result<(), MetadataError> {
        let version = self.propose(command).await?;
        self.wait_for_version(version, ADMIN_CATCH_UP_TIMEOUT).await;
        Ok(())
    }

    async fn wait_for_version(&self, version: u64, max_wait: Duration) {
        let mut states = self.states();
        let applied = states.wait_for(|state| state.as_ref().is_some_and(|state| state.version >= version));
        // The command is committed, whether this node catches up or not.
        let _ = timeout(max_wait, applied).await;
    }
}

/// Returns the slots that `node` owns.
pub(crate) fn owned_extent(state: &ClusterState, node: NodeId) -> Extent {
    let slots = (0..state.settings.slots).map(Slot);
    let owned = slots.filter(|slot| state.placement.owners(*slot).contains(&node));
    Extent::for_slots(state.settings.slots, owned.collect())
}
