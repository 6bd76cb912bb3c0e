//! What a node knows of the consensus, told to one whose disk was put back to an earlier state: that one has forgotten votes that it
//! gave, and commands that it confirmed.

use super::log::{ENTRY, LogStore, PURGED, VOTE, decode, encode};
use super::machine::{APPLIED, Applied, StateMachine};
use super::state_records::put_state;
use super::types::{Entry, LogId, Vote};
use crate::cluster::disk::{Batch, Family, MetaDisk};
use common::cluster::{ClusterState, NodeId};
use common::rpc::MAX_STATE;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;

/// Metadata repeats the same few words.
const COMPRESSION: i32 = 1;

/// JSON, compressed.
#[derive(Serialize, Deserialize)]
struct Told {
    vote: Option<Vote>,
    /// As it was applied, so that all of it was agreed on
    state: Option<Arc<ClusterState>>,
    applied: Applied,
}

pub(super) fn tell(log: &LogStore, machine: &StateMachine) -> io::Result<Vec<u8>> {
    let (state, applied) = machine.applied_now();
    let told = Told {
        vote: log.vote(),
        state,
        applied,
    };
    zstd::bulk::compress(&encode(&told)?, COMPRESSION)
}

/// Has the node `own` go on from what another one has `told`, as far as that is more than what is on `disk`.
///
/// # Errors
/// When the disk fails, or either is something else.
pub(crate) fn put_recalled(disk: &dyn MetaDisk, own: NodeId, told: &[u8], batch: &mut Batch) -> io::Result<()> {
    let told: Told = decode(&zstd::bulk::decompress(told, MAX_STATE)?)?;
    if told.state.is_some() && told.applied.last > last_log(disk)? {
        put_state(told.state.as_deref(), batch)?;
        batch.put(Family::State, APPLIED, encode(&told.applied)?);
        batch.delete_range(Family::Log, [ENTRY], [ENTRY + 1]);
        batch.put(Family::Log, PURGED, encode(&told.applied.last)?);
    }
    put_next_vote(disk, own, told.vote, batch)
}

/// Has the node `own` not go on as the leader that it was: it may have written commands in that term which it has forgotten, and
/// would write others in their place. To be told is `None` where nobody answers.
///
/// # Errors
/// When the disk fails, or holds something else.
pub(crate) fn put_next_vote(disk: &dyn MetaDisk, own: NodeId, told: Option<Vote>, batch: &mut Batch) -> io::Result<()> {
    let records = disk.load(Family::Log)?;
    let known = records.iter().find(|(key, _)| key == VOTE);
    let known: Option<Vote> = known.map(|(_, vote)| decode(vote)).transpose()?;
    if let Some(vote) = next_vote(own, known, told) {
        batch.put(Family::Log, VOTE, encode(&vote)?);
    }
    Ok(())
}

fn next_vote(own: NodeId, known: Option<Vote>, told: Option<Vote>) -> Option<Vote> {
    let votes = known.into_iter().chain(told);
    let newest = votes.max_by_key(|vote| (vote.leader_id.term, vote.committed))?;
    Some(match newest.leader_id.voted_for() == Some(own.0) {
        true => Vote::new(newest.leader_id.term.saturating_add(1), own.0),
        false => newest,
    })
}

fn last_log(disk: &dyn MetaDisk) -> io::Result<Option<LogId>> {
    let mut last = None;
    for (key, value) in disk.load(Family::Log)? {
        let found: Option<LogId> = match key.as_slice() {
            PURGED => Some(decode(&value)?),
            [ENTRY, ..] => Some(decode::<Entry>(&value)?.log_id),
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
    fn nobody_leads_again_in_a_term_that_it_may_have_forgotten() {
        let own = NodeId(1);
        let next = |known, told| next_vote(own, known, told);
        let led = Vote::new_committed(3, 1);
        assert_eq!(next(Some(led), None), Some(Vote::new(4, 1)));
        assert_eq!(next(Some(Vote::new(2, 1)), Some(led)), Some(Vote::new(4, 1)));
        let other = Vote::new_committed(4, 2);
        assert_eq!(next(Some(led), Some(other)), Some(other), "it follows");
        assert_eq!(
            next(Some(Vote::new(4, 1)), Some(other)),
            Some(other),
            "the other has won"
        );
        assert_eq!(next(Some(other), Some(led)), Some(other));
        assert_eq!(next(None, None), None);
    }
}
