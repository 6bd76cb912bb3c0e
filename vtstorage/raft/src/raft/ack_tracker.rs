//! Tracks which log entries each follower has acknowledged to this leader. A follower that later lacks such an entry
//! has lost it: its disk was rolled back, or a second process runs on a copy of it. openraft assumes that this cannot
//! happen, and would stop the leader.

use super::types::{LogId, TypeConfig, Vote};
use common_cluster::NodeId;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The log range of an `AppendEntries` request.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct AppendRange {
    leader: Vote,
    /// The entry that the follower must already have.
    prev: Option<LogId>,
    /// The follower's last entry after a successful append.
    last: Option<LogId>,
}

impl AppendRange {
    pub(super) fn from_request(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id);
        Self {
            leader: request.vote,
            prev: request.prev_log_id,
            last: last.or(request.prev_log_id),
        }
    }
}

/// The entries that one follower has acknowledged to one leader.
#[derive(Clone, Copy, Debug)]
struct FollowerAcks {
    leader: Vote,
    last: Option<LogId>,
    has_lost_entries: bool,
}

/// Detects followers that have lost log entries which they had acknowledged.
#[derive(Debug, Default)]
pub(super) struct FollowerAckTracker(Mutex<BTreeMap<NodeId, FollowerAcks>>);

impl FollowerAckTracker {
    /// True if `node` has already acknowledged the entry that precedes `range`. Call it before sending the request,
    /// because responses may arrive out of order.
    pub(super) fn has_acked_prev(&self, node: NodeId, range: AppendRange) -> bool {
        let nodes = self.0.lock();
        let known = nodes.get(&node).filter(|known| known.leader == range.leader);
        known.is_some_and(|known| range.prev <= known.last)
    }

    /// Records a response, and returns false if the follower has lost acknowledged entries. `had_acked` is the result
    /// of [`Self::has_acked_prev`] before the request was sent.
    pub(super) fn record_response(
        &self,
        node: NodeId,
        range: AppendRange,
        had_acked: bool,
        response: &AppendEntriesResponse<u64>,
    ) -> bool {
        let mut nodes = self.0.lock();
        let fresh = FollowerAcks {
            leader: range.leader,
            last: None,
            has_lost_entries: false,
        };
        let known = nodes.entry(node).or_insert(fresh);
        if known.leader != range.leader {
            *known = fresh;
        }
        match response {
            AppendEntriesResponse::Success => known.last = known.last.max(range.last),
            // Ignore responses to requests that were sent before the node's record was reset.
            AppendEntriesResponse::Conflict => known.has_lost_entries |= had_acked && range.prev <= known.last,
            _ => {}
        }
        !known.has_lost_entries
    }

    /// Returns a node that has lost acknowledged entries while this node has been the leader in `term`.
    pub(super) fn rolled_back_follower(&self, term: u64) -> Option<NodeId> {
        let nodes = self.0.lock();
        let is_rolled_back = |known: &FollowerAcks| known.has_lost_entries && known.leader.leader_id.term == term;
        let found = nodes.iter().find(|(_, known)| is_rolled_back(known));
        found.map(|(node, _)| *node)
    }

    /// Discards the record of `node`, so that it is treated as a new follower.
    pub(super) fn reset(&self, node: NodeId) {
        self.0.lock().remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::CommittedLeaderId;

    #[test]
    fn follower_that_lacks_acknowledged_entries_is_detected() {
        let tracker = FollowerAckTracker::default();
        let node = NodeId(2);
        let entry = |index| Some(LogId::new(CommittedLeaderId::new(1, 1), index));
        let range = |term, prev, last| AppendRange {
            leader: Vote::new(term, 1),
            prev: entry(prev),
            last: entry(last),
        };
        let exchange =
            |range, response| tracker.record_response(node, range, tracker.has_acked_prev(node, range), &response);
        // The leader probes how much of the log the node has.
        assert!(exchange(range(1, 9, 9), AppendEntriesResponse::Conflict));
        assert!(exchange(range(1, 5, 9), AppendEntriesResponse::Success));
        let late = tracker.record_response(node, range(1, 9, 9), false, &AppendEntriesResponse::Conflict);
        assert!(
            late && tracker.rolled_back_follower(1).is_none(),
            "a late response to an earlier request is ignored"
        );
        assert!(!exchange(range(1, 9, 9), AppendEntriesResponse::Conflict));
        assert!(
            !exchange(range(1, 5, 9), AppendEntriesResponse::Success),
            "replication to the follower stays stopped"
        );
        assert_eq!(
            (tracker.rolled_back_follower(1), tracker.rolled_back_follower(2)),
            (Some(node), None)
        );
        tracker.reset(node);
        let late = tracker.record_response(node, range(1, 9, 9), true, &AppendEntriesResponse::Conflict);
        assert!(
            late && tracker.rolled_back_follower(1).is_none(),
            "the reset clears the acknowledged position"
        );
        assert!(exchange(range(1, 5, 9), AppendEntriesResponse::Success));
        assert!(
            exchange(range(2, 9, 9), AppendEntriesResponse::Conflict),
            "a different term"
        );
        assert_eq!(tracker.rolled_back_follower(1), None);
    }
}
