//! Starts a new Raft log for a cluster that is restored from a backup.
//!
//! The snapshots of a backup have the same cluster state, but not the same log: elections, barriers and changes of
//! voters between two snapshots add entries without changing the state. A leader could then lack entries that a
//! follower has applied. And an entry that was not applied yet may report work, such as a completed transfer, that an
//! earlier snapshot does not contain. So every node drops its log, and starts from the same position with the same
//! voters.

use super::forced_recovery::clear_raft_state;
use super::log::{PURGED_KEY, VOTE_KEY, encode};
use super::state_machine::{APPLIED_KEY, AppliedPosition};
use super::state_records::put_state;
use super::types::{LogId, StoredMembership, Vote};
use crate::disk::{MetaBatch, MetaFamily};
use common_cluster::{ClusterState, MemberState, NodeId};
use openraft::{BasicNode, CommittedLeaderId, Membership};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

const FIRST_TERM: u64 = 1;
const FIRST_INDEX: u64 = 1;

/// Replaces the vote, log and state of the node `own_id`. It follows no leader until there is an election.
///
/// # Errors
/// Fails if the state cannot be encoded.
pub(crate) fn put_restored(own_id: NodeId, state: Option<&ClusterState>, batch: &mut MetaBatch) -> io::Result<()> {
    clear_raft_state(batch);
    let Some(state) = state else { return Ok(()) };
    let start = LogId::new(CommittedLeaderId::new(FIRST_TERM, 0), FIRST_INDEX);
    let applied = AppliedPosition {
        last: Some(start),
        membership: StoredMembership::new(Some(start), initial_membership(state)),
    };
    put_state(Some(state), batch)?;
    batch.put(MetaFamily::State, APPLIED_KEY, encode(&applied)?);
    batch.put(MetaFamily::Log, PURGED_KEY, encode(&start)?);
    batch.put(MetaFamily::Log, VOTE_KEY, encode(&Vote::new(FIRST_TERM + 1, own_id.0))?);
    Ok(())
}

/// Returns the initial Raft membership. All members vote at first, so only a majority of a backup's nodes can elect a
/// leader. That leader then reduces the voters to the usual number. Members that had been replaced have no snapshot,
/// and do not count.
fn initial_membership(state: &ClusterState) -> Membership<u64, BasicNode> {
    let present = state
        .members
        .values()
        .filter(|member| member.state != MemberState::Down);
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
