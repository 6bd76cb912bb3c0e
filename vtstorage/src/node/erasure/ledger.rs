//! Where orders to erase are agreed on: in the consensus of a cluster, or in a store that is alone.

use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::transfer::Route;
use async_trait::async_trait;
use common::cluster::{Command, Eraser, ErasureChange, Erasures, NodeId};
use common::contract::WriteError;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// How long a node waits until what it has proposed is applied here.
const CATCH_UP: Duration = Duration::from_secs(5);

/// The orders at a moment.
pub(super) struct Agreed {
    pub(super) version: u64,
    pub(super) erasures: Arc<Erasures>,
    /// The first day that is on the disks
    pub(super) first_day: u32,
}

#[async_trait]
pub(super) trait Ledger: Send + Sync + 'static {
    /// This node.
    fn id(&self) -> NodeId;

    /// `None` while there is no cluster.
    fn agreed(&self) -> Option<Agreed>;

    /// The nodes that are there now; none where that is not known.
    fn live(&self) -> Vec<NodeId>;

    /// Those who may have a list that this node lacks.
    fn others(&self) -> Vec<Arc<dyn Eraser>>;

    /// Returns when it is agreed on.
    async fn change(&self, change: ErasureChange) -> Result<(), WriteError>;
}

pub(super) struct InCluster {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) route: Route,
}

#[async_trait]
impl Ledger for InCluster {
    fn id(&self) -> NodeId {
        self.cluster.id()
    }

    fn agreed(&self) -> Option<Agreed> {
        self.cluster.state().map(|state| Agreed {
            version: state.version,
            erasures: state.erasures.clone(),
            first_day: state.gone_before(),
        })
    }

    fn live(&self) -> Vec<NodeId> {
        self.cluster.live()
    }

    fn others(&self) -> Vec<Arc<dyn Eraser>> {
        let others = self.live().into_iter().filter(|id| *id != self.id());
        others.filter_map(|id| (self.route)(id)?.eraser()).collect()
    }

    async fn change(&self, change: ErasureChange) -> Result<(), WriteError> {
        let done = self.cluster.propose(Command::Erase(change)).await;
        let done = done.map_err(|error| match error {
            ProposeError::Refused(why) => WriteError::Invalid(why.to_string()),
            error => WriteError::Unavailable(error.to_string()),
        })?;
        // It is agreed on, whether this node catches up or not.
        self.cluster.wait_version(done.applied.version, CATCH_UP).await;
        Ok(())
    }
}

pub(super) struct Alone {
    engine: Arc<Engine>,
    erasures: Arc<Mutex<Arc<Erasures>>>,
    /// Held until the disk and `erasures` say the same again
    changing: Arc<tokio::sync::Mutex<()>>,
}

impl Alone {
    pub(super) async fn open(engine: Arc<Engine>) -> Result<Self, StorageError> {
        Ok(Self {
            erasures: Arc::new(Mutex::new(Arc::new(engine.own_erasures().await?))),
            changing: Arc::default(),
            engine,
        })
    }
}

#[async_trait]
impl Ledger for Alone {
    fn id(&self) -> NodeId {
        NodeId(0)
    }

    fn agreed(&self) -> Option<Agreed> {
        Some(Agreed {
            version: 0,
            erasures: self.erasures.lock().clone(),
            first_day: self.engine.first_day_stored(),
        })
    }

    fn live(&self) -> Vec<NodeId> {
        vec![self.id()]
    }

    fn others(&self) -> Vec<Arc<dyn Eraser>> {
        Vec::new()
    }

    async fn change(&self, change: ErasureChange) -> Result<(), WriteError> {
        let changing = self.changing.clone().lock_owned().await;
        let mut changed = Erasures::clone(&self.erasures.lock());
        let applied = changed.apply(&change, &[self.id()].into(), self.engine.first_day_stored());
        if !applied.map_err(|why| WriteError::Invalid(why.to_string()))? {
            return Ok(());
        }
        let (engine, erasures) = (self.engine.clone(), self.erasures.clone());
        // A task of its own: a caller that goes away must not leave an order on the disk that only the next start knows of.
        let stored = tokio::spawn(async move {
            engine.set_own_erasures(&changed).await?;
            *erasures.lock() = Arc::new(changed);
            drop(changing);
            Ok(())
        });
        stored.await.map_err(|error| WriteError::Storage(error.to_string()))?
    }
}
