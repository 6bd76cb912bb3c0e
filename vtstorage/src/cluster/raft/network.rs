//! The consensus library's messages, sent to other nodes over [`Peers`].

use super::confirmed::{Asked, Confirmed};
use super::contacts::Contacts;
use super::log::{decode, encode};
use super::types::{Raft, TypeConfig};
use crate::cluster::identity::Identity;
use crate::cluster::peer::{ConsensusCall, ConsensusMessage, PeerError, Peers};
use common::cluster::{ClusterState, NodeId};
use openraft::error::{InstallSnapshotError, PayloadTooLarge, RPCError, RaftError, RemoteError, Unreachable};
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

/// How long a node that could not be reached is left alone.
const BACKOFF: Duration = Duration::from_millis(200);

type CallError<E> = RPCError<u64, BasicNode, E>;

/// Makes the connections to the other nodes.
pub(super) struct Network {
    pub(super) peers: Arc<dyn Peers>,
    pub(super) identity: Arc<Identity>,
    pub(super) states: watch::Receiver<Option<Arc<ClusterState>>>,
    pub(super) contacts: Arc<Contacts>,
    pub(super) confirmed: Arc<Confirmed>,
}

/// One other node.
pub(super) struct Connection {
    target: NodeId,
    /// As of when it became a member
    first_addr: String,
    peers: Arc<dyn Peers>,
    identity: Arc<Identity>,
    states: watch::Receiver<Option<Arc<ClusterState>>>,
    contacts: Arc<Contacts>,
    confirmed: Arc<Confirmed>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Connection {
        Connection {
            target: NodeId(target),
            first_addr: node.addr.clone(),
            peers: self.peers.clone(),
            identity: self.identity.clone(),
            states: self.states.clone(),
            contacts: self.contacts.clone(),
            confirmed: self.confirmed.clone(),
        }
    }
}

fn unreachable<E: Error>(error: &(dyn Error + 'static)) -> CallError<E> {
    RPCError::Unreachable(Unreachable::from(AnyError::from_dyn(error, None)))
}

/// How many of so many entries fit into one message, if all of them take `bytes`; `None` where they do fit, or where there
/// is no smaller number.
fn entries_that_fit(entries: usize, bytes: usize) -> Option<u64> {
    let fit = entries.saturating_mul(ConsensusMessage::MAX_BODY) / bytes.max(1);
    (bytes > ConsensusMessage::MAX_BODY && entries > 1).then(|| fit.clamp(1, entries / 2) as u64)
}

impl Connection {
    /// The address that the state knows now.
    fn addr(&self) -> String {
        let state = self.states.borrow().clone();
        let member = state.as_ref().and_then(|state| state.member(self.target));
        member.map_or(&self.first_addr, |member| &member.addr).clone()
    }

    async fn call<A, E>(&self, call: ConsensusCall, request: &impl Serialize) -> Result<A, CallError<E>>
    where
        A: DeserializeOwned,
        E: Error + DeserializeOwned,
    {
        self.send(call, encode(request).map_err(|error| unreachable(&error))?)
            .await
    }

    async fn send<A, E>(&self, call: ConsensusCall, body: Vec<u8>) -> Result<A, CallError<E>>
    where
        A: DeserializeOwned,
        E: Error + DeserializeOwned,
    {
        let Some(consensus) = self.identity.consensus() else {
            return Err(unreachable(&PeerError::Refused(
                "this node has not joined a cluster yet".into(),
            )));
        };
        let message = ConsensusMessage {
            consensus,
            target: self.target,
            call,
            body,
        };
        let addr = self.addr();
        let attempt = self.contacts.begin(self.target, &addr);
        let answer = match self.peers.at(&addr).consensus(message).await {
            Ok(answer) => answer,
            Err(error) => {
                attempt.failed(&error.to_string());
                return Err(unreachable(&error));
            }
        };
        attempt.answered();
        let answer: Result<A, E> = decode(&answer).map_err(|error| unreachable(&error))?;
        answer.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target.0, error)))
    }
}

impl RaftNetwork<TypeConfig> for Connection {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, CallError<RaftError<u64>>> {
        let body = encode(&request).map_err(|error| unreachable(&error))?;
        // The library sends fewer entries only if it is told so: any other error makes it send the same message for ever.
        if let Some(fit) = entries_that_fit(request.entries.len(), body.len()) {
            return Err(PayloadTooLarge::new_entries_hint(fit).into());
        }
        let asked = Asked::by(&request);
        let had = self.confirmed.has(self.target, asked);
        let answer = self.send::<AppendEntriesResponse<u64>, RaftError<u64>>(ConsensusCall::Append, body);
        let answer = answer.await?;
        match self.confirmed.fits(self.target, asked, had, &answer) {
            true => Ok(answer),
            false => Err(unreachable(&PeerError::Refused(
                "the node has lost Raft log entries that it had acknowledged".into(),
            ))),
        }
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, CallError<RaftError<u64, InstallSnapshotError>>> {
        self.call(ConsensusCall::Snapshot, &request).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, CallError<RaftError<u64>>> {
        self.call(ConsensusCall::Vote, &request).await
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}

/// Answers another node's message.
///
/// # Errors
/// When it is no such message.
pub(super) async fn answer(raft: &Raft, call: ConsensusCall, body: &[u8]) -> io::Result<Vec<u8>> {
    match call {
        ConsensusCall::Append => encode(&raft.append_entries(decode(body)?).await),
        ConsensusCall::Vote => encode(&raft.vote(decode(body)?).await),
        ConsensusCall::Snapshot => encode(&raft.install_snapshot(decode(body)?).await),
        ConsensusCall::TakeOver => {
            let triggered = raft.trigger().elect().await;
            triggered.map(|()| Vec::new()).map_err(io::Error::other)
        }
        ConsensusCall::Recall => Err(io::Error::other("not a Raft message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_fit_into_a_message_is_sent_in_smaller_ones() {
        const MOST: usize = ConsensusMessage::MAX_BODY;
        assert_eq!(entries_that_fit(300, MOST), None);
        assert_eq!(entries_that_fit(300, MOST + 1), Some(150));
        assert_eq!(entries_that_fit(300, 10 * MOST), Some(30));
        assert_eq!(entries_that_fit(2, 1_000 * MOST), Some(1));
        // The library would send a single entry again at once, and again.
        assert_eq!(entries_that_fit(1, 2 * MOST), None);
    }
}
