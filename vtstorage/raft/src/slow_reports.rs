//! Counts the reports of slow nodes that pass through this node, from which the leader knows that they are still slow.
//! A renewal must not change the cluster state, because a backup needs one version for as long as its snapshots take.

use crate::core::ClusterCore;
use common_cluster::{ClusterCommand, NodeId, NodeOperation, SlownessChange};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The number of reports per member and operation since the process started.
#[derive(Default)]
pub(crate) struct SlowReportCounts(Mutex<BTreeMap<(NodeId, NodeOperation), u64>>);

impl SlowReportCounts {
    pub(crate) fn get(&self, node: NodeId, operation: NodeOperation) -> u64 {
        self.0.lock().get(&(node, operation)).copied().unwrap_or(0)
    }
}

impl ClusterCore {
    /// Counts `command` if it reports a member as slow.
    pub(crate) fn count_slow_report(&self, command: &ClusterCommand) {
        if let ClusterCommand::Slowness {
            node,
            change: SlownessChange::Report(operation),
        } = command
            && self.state().is_some_and(|state| state.member(*node).is_some())
        {
            *self.slow_reports.0.lock().entry((*node, *operation)).or_default() += 1;
        }
    }
}
