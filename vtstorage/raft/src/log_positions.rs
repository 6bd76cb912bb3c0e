//! The log positions that other nodes have reported. A node cannot detect by itself that its disk was rolled back, for
//! example to a VM snapshot, because everything that it could compare against is rolled back too. All members therefore
//! record each other's positions. They persist them, in case all nodes lose power and one returns from a snapshot.

use super::core::ClusterCore;
use super::disk::{MetaBatch, MetaDisk, MetaFamily};
use common_cluster::{ClusterState, HeartbeatReports, Incarnation, NodeId, NodeLogPosition};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const LOG_POSITIONS_KEY: &[u8] = b"witnessed";
/// Interval at which the positions are persisted. A rollback by less than this can only be detected by nodes that have
/// not restarted since.
const PERSIST_INTERVAL: Duration = Duration::from_secs(10);

/// The log position that was recorded for one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogPositionReport {
    pub node: NodeId,
    /// Incarnation of the node's disk at that time.
    pub incarnation: Incarnation,
    /// Number of rollbacks of that disk by that time.
    #[serde(rename = "life")]
    pub rollback_count: u64,
    pub progress: NodeLogPosition,
}

impl LogPositionReport {
    /// True if this recorded position proves that the node's disk has since been rolled back. `current` is taken after
    /// a restart, which itself advances the sync marker, so an equal marker also counts.
    pub(super) fn is_ahead_of(&self, current: &Self) -> bool {
        let is_same = self.node == current.node && self.incarnation == current.incarnation;
        let recorded = (self.rollback_count, self.progress);
        let current = (current.rollback_count, current.progress);
        let has_regressed = (recorded.1.sync_marker >= current.1.sync_marker && current.1.sync_marker > 0)
            || recorded.1.version > current.1.version;
        is_same && (recorded.0 > current.0 || (recorded.0 == current.0 && has_regressed))
    }
}

/// The highest log position that each member has reported.
#[derive(Debug, Default)]
pub(crate) struct LogPositionTracker(Mutex<BTreeMap<NodeId, LogPositionReport>>);

impl LogPositionTracker {
    /// Loads the last persisted positions.
    ///
    /// # Errors
    /// Fails if the disk fails or holds invalid data.
    pub(super) fn load(disk: &dyn MetaDisk) -> io::Result<Self> {
        let records = disk.load(MetaFamily::Node)?;
        let written = records.iter().find(|(key, _)| key == LOG_POSITIONS_KEY);
        let all: Vec<LogPositionReport> = written.map_or(Ok(Vec::new()), |(_, all)| serde_json::from_slice(all))?;
        let by_node = all.into_iter().map(|position| (position.node, position));
        Ok(Self(Mutex::new(by_node.collect())))
    }

    /// Records the positions in `reports`, and drops those of nodes that are no longer members.
    pub(super) fn record_reports(&self, state: &ClusterState, reports: &HeartbeatReports) {
        let mut all = self.0.lock();
        all.retain(|node, _| state.members.contains_key(node));
        for (node, report) in reports {
            let Some(member) = state.member(*node) else { continue };
            let fresh = LogPositionReport {
                node: *node,
                incarnation: member.incarnation,
                rollback_count: member.rollback_count,
                progress: report.position,
            };
            let known = all.entry(*node).or_insert(fresh);
            if (known.incarnation, known.rollback_count) != (fresh.incarnation, fresh.rollback_count) {
                *known = fresh;
            }
            let recorded = &mut known.progress;
            let reported = report.position;
            recorded.sync_marker = recorded.sync_marker.max(reported.sync_marker);
            recorded.version = recorded.version.max(reported.version);
        }
    }

    pub(super) fn all(&self) -> Vec<LogPositionReport> {
        self.0.lock().values().copied().collect()
    }
}

/// Deletes the persisted positions, so that the node starts without any.
pub(super) fn clear(batch: &mut MetaBatch) {
    batch.delete_range(MetaFamily::Node, LOG_POSITIONS_KEY, [LOG_POSITIONS_KEY, &[0]].concat());
}

/// Periodically persists the positions if they have changed.
pub(super) async fn persist_periodically(core: Arc<ClusterCore>) {
    let mut written = core.log_positions.all();
    loop {
        sleep(PERSIST_INTERVAL).await;
        let all = core.log_positions.all();
        if all == written {
            continue;
        }
        let Ok(record) = serde_json::to_vec(&all) else { return };
        let mut batch = MetaBatch::default();
        batch.put(MetaFamily::Node, LOG_POSITIONS_KEY, record);
        if core.identity.disk().commit(batch).await.is_err() {
            // Raft's next write gets the same error, which makes the node exit.
            return;
        }
        written = all;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::state_with_members;
    use common_cluster::HeartbeatReport;

    const NODE: NodeId = NodeId(2);

    fn report(sync_marker: u64, version: u64) -> HeartbeatReports {
        let progress = NodeLogPosition { sync_marker, version };
        [(
            NODE,
            HeartbeatReport {
                position: progress,
                ..HeartbeatReport::default()
            },
        )]
        .into()
    }

    #[test]
    fn rolled_back_node_is_behind_its_recorded_position() {
        let tracker = LogPositionTracker::default();
        let mut state = state_with_members(1..=2);
        tracker.record_reports(&state, &report(7, 5));
        tracker.record_reports(&state, &report(6, 6));
        let [recorded] = tracker.all()[..] else {
            panic!("one node")
        };
        let position = |rollback_count, sync_marker, version| LogPositionReport {
            rollback_count,
            progress: NodeLogPosition { sync_marker, version },
            ..recorded
        };
        let is_rolled_back = |rollback_count, sync_marker, version| {
            recorded.is_ahead_of(&position(rollback_count, sync_marker, version))
        };
        assert!(!is_rolled_back(0, 8, 6), "a normal restart");
        assert!(is_rolled_back(0, 7, 6) && is_rolled_back(0, 8, 5));
        assert!(!is_rolled_back(0, 0, 6), "the report has no sync marker");
        assert!(!is_rolled_back(1, 1, 1), "the node has already detected the rollback");
        let other_disk = LogPositionReport {
            incarnation: Incarnation(9),
            ..position(0, 1, 1)
        };
        assert!(!recorded.is_ahead_of(&other_disk));

        state.members.get_mut(&NODE).unwrap().rollback_count = 1;
        tracker.record_reports(&state, &report(2, 6));
        assert_eq!(
            tracker.all(),
            [position(1, 2, 6)],
            "positions from before the rollback are discarded"
        );
        assert!(
            tracker.all()[0].is_ahead_of(&position(0, 9, 9)),
            "a second rollback, to before the first"
        );
        tracker.record_reports(&state_with_members(1..=1), &HeartbeatReports::new());
        assert!(tracker.all().is_empty());
    }
}
