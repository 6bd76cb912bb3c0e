//! With years of days in a bucket, the state is larger than other messages may be.

use super::seats::serve_on;
use crate::cluster::grpc::RemotePeers;
use crate::cluster::{
    ConsensusCall, ConsensusMessage, Forwarded, Introduction, Joined, LeaseReply, LeaseRequest, Peer, PeerError,
    Peers as _,
};
use async_trait::async_trait;
use common::cluster::{ClusterId, Command, NewMember, NodeId};
use common::rpc::{Credentials, MAX_MESSAGE};
use std::net::TcpListener;
use std::sync::Arc;

const LARGE: usize = MAX_MESSAGE + 1;

/// Gives a large answer to each message of the consensus, and refuses other calls.
struct LargeAnswers;

macro_rules! refused {
    ($($name:ident($($type:ty),*) -> $answer:ty;)*) => {
        #[async_trait]
        impl Peer for LargeAnswers {
            async fn consensus(&self, _: ConsensusMessage) -> Result<Vec<u8>, PeerError> {
                Ok(vec![0; LARGE])
            }

            $(async fn $name(&self $(, _: $type)*) -> Result<$answer, PeerError> {
                Err(PeerError::Refused(stringify!($name).into()))
            })*
        }
    };
}
refused! {
    introduce() -> Introduction;
    lease(LeaseRequest) -> LeaseReply;
    forward(Command) -> Forwarded;
    join(NewMember) -> Joined;
    hints_for(NodeId) -> u64;
    confirm_no_hints(NodeId, u64, u64) -> bool;
}

#[tokio::test]
async fn a_node_that_was_put_back_is_told_all_of_it() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let server = serve_on(listener, Arc::new(LargeAnswers));
    let peer = RemotePeers::new(Credentials::default(), Credentials::default()).at(&addr);
    let answered = async |call| {
        let message = ConsensusMessage {
            consensus: ClusterId(1),
            target: NodeId(1),
            call,
            body: Vec::new(),
        };
        peer.consensus(message).await.map(|answer| answer.len())
    };
    assert_eq!(answered(ConsensusCall::Recall).await.unwrap(), LARGE);
    assert!(answered(ConsensusCall::Vote).await.is_err(), "other answers stay small");
    server.abort();
}
