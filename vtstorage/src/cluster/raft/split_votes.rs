//! Ends a run of elections in which voters stand against each other.
//!
//! The library draws a node's election timeout once, when it starts, and looks at it only every few hundred milliseconds. So two voters that
//! were started in the same moment can stand in the same moment again and again, each with its own vote, for as long as the third one is away.

use super::types::Raft;
use openraft::ServerState;
use std::time::Duration;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Has a node that stands twice in a row wait for up to `longest` before it stands again. It votes for others meanwhile. Ends with the consensus.
pub(super) async fn stagger_elections(raft: Raft, longest: Duration) {
    let (mut metrics, mut stood_in) = (raft.server_metrics(), None);
    while metrics.changed().await.is_ok() {
        let (id, term, state) = {
            let now = metrics.borrow_and_update();
            (now.id, now.vote.leader_id().get_term(), now.state)
        };
        if state != ServerState::Candidate {
            stood_in = None;
        } else if stood_in.replace(term).is_some_and(|before| before < term) {
            // It differs by node and by term, which is all that chance is needed for.
            let share = xxh3_64_with_seed(&term.to_le_bytes(), id) as f64 / u64::MAX as f64;
            raft.runtime_config().elect(false);
            sleep(longest.mul_f64(share)).await;
            raft.runtime_config().elect(true);
        }
    }
}
