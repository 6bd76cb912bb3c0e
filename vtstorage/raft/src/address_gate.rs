//! Holds back a restarted node's requests until its advertised address is known to reach this process.
//!
//! A clone with a copied `--cluster.advertiseAddr` looks like a restart of the original, but receives none of its
//! traffic. It could otherwise start elections, and report its own rollback or settings in the original's name.

use crate::peer::{
    ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseReply, LeaseRequest, NodeIntroduction, Peer, PeerError,
};
use common_cluster::{ClusterCommand, NewMember, NodeId};
use common_macros::boxed_async;
use std::sync::Arc;
use tokio::sync::watch;

/// Starts closed, and opens once. Clones share the gate.
#[derive(Clone, Default)]
pub(crate) struct AddressGate(watch::Sender<bool>);

impl AddressGate {
    pub(crate) fn open(&self) {
        if !self.is_open() {
            self.0.send_replace(true);
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) async fn wait_until_open(&self) {
        // This cannot fail, because `self` has the sender.
        let _ = self.0.subscribe().wait_for(|is_open| *is_open).await;
    }

    /// Makes all requests to `peer` except probes wait for this gate.
    pub(crate) fn guard(&self, peer: Arc<dyn Peer>) -> Arc<dyn Peer> {
        if self.is_open() {
            return peer;
        }
        let gate = self.clone();
        Arc::new(GatedPeer { gate, peer })
    }
}

struct GatedPeer {
    gate: AddressGate,
    peer: Arc<dyn Peer>,
}

macro_rules! gated_calls {
    ($($name:ident($($arg:ident: $type:ty),*) -> $response:ty;)*) => {
        #[boxed_async]
        impl Peer for GatedPeer {
            async fn introduce(&self) -> Result<NodeIntroduction, PeerError> {
                self.peer.introduce().await
            }

            $(async fn $name(&self $(, $arg: $type)*) -> Result<$response, PeerError> {
                self.gate.wait_until_open().await;
                self.peer.$name($($arg),*).await
            })*
        }
    };
}
gated_calls! {
    consensus(message: ConsensusMessage) -> Vec<u8>;
    lease(request: LeaseRequest) -> LeaseReply;
    forward(command: ClusterCommand) -> ForwardOutcome;
    join(member: NewMember) -> JoinAccepted;
    hints_for(target: NodeId) -> u64;
    confirm_no_hints(target: NodeId, generation: u64, version: u64) -> bool;
}
