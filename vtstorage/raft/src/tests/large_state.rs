//! With years of cold partitions, the cluster state exceeds the size limit of other messages.

use super::harness::serve_on;
use crate::grpc::RemotePeers;
use crate::{
    ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseReply, LeaseRequest, NodeIntroduction, Peer,
    PeerConnector as _, PeerError, RaftMessageKind,
};
use common_cluster::{ClusterCommand, ClusterId, NewMember, NodeId};
use common_macros::boxed_async;
use common_server::rpc::{MAX_MESSAGE_BYTES, NodeCredentials};
use std::net::TcpListener;
use std::sync::Arc;

const OVERSIZED_BYTES: usize = MAX_MESSAGE_BYTES + 1;

/// Returns a large response to each Raft message, and rejects all other calls.
struct LargeResponsePeer;

macro_rules! reject_calls {
    ($($name:ident($($type:ty),*) -> $response:ty;)*) => {
        #[boxed_async]
        impl Peer for LargeResponsePeer {
            async fn consensus(&self, _: ConsensusMessage) -> Result<Vec<u8>, PeerError> {
                Ok(vec![0; OVERSIZED_BYTES])
            }

            $(async fn $name(&self $(, _: $type)*) -> Result<$response, PeerError> {
                Err(PeerError::Rejected(stringify!($name).into()))
            })*
        }
    };
}
reject_calls! {
    introduce() -> NodeIntroduction;
    lease(LeaseRequest) -> LeaseReply;
    forward(ClusterCommand) -> ForwardOutcome;
    join(NewMember) -> JoinAccepted;
    hints_for(NodeId) -> u64;
    confirm_no_hints(NodeId, u64, u64) -> bool;
}

#[tokio::test]
async fn rolled_back_node_can_fetch_a_large_state() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let server = serve_on(listener, Arc::new(LargeResponsePeer));
    let peer = RemotePeers::new(NodeCredentials::default(), NodeCredentials::default()).peer_at(&addr);
    let response_len = async |kind| {
        let message = ConsensusMessage {
            raft_group: ClusterId(1),
            target: NodeId(1),
            kind,
            body: Vec::new(),
        };
        peer.consensus(message).await.map(|response| response.len())
    };
    assert_eq!(
        response_len(RaftMessageKind::FetchState).await.unwrap(),
        OVERSIZED_BYTES
    );
    assert!(
        response_len(RaftMessageKind::Vote).await.is_err(),
        "other responses keep the default size limit"
    );
    server.abort();
}
