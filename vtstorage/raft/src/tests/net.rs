//! An in-process network between nodes that can be partitioned.

use crate::{
    ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseReply, LeaseRequest, NodeIntroduction, Peer, PeerConnector,
    PeerError,
};
use common_cluster::{ClusterCommand, NewMember, NodeId};
use common_macros::boxed_async;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Delay of each request. Without it, a node that retries a call immediately would keep the paused clock from
/// advancing, and followers would never lag behind the leader.
const LATENCY: Duration = Duration::from_millis(1);

#[derive(Default)]
struct MemoryNetworkState {
    nodes: BTreeMap<String, Arc<dyn Peer>>,
    blocked_links: BTreeSet<(String, String)>,
    /// All attempted calls, as pairs of source and destination.
    called: BTreeSet<(String, String)>,
    response_delay: Duration,
}

/// The in-memory network.
#[derive(Clone, Default)]
pub(super) struct MemoryPeerNetwork(Arc<Mutex<MemoryNetworkState>>);

impl MemoryPeerNetwork {
    pub(super) fn register(&self, addr: &str, peer: Arc<dyn Peer>) {
        self.0.lock().nodes.insert(addr.to_owned(), peer);
    }

    pub(super) fn unregister(&self, addr: &str) {
        self.0.lock().nodes.remove(addr);
    }

    /// Blocks or restores all links between a node and the other nodes.
    pub(super) fn isolate(&self, addr: &str, is_isolated: bool) {
        let mut state = self.0.lock();
        let others: Vec<String> = state.nodes.keys().filter(|other| *other != addr).cloned().collect();
        for other in others {
            for link in [(addr.to_owned(), other.clone()), (other, addr.to_owned())] {
                if is_isolated {
                    state.blocked_links.insert(link)
                } else {
                    state.blocked_links.remove(&link)
                };
            }
        }
    }

    /// Delays all responses, as if the nodes were short of CPU.
    pub(super) fn set_response_delay(&self, delay: Duration) {
        self.0.lock().response_delay = delay;
    }

    async fn delay_response(&self) {
        let delay = self.0.lock().response_delay;
        if !delay.is_zero() {
            sleep(delay).await;
        }
    }

    /// True if `from` has ever tried to call `to`.
    pub(super) fn has_called(&self, from: &str, to: &str) -> bool {
        self.0.lock().called.contains(&(from.to_owned(), to.to_owned()))
    }

    async fn reach(&self, from: &str, to: &str) -> Result<Arc<dyn Peer>, PeerError> {
        self.0.lock().called.insert((from.to_owned(), to.to_owned()));
        sleep(LATENCY).await;
        self.pass(from, to)?;
        let node = self.0.lock().nodes.get(to).cloned();
        node.ok_or_else(|| PeerError::Unreachable(to.to_owned()))
    }

    /// Fails if the link is blocked. It is checked for requests and for responses, and does not require a registered
    /// node, because the caller may not be serving yet.
    fn pass(&self, from: &str, to: &str) -> Result<(), PeerError> {
        let is_cut = self.0.lock().blocked_links.contains(&(from.to_owned(), to.to_owned()));
        if is_cut {
            Err(PeerError::Unreachable(to.to_owned()))
        } else {
            Ok(())
        }
    }
}

/// The network as seen from one node.
pub(super) struct MemoryPeerConnector {
    pub(super) net: MemoryPeerNetwork,
    pub(super) from: String,
}

struct MemoryPeerLink {
    net: MemoryPeerNetwork,
    from: String,
    to: String,
}

impl PeerConnector for MemoryPeerConnector {
    fn peer_at(&self, addr: &str) -> Arc<dyn Peer> {
        Arc::new(MemoryPeerLink {
            net: self.net.clone(),
            from: self.from.clone(),
            to: addr.to_owned(),
        })
    }
}

macro_rules! forward_calls {
    ($($name:ident($($arg:ident: $type:ty),*) -> $response:ty;)*) => {
        #[boxed_async]
        impl Peer for MemoryPeerLink {
            $(async fn $name(&self $(, $arg: $type)*) -> Result<$response, PeerError> {
                let response = self.net.reach(&self.from, &self.to).await?.$name($($arg),*).await;
                self.net.delay_response().await;
                self.net.pass(&self.to, &self.from)?;
                response
            })*
        }
    };
}
forward_calls! {
    introduce() -> NodeIntroduction;
    consensus(message: ConsensusMessage) -> Vec<u8>;
    lease(request: LeaseRequest) -> LeaseReply;
    forward(command: ClusterCommand) -> ForwardOutcome;
    join(member: NewMember) -> JoinAccepted;
    hints_for(target: NodeId) -> u64;
    confirm_no_hints(target: NodeId, generation: u64, version: u64) -> bool;
}
