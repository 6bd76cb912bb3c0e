//! Starts a new Raft log for a cluster that is restored from a backup.
//!
//! The snapshots of a backup have the same cluster state, but not the same log: elections, barriers and changes of voters
//! between two snapshots add entries without changing the state. A leader could then lack entries that a follower has applied.
//! And an entry that was not applied yet may report work, such as a completed transfer, that an earlier snapshot does not
//! contain. So every node drops its log, and starts from the same position with the same voters.

use super::forced_recovery::forget;
use super::log::{PURGED, VOTE, encode};
use super::machine::{APPLIED, Applied};
use super::state_records::put_state;
use super::types::{LogId, StoredMembership, Vote};
use crate::cluster::disk::{Batch, Family};
use common::cluster::{ClusterState, MemberState, NodeId};
use openraft::{BasicNode, CommittedLeaderId, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

const FIRST_TERM: u64 = 1;
const FIRST_INDEX: u64 = 1;

/// Replaces the vote, the log and the state of the node `own`. It follows nobody until there is an election.
///
/// # Errors
/// When the state cannot be encoded.
pub(crate) fn put_restored(own: NodeId, state: Option<&ClusterState>, batch: &mut Batch) -> io::Result<()> {
    forget(batch);
    let Some(state) = state else { return Ok(()) };
    let start = LogId::new(CommittedLeaderId::new(FIRST_TERM, 0), FIRST_INDEX);
    let applied = Applied {
        last: Some(start),
        membership: StoredMembership::new(Some(start), membership(state)),
    };
    put_state(Some(state), batch)?;
    batch.put(Family::State, APPLIED, encode(&applied)?);
    batch.put(Family::Log, PURGED, encode(&start)?);
    batch.put(Family::Log, VOTE, encode(&Vote::new(FIRST_TERM + 1, own.0))?);
    Ok(())
}

/// All members vote at first, so only a majority of a backup's nodes can elect a leader. That leader then reduces the voters
/// to the usual number. Members that had been replaced have no snapshot, and do not count.
fn membership(state: &ClusterState) -> Membership<u64, BasicNode> {
    let present = state
        .members
        .values()
        .filter(|member| member.state != MemberState::Away);
    let mut voters: BTreeSet<u64> = present.map(|member| member.id.0).collect();
    if voters.is_empty() {
        voters = state.members.keys().map(|node| node.0).collect();
    }
    let members = state.members.values();
    let nodes: BTreeMap<u64, BasicNode> = members
        .map(|member| (member.id.0, BasicNode::new(&member.addr)))
        .collect();
    Membership::new(vec![voters], nodes)
}
