//! Breaks a series of split votes.
//!
//! openraft draws a node's election timeout only once, at startup, and checks it only every few hundred milliseconds.
//! Two voters that started at the same moment can therefore become candidates simultaneously again and again, each
//! voting for itself, for as long as the third voter is down.

use super::types::Raft;
use openraft::ServerState;
use std::time::Duration;
use tokio::time::sleep;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// After two consecutive candidacies, pauses this node's elections for up to `max_delay`. It still votes for other
/// nodes meanwhile. Returns when Raft stops.
pub(super) async fn stagger_elections(raft: Raft, max_delay: Duration) {
    let mut metrics = raft.server_metrics();
    let mut candidate_term = None;
    while metrics.changed().await.is_ok() {
        let (id, term, state) = {
            let current = metrics.borrow_and_update();
            (current.id, current.vote.leader_id().get_term(), current.state)
        };
        if state != ServerState::Candidate {
            candidate_term = None;
        } else if candidate_term.replace(term).is_some_and(|before| before < term) {
            // The delay only has to differ by node and by term, so a hash can replace a random number.
            let fraction = xxh3_64_with_seed(&term.to_le_bytes(), id) as f64 / u64::MAX as f64;
            raft.runtime_config().elect(false);
            sleep(max_delay.mul_f64(fraction)).await;
            raft.runtime_config().elect(true);
        }
    }
}
