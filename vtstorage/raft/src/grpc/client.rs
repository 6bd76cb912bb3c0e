//! The gRPC client for other storage nodes.

use super::messages::{
    InvalidPeerMessage, decode_id, introduction_from_proto, lease_reply_from_proto, lease_request_to_proto,
    member_to_proto, raft_message_to_proto,
};
use crate::peer::{
    ConsensusMessage, ForwardOutcome, JoinAccepted, LeaseReply, LeaseRequest, NodeIntroduction, Peer, PeerConnector,
    PeerError, RaftMessageKind,
};
use common_cluster::{ClusterCommand, ClusterId, NewMember, NodeId, PeerNode as _};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use common_server::rpc::proto::raft_client::RaftClient;
use common_server::rpc::proto::{ForwardRequest, IntroduceRequest};
use common_server::rpc::{
    CredentialsInterceptor, IdleKeepalive, MAX_MESSAGE_BYTES, MAX_STATE_MESSAGE_BYTES, NodeCredentials,
    StorageNodeClient,
};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Status};

type AuthenticatedRaftClient = RaftClient<InterceptedService<Channel, CredentialsInterceptor>>;

/// gRPC connections by address. Each is created on first use and then cached.
pub struct RemotePeers {
    credentials: NodeCredentials,
    /// The same credentials without the cluster id, for asking a node for its identity.
    unbound_credentials: NodeCredentials,
    by_addr: RwLock<HashMap<String, Arc<dyn Peer>>>,
}

impl RemotePeers {
    /// `credentials` are bound to the cluster once the node has one; `unbound_credentials` never are.
    pub fn new(credentials: NodeCredentials, unbound_credentials: NodeCredentials) -> Self {
        Self {
            credentials,
            unbound_credentials,
            by_addr: RwLock::default(),
        }
    }

    fn connect(&self, addr: &str) -> Result<PeerConnection, PeerError> {
        let node = StorageNodeClient::connect(addr, self.credentials.clone(), IdleKeepalive::Disabled);
        let node = node.map_err(|error| PeerError::Unreachable(format!("{addr}: {error}")))?;
        let client = |credentials: &NodeCredentials| {
            RaftClient::with_interceptor(node.channel(), CredentialsInterceptor(credentials.clone()))
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES)
        };
        Ok(PeerConnection {
            client: client(&self.credentials),
            unbound_client: client(&self.unbound_credentials),
            node,
        })
    }
}

impl PeerConnector for RemotePeers {
    fn peer_at(&self, addr: &str) -> Arc<dyn Peer> {
        if let Some(peer) = self.by_addr.read().get(addr) {
            return peer.clone();
        }
        let mut by_addr = self.by_addr.write();
        let peer = by_addr.entry(addr.to_owned());
        peer.or_insert_with(|| Arc::new(RemotePeer(self.connect(addr)))).clone()
    }
}

/// The connection to one node, or the error that prevented creating it.
struct RemotePeer(Result<PeerConnection, PeerError>);

impl RemotePeer {
    /// Fails for a node whose release is too old, so that it is neither joined nor sent log entries that it would misread.
    async fn connection(&self) -> Result<&PeerConnection, PeerError> {
        let connection = self.0.as_ref().map_err(PeerError::clone)?;
        connection.node.check_release().await?;
        Ok(connection)
    }

    async fn client(&self) -> Result<AuthenticatedRaftClient, PeerError> {
        Ok(self.connection().await?.client.clone())
    }
}

struct PeerConnection {
    client: AuthenticatedRaftClient,
    unbound_client: AuthenticatedRaftClient,
    node: StorageNodeClient,
}

impl From<Status> for PeerError {
    fn from(status: Status) -> Self {
        match status.code() {
            Code::FailedPrecondition | Code::InvalidArgument | Code::Unauthenticated | Code::Unimplemented => {
                PeerError::Rejected(status.message().to_owned())
            }
            _ => PeerError::Unreachable(status.to_string()),
        }
    }
}

fn hint_count_error(error: WriteError) -> PeerError {
    PeerError::Unreachable(error.to_string())
}

impl From<InvalidPeerMessage> for PeerError {
    fn from(error: InvalidPeerMessage) -> Self {
        Self::Rejected(error.to_string())
    }
}

fn invalid_json_error(error: serde_json::Error) -> PeerError {
    PeerError::Rejected(format!("invalid message: {error}"))
}

#[boxed_async]
impl Peer for RemotePeer {
    async fn introduce(&self) -> Result<NodeIntroduction, PeerError> {
        let mut client = self.connection().await?.unbound_client.clone();
        let response = client.introduce(IntroduceRequest {}).await?;
        Ok(introduction_from_proto(response.into_inner())?)
    }

    async fn consensus(&self, message: ConsensusMessage) -> Result<Vec<u8>, PeerError> {
        let call = message.kind;
        let message = raft_message_to_proto(message);
        let mut client = self.client().await?;
        let response = match call {
            RaftMessageKind::Append => client.append_entries(message).await,
            RaftMessageKind::Vote => client.vote(message).await,
            RaftMessageKind::Snapshot => client.install_snapshot(message).await,
            RaftMessageKind::TransferLeadership => client.take_over(message).await,
            // The response contains the whole cluster state, including all cold partitions.
            RaftMessageKind::FetchState => {
                client
                    .max_decoding_message_size(MAX_STATE_MESSAGE_BYTES)
                    .recall(message)
                    .await
            }
        };
        Ok(response?.into_inner().body.into())
    }

    async fn lease(&self, request: LeaseRequest) -> Result<LeaseReply, PeerError> {
        let response = self.client().await?.lease(lease_request_to_proto(request)).await?;
        Ok(lease_reply_from_proto(response.get_ref()))
    }

    async fn forward(&self, command: ClusterCommand) -> Result<ForwardOutcome, PeerError> {
        let command = serde_json::to_vec(&command).map_err(invalid_json_error)?.into();
        let response = self.client().await?.forward(ForwardRequest { command }).await?;
        let response = response.into_inner();
        if response.reply.is_empty() {
            Ok(ForwardOutcome::NotLeader(
                Some(response.leader_addr).filter(|addr| !addr.is_empty()),
            ))
        } else {
            serde_json::from_slice(&response.reply)
                .map(ForwardOutcome::Done)
                .map_err(invalid_json_error)
        }
    }

    async fn join(&self, member: NewMember) -> Result<JoinAccepted, PeerError> {
        let response = self.client().await?.join(member_to_proto(member)).await?.into_inner();
        Ok(JoinAccepted {
            cluster: ClusterId(decode_id(&response.cluster)?),
        })
    }

    async fn hints_for(&self, target: NodeId) -> Result<u64, PeerError> {
        let count = self.connection().await?.node.hints_for(target).await;
        count.map(|count| count.hints).map_err(hint_count_error)
    }

    async fn confirm_no_hints(&self, target: NodeId, generation: u64, version: u64) -> Result<bool, PeerError> {
        let node = &self.connection().await?.node;
        let confirmed = node.confirm_no_hints(target, generation, version).await;
        confirmed.map_err(hint_count_error)
    }
}
