//! The openraft network layer, which sends Raft messages to other nodes through [`PeerConnector`].

use super::ack_tracker::{AppendRange, FollowerAckTracker};
use super::log::{decode, encode};
use super::reachability::ReachabilityTracker;
use super::timing::RaftTiming;
use super::types::{Raft, TypeConfig};
use crate::identity::IdentityStore;
use crate::peer::{ConsensusMessage, PeerConnector, PeerError, RaftMessageKind};
use common_cluster::{ClusterState, NodeId};
use openraft::error::{
    InstallSnapshotError, NetworkError, PayloadTooLarge, RPCError, RaftError, RemoteError, Unreachable,
};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{AnyError, BasicNode, RaftNetwork, RaftNetworkFactory};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// Delay before retrying an unreachable node.
const UNREACHABLE_BACKOFF: Duration = Duration::from_millis(200);

type RaftCallError<E> = RPCError<u64, BasicNode, E>;

/// Creates the connections to other nodes.
pub(super) struct RaftPeerNetwork {
    pub(super) peers: Arc<dyn PeerConnector>,
    pub(super) identity: Arc<IdentityStore>,
    pub(super) states: watch::Receiver<Option<Arc<ClusterState>>>,
    pub(super) reachability: Arc<ReachabilityTracker>,
    pub(super) ack_tracker: Arc<FollowerAckTracker>,
    pub(super) timing: Arc<RaftTiming>,
}

/// The Raft connection to one other node.
pub(super) struct RaftPeerConnection {
    target: NodeId,
    /// The node's address when it was added to the Raft group.
    initial_addr: String,
    peers: Arc<dyn PeerConnector>,
    identity: Arc<IdentityStore>,
    states: watch::Receiver<Option<Arc<ClusterState>>>,
    reachability: Arc<ReachabilityTracker>,
    ack_tracker: Arc<FollowerAckTracker>,
    timing: Arc<RaftTiming>,
}

impl RaftNetworkFactory<TypeConfig> for RaftPeerNetwork {
    type Network = RaftPeerConnection;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> RaftPeerConnection {
        RaftPeerConnection {
            target: NodeId(target),
            initial_addr: node.addr.clone(),
            peers: self.peers.clone(),
            identity: self.identity.clone(),
            states: self.states.clone(),
            reachability: self.reachability.clone(),
            ack_tracker: self.ack_tracker.clone(),
            timing: self.timing.clone(),
        }
    }
}

fn unreachable<E: Error>(error: &(dyn Error + 'static)) -> RaftCallError<E> {
    RPCError::Unreachable(Unreachable::from(AnyError::from_dyn(error, None)))
}

/// Estimates how many of `entries` fit into one message, given that all of them take `bytes`. Returns `None` if all of
/// them fit, or if there is only one.
fn entries_that_fit(entries: usize, bytes: usize) -> Option<u64> {
    let fit = entries.saturating_mul(ConsensusMessage::MAX_BODY_BYTES) / bytes.max(1);
    (bytes > ConsensusMessage::MAX_BODY_BYTES && entries > 1).then(|| fit.clamp(1, entries / 2) as u64)
}

impl RaftPeerConnection {
    /// Returns the target's current address from the cluster state, or else its initial address.
    fn addr(&self) -> String {
        let state = self.states.borrow().clone();
        let member = state.as_ref().and_then(|state| state.member(self.target));
        member.map_or(&self.initial_addr, |member| &member.addr).clone()
    }

    async fn call<A, E>(&self, kind: RaftMessageKind, request: &impl Serialize) -> Result<A, RaftCallError<E>>
    where
        A: DeserializeOwned,
        E: Error + DeserializeOwned,
    {
        self.send(kind, encode(request).map_err(|error| unreachable(&error))?)
            .await
    }

    async fn send<A, E>(&self, kind: RaftMessageKind, body: Vec<u8>) -> Result<A, RaftCallError<E>>
    where
        A: DeserializeOwned,
        E: Error + DeserializeOwned,
    {
        let Some(raft_group) = self.identity.raft_group() else {
            return Err(unreachable(&PeerError::Rejected(
                "this node has not joined a cluster yet".into(),
            )));
        };
        let message = ConsensusMessage {
            raft_group,
            target: self.target,
            kind,
            body,
        };
        let addr = self.addr();
        let attempt = self.reachability.begin(self.target, &addr);
        let response = match self.peers.peer_at(&addr).consensus(message).await {
            Ok(response) => response,
            Err(error) => {
                attempt.failed(&error.to_string());
                return Err(unreachable(&error));
            }
        };
        attempt.succeeded();
        let response: Result<A, E> = decode(&response).map_err(|error| unreachable(&error))?;
        response.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target.0, error)))
    }
}

impl RaftNetwork<TypeConfig> for RaftPeerConnection {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RaftCallError<RaftError<u64>>> {
        let body = encode(&request).map_err(|error| unreachable(&error))?;
        // openraft sends fewer entries only after this specific error. After any other, it resends the same message
        // forever.
        if let Some(fit) = entries_that_fit(request.entries.len(), body.len()) {
            return Err(PayloadTooLarge::new_entries_hint(fit).into());
        }
        let range = AppendRange::from_request(&request);
        let had_acked = self.ack_tracker.has_acked_prev(self.target, range);
        let response = self.send::<AppendEntriesResponse<u64>, RaftError<u64>>(RaftMessageKind::Append, body);
        let response = match timeout(self.timing.append_timeout(), response).await {
            Ok(response) => response?,
            // Unlike an unreachable node, this is retried at once.
            Err(elapsed) => return Err(NetworkError::new(&elapsed).into()),
        };
        if self
            .ack_tracker
            .record_response(self.target, range, had_acked, &response)
        {
            Ok(response)
        } else {
            Err(unreachable(&PeerError::Rejected(
                "the node has lost Raft log entries that it had acknowledged".into(),
            )))
        }
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RaftCallError<RaftError<u64, InstallSnapshotError>>> {
        self.call(RaftMessageKind::Snapshot, &request).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RaftCallError<RaftError<u64>>> {
        // Nothing waits for this call, so it always has the longest timeout. That tells slow voters from dead ones.
        let sent_at = Instant::now();
        let response = self
            .call::<VoteResponse<u64>, RaftError<u64>>(RaftMessageKind::Vote, &request)
            .await?;
        let has_longer_log = response.last_log_id > request.last_log_id;
        self.timing.record_vote_response(sent_at.elapsed(), has_longer_log);
        Ok(response)
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(UNREACHABLE_BACKOFF))
    }
}

/// Handles a Raft message from another node.
///
/// # Errors
/// Fails if the body is not a valid message of that kind.
pub(super) async fn handle_message(raft: &Raft, kind: RaftMessageKind, body: &[u8]) -> io::Result<Vec<u8>> {
    match kind {
        RaftMessageKind::Append => encode(&raft.append_entries(decode(body)?).await),
        RaftMessageKind::Vote => encode(&raft.vote(decode(body)?).await),
        RaftMessageKind::Snapshot => encode(&raft.install_snapshot(decode(body)?).await),
        RaftMessageKind::TransferLeadership => {
            let triggered = raft.trigger().elect().await;
            triggered.map(|()| Vec::new()).map_err(io::Error::other)
        }
        RaftMessageKind::FetchState => Err(io::Error::other("not a Raft message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_append_is_split_into_smaller_messages() {
        const LIMIT: usize = ConsensusMessage::MAX_BODY_BYTES;
        assert_eq!(entries_that_fit(300, LIMIT), None);
        assert_eq!(entries_that_fit(300, LIMIT + 1), Some(150));
        assert_eq!(entries_that_fit(300, 10 * LIMIT), Some(30));
        assert_eq!(entries_that_fit(2, 1_000 * LIMIT), Some(1));
        // openraft would resend a single entry immediately, in an endless loop.
        assert_eq!(entries_that_fit(1, 2 * LIMIT), None);
    }
}
