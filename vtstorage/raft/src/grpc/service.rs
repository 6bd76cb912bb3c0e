//! The gRPC server for requests from other storage nodes.

use super::messages::{
    InvalidPeerMessage, decode_id, encode_cluster_id, introduction_to_proto, lease_reply_to_proto,
    lease_request_from_proto, member_from_proto,
};
use crate::peer::{ConsensusMessage, ForwardOutcome, Peer, PeerError, RaftMessageKind};
use common_cluster::{ClusterId, NodeId};
use common_macros::boxed_async;
use common_server::rpc::proto;
use common_server::rpc::proto::raft_server::{Raft, RaftServer};
use common_server::rpc::{MAX_MESSAGE_BYTES, MAX_STATE_MESSAGE_BYTES};
use std::sync::Arc;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

type RaftRpcResult<T> = Result<Response<T>, Status>;

/// Returns the routes of the service `vt.v1.Raft`, backed by `peer`. They do not authenticate callers.
pub fn routes(peer: Arc<dyn Peer>) -> Routes {
    let server = RaftServer::new(RaftGrpcService { peer })
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_STATE_MESSAGE_BYTES);
    Routes::new(server)
}

struct RaftGrpcService {
    peer: Arc<dyn Peer>,
}

fn peer_error_to_status(error: PeerError) -> Status {
    match error {
        PeerError::Rejected(reason) => Status::failed_precondition(reason),
        PeerError::Unreachable(reason) => Status::unavailable(reason),
    }
}

fn invalid_message_status(error: InvalidPeerMessage) -> Status {
    Status::invalid_argument(error.to_string())
}

fn invalid_json_status(error: serde_json::Error) -> Status {
    Status::invalid_argument(format!("invalid message: {error}"))
}

impl RaftGrpcService {
    async fn handle_raft_message(
        &self,
        call: RaftMessageKind,
        message: Request<proto::RaftMessage>,
    ) -> RaftRpcResult<proto::RaftAnswer> {
        let message = message.into_inner();
        let message = ConsensusMessage {
            raft_group: ClusterId(decode_id(&message.cluster).map_err(invalid_message_status)?),
            target: NodeId(message.target),
            kind: call,
            body: message.body.into(),
        };
        let body = self.peer.consensus(message).await.map_err(peer_error_to_status)?;
        Ok(Response::new(proto::RaftAnswer { body: body.into() }))
    }
}

#[boxed_async]
impl Raft for RaftGrpcService {
    async fn introduce(&self, _: Request<proto::IntroduceRequest>) -> RaftRpcResult<proto::Introduction> {
        let introduction = self.peer.introduce().await.map_err(peer_error_to_status)?;
        Ok(Response::new(introduction_to_proto(introduction)))
    }

    async fn append_entries(&self, message: Request<proto::RaftMessage>) -> RaftRpcResult<proto::RaftAnswer> {
        self.handle_raft_message(RaftMessageKind::Append, message).await
    }

    async fn vote(&self, message: Request<proto::RaftMessage>) -> RaftRpcResult<proto::RaftAnswer> {
        self.handle_raft_message(RaftMessageKind::Vote, message).await
    }

    async fn install_snapshot(&self, message: Request<proto::RaftMessage>) -> RaftRpcResult<proto::RaftAnswer> {
        self.handle_raft_message(RaftMessageKind::Snapshot, message).await
    }

    async fn take_over(&self, message: Request<proto::RaftMessage>) -> RaftRpcResult<proto::RaftAnswer> {
        self.handle_raft_message(RaftMessageKind::TransferLeadership, message)
            .await
    }

    async fn recall(&self, message: Request<proto::RaftMessage>) -> RaftRpcResult<proto::RaftAnswer> {
        self.handle_raft_message(RaftMessageKind::FetchState, message).await
    }

    async fn lease(&self, request: Request<proto::LeaseRequest>) -> RaftRpcResult<proto::LeaseResponse> {
        let request = lease_request_from_proto(request.get_ref()).map_err(invalid_message_status)?;
        let reply = self.peer.lease(request).await.map_err(peer_error_to_status)?;
        Ok(Response::new(lease_reply_to_proto(reply)))
    }

    async fn forward(&self, request: Request<proto::ForwardRequest>) -> RaftRpcResult<proto::ForwardResponse> {
        let command = serde_json::from_slice(&request.get_ref().command).map_err(invalid_json_status)?;
        let mut response = proto::ForwardResponse::default();
        match self.peer.forward(command).await.map_err(peer_error_to_status)? {
            ForwardOutcome::Done(reply) => {
                response.reply = serde_json::to_vec(&reply).map_err(invalid_json_status)?.into()
            }
            ForwardOutcome::NotLeader(addr) => response.leader_addr = addr.unwrap_or_default(),
        }
        Ok(Response::new(response))
    }

    async fn join(&self, request: Request<proto::NodeRecord>) -> RaftRpcResult<proto::JoinResponse> {
        let member = member_from_proto(request.into_inner()).map_err(invalid_message_status)?;
        let joined = self.peer.join(member).await.map_err(peer_error_to_status)?;
        let cluster = encode_cluster_id(joined.cluster).into();
        Ok(Response::new(proto::JoinResponse { cluster }))
    }
}
