//! Transfers a node's Raft state to a node whose disk was rolled back, and that has therefore lost votes that it cast
//! and entries that it acknowledged.

use super::log::{ENTRY_PREFIX, PURGED_KEY, RaftLogStore, VOTE_KEY, decode, encode};
use super::state_machine::{APPLIED_KEY, AppliedPosition, ClusterStateMachine};
use super::state_records::put_state;
use super::types::{Entry, LogId, Vote};
use crate::disk::{MetaBatch, MetaDisk, MetaFamily};
use common_cluster::{ClusterState, NodeId};
use common_server::rpc::MAX_STATE_MESSAGE_BYTES;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;

/// zstd level. The metadata is very repetitive, so a low level is enough.
const COMPRESSION_LEVEL: i32 = 1;

/// The Raft state that is sent to a rolled-back node, as compressed JSON.
#[derive(Serialize, Deserialize)]
struct ExportedRaftState {
    vote: Option<Vote>,
    /// The applied state, so all of it is committed.
    state: Option<Arc<ClusterState>>,
    applied: AppliedPosition,
}

pub(super) fn export_state(log: &RaftLogStore, machine: &ClusterStateMachine) -> io::Result<Vec<u8>> {
    let (state, applied) = machine.state_and_position();
    let exported = ExportedRaftState {
        vote: log.vote(),
        state,
        applied,
    };
    zstd::bulk::compress(&encode(&exported)?, COMPRESSION_LEVEL)
}

/// Replaces the Raft state of the node `own_id` with the state `exported` by another node, if that is ahead of the log
/// on `disk`. Also advances the vote.
///
/// # Errors
/// Fails if the disk fails, or if either state is invalid.
pub(crate) fn import_state(
    disk: &dyn MetaDisk,
    own_id: NodeId,
    exported: &[u8],
    batch: &mut MetaBatch,
) -> io::Result<()> {
    let exported: ExportedRaftState = decode(&zstd::bulk::decompress(exported, MAX_STATE_MESSAGE_BYTES)?)?;
    if exported.state.is_some() && exported.applied.last > last_log_id(disk)? {
        put_state(exported.state.as_deref(), batch)?;
        batch.put(MetaFamily::State, APPLIED_KEY, encode(&exported.applied)?);
        batch.delete_range(MetaFamily::Log, [ENTRY_PREFIX], [ENTRY_PREFIX + 1]);
        batch.put(MetaFamily::Log, PURGED_KEY, encode(&exported.applied.last)?);
    }
    put_next_vote(disk, own_id, exported.vote, batch)
}

/// Advances the vote so that the node `own_id` does not resume as the leader of an old term. It may have written
/// entries in that term that it has lost, and would write different ones in their place. `peer_vote` is `None` if no
/// peer has responded.
///
/// # Errors
/// Fails if the disk fails or holds invalid data.
pub(crate) fn put_next_vote(
    disk: &dyn MetaDisk,
    own_id: NodeId,
    peer_vote: Option<Vote>,
    batch: &mut MetaBatch,
) -> io::Result<()> {
    let records = disk.load(MetaFamily::Log)?;
    let local_vote = records.iter().find(|(key, _)| key == VOTE_KEY);
    let local_vote: Option<Vote> = local_vote.map(|(_, vote)| decode(vote)).transpose()?;
    if let Some(vote) = next_vote(own_id, local_vote, peer_vote) {
        batch.put(MetaFamily::Log, VOTE_KEY, encode(&vote)?);
    }
    Ok(())
}

fn next_vote(own_id: NodeId, local_vote: Option<Vote>, peer_vote: Option<Vote>) -> Option<Vote> {
    let votes = local_vote.into_iter().chain(peer_vote);
    let newest = votes.max_by_key(|vote| (vote.leader_id.term, vote.committed))?;
    Some(if newest.leader_id.voted_for() == Some(own_id.0) {
        Vote::new(newest.leader_id.term.saturating_add(1), own_id.0)
    } else {
        newest
    })
}

fn last_log_id(disk: &dyn MetaDisk) -> io::Result<Option<LogId>> {
    let mut last = None;
    for (key, value) in disk.load(MetaFamily::Log)? {
        let found: Option<LogId> = match key.as_slice() {
            PURGED_KEY => Some(decode(&value)?),
            [ENTRY_PREFIX, ..] => Some(decode::<Entry>(&value)?.log_id),
            _ => None,
        };
        last = last.max(found);
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rolled_back_node_does_not_lead_again_in_its_old_term() {
        let own_id = NodeId(1);
        let next = |local_vote, peer_vote| next_vote(own_id, local_vote, peer_vote);
        let own_leadership = Vote::new_committed(3, 1);
        assert_eq!(next(Some(own_leadership), None), Some(Vote::new(4, 1)));
        assert_eq!(next(Some(Vote::new(2, 1)), Some(own_leadership)), Some(Vote::new(4, 1)));
        let other = Vote::new_committed(4, 2);
        assert_eq!(
            next(Some(own_leadership), Some(other)),
            Some(other),
            "the node follows the new leader"
        );
        assert_eq!(
            next(Some(Vote::new(4, 1)), Some(other)),
            Some(other),
            "the other node has won the election"
        );
        assert_eq!(next(Some(other), Some(own_leadership)), Some(other));
        assert_eq!(next(None, None), None);
    }
}
