//! The cluster view of insert and select hosts: the newest state received from any storage node.

use super::rpc::{RpcHandler, SimNetwork};
use common_cluster::{ClusterState, ClusterView, NodeId, StorageNode};
use futures::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

/// How long one node is watched before moving on to the next.
const WATCH_DURATION: Duration = Duration::from_secs(2);
const WATCH_DELAY: Duration = Duration::from_millis(100);

pub struct SimClusterView {
    network: SimNetwork,
    addrs: Vec<String>,
    state: watch::Sender<Option<Arc<ClusterState>>>,
    wake: Notify,
}

impl SimClusterView {
    /// Starts watching the storage nodes. Must be called on the host that uses the view.
    pub fn start(network: SimNetwork, addrs: Vec<String>) -> Arc<Self> {
        let view = Arc::new(Self {
            network,
            addrs,
            state: watch::Sender::new(None),
            wake: Notify::new(),
        });
        tokio::spawn(view.clone().watch());
        view
    }

    /// Waits until the first state has arrived.
    pub async fn wait_for_state(&self) {
        let known = self.state.subscribe().wait_for(Option::is_some).await.map(drop);
        known.expect("the view is still there");
    }

    async fn watch(self: Arc<Self>) {
        for addr in self.addrs.iter().cycle() {
            tokio::select! {
                () = self.poll_node(addr, WATCH_DURATION) => {}
                () = self.wake.notified() => {
                    join_all(self.addrs.iter().map(|addr| self.poll_node(addr, Duration::ZERO))).await;
                }
            }
            sleep(WATCH_DELAY).await;
        }
    }

    /// Adopts a node's state if it is newer than the known one, or becomes newer within `max_wait`.
    async fn poll_node(&self, addr: &str, max_wait: Duration) {
        let known = self.version();
        if let Ok(Some(state)) = self
            .network
            .call(addr, move |handler| wait_for_newer_state(handler, known, max_wait))
            .await
        {
            self.state.send_if_modified(|current| {
                let is_newer = current.as_ref().is_none_or(|current| current.version < state.version);
                if is_newer {
                    *current = Some(state);
                }
                is_newer
            });
        }
    }

    fn version(&self) -> u64 {
        self.state.borrow().as_ref().map_or(0, |state| state.version)
    }
}

async fn wait_for_newer_state(handler: Arc<RpcHandler>, known: u64, max_wait: Duration) -> Option<Arc<ClusterState>> {
    handler.cluster.wait_for_version(known + 1, max_wait).await;
    handler.cluster.state().filter(|state| state.version > known)
}

impl ClusterView for SimClusterView {
    fn state(&self) -> Option<Arc<ClusterState>> {
        self.state.borrow().clone()
    }

    fn node(&self, id: NodeId) -> Option<Arc<dyn StorageNode>> {
        let state = self.state()?;
        Some(self.network.client(&state.member(id)?.addr))
    }

    fn refresh(&self, version: u64) {
        if self.version() <= version {
            self.wake.notify_one();
        }
    }
}
