//! The tasks: one for each transfer to this node, for as long as the state has it, and one that drops what is left over.

use super::attempt::Failed;
use super::balance::{Balance, Written};
use super::config::TransferConfig;
use super::garbage::{Collected, is_busy};
use super::metrics::TransferMetrics;
use super::node::{LOOK, Node, Route};
use super::refetch::Refetch;
use super::refill::Refill;
use super::repair::{Repair, Unmendable};
use crate::cluster::{ClusterNode, ProposeError};
use crate::engine::store::Engine;
use crate::hints::Pace;
use crate::replicas::ReplicaStore;
use common::cluster::{ClusterState, Refused, Transfer};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::RwLock;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

/// Between attempts; each pause is twice as long as the one before.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// Blocks are rewritten once, when all is moved that this node has a part in, or at the latest after so long.
const AT_LATEST: Duration = Duration::from_secs(300);

/// Carries out what the cluster's state asks of this node, for as long as it is held.
pub struct Transfers {
    node: Arc<Node>,
    unmendable: Unmendable,
    collected: Collected,
    tasks: Vec<JoinHandle<()>>,
}

impl Transfers {
    /// Begins; `written` is what clients write to this node. To be called on the async runtime.
    pub fn start(
        cluster: Arc<ClusterNode>,
        replicas: Arc<dyn ReplicaStore>,
        route: Route,
        written: Arc<Written>,
        config: &TransferConfig,
    ) -> Self {
        let node = Arc::new(Node {
            cluster,
            replicas,
            route,
            pace: Pace::new(config.cluster_transfer_bytes_per_second.bytes()),
            balance: Balance::new(config.cluster_balance_share, written.clone()),
            restore: Balance::new(config.cluster_restore_share, written),
            metrics: TransferMetrics::new(),
            extents: RwLock::default(),
        });
        let collected = Collected::default();
        let tasks = vec![
            tokio::spawn(node.clone().fetch_always()),
            tokio::spawn(node.clone().collect_always(collected.clone())),
        ];
        Self {
            node,
            unmendable: Unmendable::default(),
            collected,
            tasks,
        }
    }

    /// Also fetches anew what is damaged in this node's store, or lost, from other replicas.
    pub fn repairing(mut self, engine: Arc<Engine>) -> Self {
        let repair = Repair::new(self.node.clone(), engine.clone(), self.unmendable.clone());
        let refetch = Refetch::new(self.node.clone(), engine);
        self.tasks
            .extend([tokio::spawn(repair.run()), tokio::spawn(refetch.run())]);
        self
    }

    /// For who needs this node's store to have all that other replicas have of a day.
    pub fn refill(&self, engine: Arc<Engine>) -> Refill {
        Refill::new(self.node.clone(), engine)
    }

    /// Whether this node has dropped what others are replicas of.
    pub fn collected(&self) -> Collected {
        self.collected.clone()
    }

    /// What no other node can give of what is damaged here.
    pub fn unmendable(&self) -> Unmendable {
        self.unmendable.clone()
    }
}

impl Drop for Transfers {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Node {
    /// A task for each transfer to this node.
    async fn fetch_always(self: Arc<Self>) {
        let mut states = self.cluster.states();
        let mut tasks = JoinSet::new();
        let mut running: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        loop {
            let state = states.borrow_and_update().clone();
            let wanted: BTreeMap<u64, Transfer> = state.as_deref().map(|state| self.wanted(state)).unwrap_or_default();
            // A task ends by itself: what it is storing when its transfer is given up must not be stored later.
            running.retain(|_, task| !task.is_finished());
            for (id, transfer) in wanted {
                let node = self.clone();
                running
                    .entry(id)
                    .or_insert_with(|| tasks.spawn(node.carry_out(transfer)));
            }
            self.metrics.running.set(running.len() as f64);
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                Some(_) = tasks.join_next(), if !tasks.is_empty() => {}
            }
        }
    }

    fn wanted(&self, state: &ClusterState) -> BTreeMap<u64, Transfer> {
        let to_this = state.transfers.to(self.cluster.id());
        to_this.map(|transfer| (transfer.id, transfer.clone())).collect()
    }

    /// Tries until the transfer is completed or given up.
    async fn carry_out(self: Arc<Self>, transfer: Transfer) {
        let mut pause = PAUSES.0;
        loop {
            match self.attempt(&transfer).await {
                Ok(()) | Err(Failed::GivenUp | Failed::Propose(ProposeError::Refused(Refused::NoTransfer(_)))) => {
                    return;
                }
                Err(_) if !self.is_running(transfer.id) => return,
                Err(why) => {
                    self.metrics.failures.increment(1);
                    tracing::info!(id = transfer.id, from = %transfer.of.from, %why, "could not fetch the spans of a transfer; trying again");
                }
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSES.1);
        }
    }

    /// Drops what is left over, whenever the placement has changed and things have become quiet.
    async fn collect_always(self: Arc<Self>, collected: Collected) {
        let mut states = self.cluster.states();
        let mut last = Instant::now();
        loop {
            // Whether it changes or not, it is looked at again; when the consensus has ended, it never does.
            if let Ok(Err(_)) = timeout(LOOK, states.changed()).await {
                return;
            }
            let Some(state) = states.borrow_and_update().clone() else {
                continue;
            };
            // Each drop rewrites all blocks that hold some of it: one after all moves costs less than one after each.
            let waits = is_busy(&state, self.cluster.id()) && last.elapsed() < AT_LATEST;
            if collected.is_by(&state) || waits {
                continue;
            }
            match self.collect().await {
                Ok(()) => {
                    collected.note(&state);
                    last = Instant::now();
                }
                Err(why) => {
                    tracing::debug!(%why, "postponed dropping the spans that have moved to other nodes");
                    sleep(LOOK).await;
                }
            }
        }
    }
}
