//! Reads and commits erasure requests: through Raft in a cluster, or locally in a standalone store.

use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::transfer::PeerLookup;
use async_trait::async_trait;
use common::cluster::{ClusterCommand, ErasureAdmin, ErasureChange, ErasureRegistry, NodeId};
use common::contract::WriteError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// Maximum time to wait until a proposal is applied on this node.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// A consistent view of the erasure requests.
pub(super) struct ErasureSnapshot {
    pub(super) version: u64,
    pub(super) erasures: Arc<ErasureRegistry>,
    /// The first day that is still stored.
    pub(super) first_day: u32,
}

/// Access to the erasure requests and to the nodes that apply them.
#[async_trait]
pub(super) trait ErasureMetadataStore: Send + Sync + 'static {
    /// Returns the id of this node.
    fn node_id(&self) -> NodeId;

    /// Returns `None` before the node has joined a cluster.
    fn try_snapshot(&self) -> Option<ErasureSnapshot>;

    /// Returns the live nodes, or an empty list if they are unknown.
    fn live_nodes(&self) -> Vec<NodeId>;

    /// Returns the nodes that may have an erasure list that this node lacks.
    fn peers(&self) -> Vec<Arc<dyn ErasureAdmin>>;

    /// Commits a change, and returns once it is committed.
    async fn commit(&self, change: ErasureChange) -> Result<(), WriteError>;
}

pub(super) struct RaftErasureStore {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) route: PeerLookup,
}

#[async_trait]
impl ErasureMetadataStore for RaftErasureStore {
    fn node_id(&self) -> NodeId {
        self.cluster.id()
    }

    fn try_snapshot(&self) -> Option<ErasureSnapshot> {
        self.cluster.state().map(|state| ErasureSnapshot {
            version: state.version,
            erasures: state.erasures.clone(),
            first_day: state.first_stored_day(),
        })
    }

    fn live_nodes(&self) -> Vec<NodeId> {
        self.cluster.live_nodes()
    }

    fn peers(&self) -> Vec<Arc<dyn ErasureAdmin>> {
        let peers = self.live_nodes().into_iter().filter(|id| *id != self.node_id());
        peers.filter_map(|id| (self.route)(id)?.erasure_admin()).collect()
    }

    async fn commit(&self, change: ErasureChange) -> Result<(), WriteError> {
        let committed = self.cluster.propose(ClusterCommand::Erase(change)).await;
        let committed = committed.map_err(|error| match error {
            ProposeError::Rejected(rejection) => WriteError::Invalid(rejection.to_string()),
            error => WriteError::Unavailable(error.to_string()),
        })?;
        // The change is committed, whether this node catches up or not.
        self.cluster
            .wait_for_version(committed.applied.version, CATCH_UP_TIMEOUT)
            .await;
        Ok(())
    }
}

pub(super) struct StandaloneErasureStore {
    engine: Arc<Engine>,
    erasures: Arc<Mutex<Arc<ErasureRegistry>>>,
    /// Held until the disk and `erasures` are consistent again.
    change_lock: Arc<tokio::sync::Mutex<()>>,
}

impl StandaloneErasureStore {
    pub(super) async fn open(engine: Arc<Engine>) -> Result<Self, StorageError> {
        Ok(Self {
            erasures: Arc::new(Mutex::new(Arc::new(engine.standalone_erasures().await?))),
            change_lock: Arc::default(),
            engine,
        })
    }
}

#[async_trait]
impl ErasureMetadataStore for StandaloneErasureStore {
    fn node_id(&self) -> NodeId {
        NodeId(0)
    }

    fn try_snapshot(&self) -> Option<ErasureSnapshot> {
        Some(ErasureSnapshot {
            version: 0,
            erasures: self.erasures.lock().clone(),
            first_day: self.engine.first_day_stored(),
        })
    }

    fn live_nodes(&self) -> Vec<NodeId> {
        vec![self.node_id()]
    }

    fn peers(&self) -> Vec<Arc<dyn ErasureAdmin>> {
        Vec::new()
    }

    async fn commit(&self, change: ErasureChange) -> Result<(), WriteError> {
        let guard = self.change_lock.clone().lock_owned().await;
        let mut changed = ErasureRegistry::clone(&self.erasures.lock());
        let applied = changed.apply(&change, &[self.node_id()].into(), self.engine.first_day_stored());
        if !applied.map_err(|rejection| WriteError::Invalid(rejection.to_string()))? {
            return Ok(());
        }
        let engine = self.engine.clone();
        let erasures = self.erasures.clone();
        // Runs as a separate task: a canceled caller must not leave a request on disk that is noticed only after a
        // restart.
        let stored = tokio::spawn(async move {
            engine.set_standalone_erasures(&changed).await?;
            *erasures.lock() = Arc::new(changed);
            drop(guard);
            Ok(())
        });
        stored.await.map_err(|error| WriteError::Storage(error.to_string()))?
    }
}
