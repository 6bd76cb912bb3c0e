//! What the consensus keeps, made that of another cluster with the same members, which may be elsewhere.

use super::log::{PURGED, VOTE, decode, encode, entry_key};
use super::machine::{APPLIED, Applied};
use super::state_records::STATE;
use super::types::Vote;
use crate::cluster::disk::{Batch, Family, MetaDisk};
use crate::cluster::moved_members::outdated;
use common::cluster::{ClusterId, ClusterState, NodeId};
use std::io;

/// The snapshots of a backup are made one after another, with elections in between perhaps. The restored cluster's terms begin
/// after all that any of its nodes has seen, so that no two leaders have the same one.
const TERMS_DURING_A_BACKUP: u64 = 1_000;

/// Has the state on `disk` be that of `cluster`, and forgets the log that led to it: whoever joins later would make the old
/// cluster of it. The node `own` follows nobody until there is an election, and calls no member where it was.
///
/// # Errors
/// When the disk fails, or holds something else.
pub(crate) fn put_cluster(disk: &dyn MetaDisk, own: NodeId, cluster: ClusterId, batch: &mut Batch) -> io::Result<()> {
    for (key, value) in disk.load(Family::State)? {
        match key.as_slice() {
            STATE => {
                let state: Option<ClusterState> = decode(&value)?;
                batch.put(Family::State, STATE, encode(&state.map(|state| moved(state, cluster)))?);
            }
            APPLIED => {
                let applied: Applied = decode(&value)?;
                if let Some(last) = applied.last {
                    batch.delete_range(Family::Log, entry_key(0), entry_key(last.index.saturating_add(1)));
                    batch.put(Family::Log, PURGED, encode(&last)?);
                }
            }
            _ => {}
        }
    }
    for (_, value) in disk.load(Family::Log)?.iter().filter(|(key, _)| key == VOTE) {
        let vote: Vote = decode(value)?;
        let term = vote.leader_id.term.saturating_add(TERMS_DURING_A_BACKUP);
        batch.put(Family::Log, VOTE, encode(&Vote::new(term, own.0))?);
    }
    Ok(())
}

fn moved(mut state: ClusterState, cluster: ClusterId) -> ClusterState {
    state.cluster = cluster;
    for member in state.members.values_mut() {
        member.addr = outdated(&member.addr);
    }
    state
}
