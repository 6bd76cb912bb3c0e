//! A node's part in erasures: it answers what is asked about them, and carries out the orders that all agree on (`follow`). A store
//! that is alone does the same, and agrees with itself (`ledger`).

mod follow;
mod ledger;

use super::snapshots::Snapshots;
use crate::cluster::ClusterNode;
use crate::engine::error::StorageError;
use crate::engine::store::Engine;
use crate::transfer::Route;
use async_trait::async_trait;
use bytes::Bytes;
use common::cluster::{
    ClusterState, Eraser, Erasure, ErasureChange, ErasureId, ErasureOrder, ErasureProgress, ErasureReport, ErasureStep,
    Ownership,
};
use common::contract::{QueryError, WriteError};
use common::erasure::{ErasureList, sha256};
use ledger::{Alone, InCluster, Ledger};
use parking_lot::Mutex;
use std::sync::Arc;

/// Lists that no order names are kept up to this number: whoever gave them has failed, or is about to give the order.
const MOST_UNORDERED: usize = 64;

/// See the module.
pub struct NodeEraser {
    engine: Arc<Engine>,
    snapshots: Arc<Snapshots>,
    ledger: Box<dyn Ledger>,
    /// Why the last pass failed
    trouble: Mutex<Option<String>>,
}

impl NodeEraser {
    /// Of a store that is alone. Somebody has to run [`Self::follow`].
    ///
    /// # Errors
    /// When its orders cannot be read.
    pub async fn alone(engine: Arc<Engine>, snapshots: Arc<Snapshots>) -> Result<Arc<Self>, StorageError> {
        let ledger = Alone::open(engine.clone()).await?;
        Ok(Self::new(engine, snapshots, Box::new(ledger)))
    }

    pub(super) fn in_cluster(
        engine: Arc<Engine>,
        snapshots: Arc<Snapshots>,
        cluster: Arc<ClusterNode>,
        route: Route,
    ) -> Arc<Self> {
        Self::new(engine, snapshots, Box::new(InCluster { cluster, route }))
    }

    fn new(engine: Arc<Engine>, snapshots: Arc<Snapshots>, ledger: Box<dyn Ledger>) -> Arc<Self> {
        Arc::new(Self {
            engine,
            snapshots,
            ledger,
            trouble: Mutex::default(),
        })
    }

    /// Whether this node has yet to make sure that the bucket has nothing of an order. It is not done before that.
    fn awaits_bucket(&self, erasure: &Erasure) -> bool {
        !erasure.done_by.contains(&self.ledger.id()) && !self.engine.is_bucket_free_of(erasure.number)
    }

    /// What there is to say of the bucket, once the disk is clean.
    fn add_bucket(&self, erasure: &Erasure, progress: &mut ErasureProgress) {
        if self.awaits_bucket(erasure) {
            progress.step = ErasureStep::Closed;
            progress.trouble = self.engine.bucket_report().and_then(|report| report.trouble);
            return;
        }
        let days = self.engine.bucket_days();
        let folders: Vec<&str> = days.folders_out_of_reach(erasure).into_iter().collect();
        if folders.is_empty() {
            return;
        }
        // The state counts it as done, so that days go on moving. Operators are told the truth.
        progress.step = ErasureStep::Hidden;
        let is_claimed = |folder: &&str| {
            let predecessor = days.predecessors.get(*folder);
            predecessor.is_some_and(|predecessor| predecessor.ownership > Ownership::Foreign)
        };
        progress.needs_takeover = !folders.iter().all(is_claimed);
        let left = if progress.needs_takeover {
            Some(format!(
                "the data is hidden from queries, but still exists in another deployment's folder in the bucket: {}. \
                 If that deployment is permanently gone, run `vtctl bucket take-over`. If it is running, erase the \
                 data there too",
                folders.join(", ")
            ))
        } else {
            self.engine.bucket_report().and_then(|report| report.trouble)
        };
        let said: Vec<String> = progress.trouble.take().into_iter().chain(left).collect();
        progress.trouble = (!said.is_empty()).then(|| said.join("; "));
    }

    /// True if objects that this store cannot delete may still have the erased spans.
    fn is_out_of_reach(&self, erasure: &Erasure) -> bool {
        let days = self.engine.bucket_days();
        !days.folders_out_of_reach(erasure).is_empty()
    }

    /// Refuses reads while an order counts as done and this node has not done it.
    pub(super) fn allow_reads(&self, state: &ClusterState) -> Result<(), QueryError> {
        match self.engine.overdue_erasure(&state.erasures) {
            None => Ok(()),
            Some(number) => Err(QueryError::Unavailable(format!(
                "this node has not applied erasure {number} yet"
            ))),
        }
    }
}

#[async_trait]
impl Eraser for NodeEraser {
    async fn report(&self) -> Result<ErasureReport, WriteError> {
        let agreed = self.ledger.agreed();
        let agreed = agreed.ok_or_else(|| WriteError::Unavailable("this node has not joined a cluster yet".into()))?;
        let snapshots = self.snapshots.list().await;
        let snapshots = snapshots.map_err(|error| WriteError::Storage(format!("cannot list snapshots: {error}")))?;
        let (mut progress, trouble) = (self.engine.erasure_progress(), self.trouble.lock().clone());
        for erasure in agreed.erasures.in_force() {
            let progress = progress.entry(erasure.order.id).or_default();
            if progress.step < ErasureStep::Clean {
                progress.trouble.clone_from(&trouble);
            } else {
                self.add_bucket(erasure, progress);
            }
        }
        let days = self.engine.bucket_days();
        let first_unmoved = days.moving().map_or(days.moved_before, |moving| moving.day + 1);
        Ok(ErasureReport {
            bucket: days.home.as_ref().map(|home| (home.url.clone(), first_unmoved)),
            version: agreed.version,
            erasures: agreed.erasures,
            progress,
            snapshots: snapshots.into_iter().map(|of| (of.name, of.made_unix_ms)).collect(),
        })
    }

    async fn keep_list(&self, id: ErasureId, list: Bytes) -> Result<(), WriteError> {
        let ordered = self
            .ledger
            .agreed()
            .map_or(0, |agreed| agreed.erasures.in_force().count());
        if self.engine.erasure_progress().len() >= ordered + MOST_UNORDERED {
            let why = "too many erasure lists have no erasure request yet: they are deleted after an hour";
            return Err(WriteError::Unavailable(why.to_owned()));
        }
        Ok(self.engine.keep_erasure_list(id, list).await?)
    }

    async fn list(&self, id: ErasureId) -> Result<Bytes, WriteError> {
        let list = self.engine.erasure_list(id).await?;
        list.ok_or_else(|| WriteError::Unavailable("this node does not have the erasure list".to_owned()))
    }

    async fn order(&self, order: ErasureOrder) -> Result<(), WriteError> {
        // An order that no node could carry out would stay for as long as its days do.
        let (text, hash) = (self.list(order.id).await?, order.list_sha256.clone());
        let read = move || ErasureList::parse(&text).ok().filter(|_| sha256(&text) == hash);
        let list = tokio::task::spawn_blocking(read).await.ok().flatten();
        if !list.is_some_and(|list| list.tenant() == order.tenant && *list.target() == order.target) {
            return Err(WriteError::Invalid(
                "the erasure request does not match its list".to_owned(),
            ));
        }
        self.ledger.change(ErasureChange::Order(order.into())).await
    }

    async fn withdraw(&self, id: ErasureId) -> Result<(), WriteError> {
        self.ledger.change(ErasureChange::Withdraw(id)).await
    }
}
