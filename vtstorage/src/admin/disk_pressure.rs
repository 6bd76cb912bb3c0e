//! Logs and exports metrics when disk pressure moves slots to other nodes or deletes partitions.

use super::capacity::first_day_by_age;
use common_cluster::{ClusterState, NodeId};
use common_model::date::Date;

/// Reports disk pressure. It remembers the last reported state, so that only changes are logged.
#[derive(Debug, Default)]
pub(crate) struct DiskPressureReporter {
    has_disk_pressure: bool,
    /// The first day that the disks have space for.
    oldest_day_with_space: Option<Date>,
}

/// Registers the descriptions of the metrics.
fn describe() {
    metrics::describe_gauge!(
        "vt_cluster_node_crowded",
        "1 while other nodes hold this node's share of the spans because of disk pressure (--cluster.maxDiskUsagePercent)"
    );
    metrics::describe_gauge!(
        "vt_cluster_partitions_deleted_for_room",
        "Partitions within the retention that all nodes have deleted because a disk had too little free space"
    );
}

impl DiskPressureReporter {
    pub(crate) fn new() -> Self {
        describe();
        Self::default()
    }

    /// Must be called with every cluster state.
    pub(crate) fn report(&mut self, state: &ClusterState, node_id: NodeId) {
        self.report_moved_slots(state, node_id);
        self.report_deleted_partitions(state);
    }

    fn report_moved_slots(&mut self, state: &ClusterState, node_id: NodeId) {
        let has_disk_pressure = state.member(node_id).is_some_and(|member| member.disk_pressure);
        metrics::gauge!("vt_cluster_node_crowded").set(f64::from(u8::from(has_disk_pressure)));
        match (
            std::mem::replace(&mut self.has_disk_pressure, has_disk_pressure),
            has_disk_pressure,
        ) {
            (false, true) => tracing::warn!(
                "disk pressure (--cluster.maxDiskUsagePercent): other nodes are taking over this node's share of the \
                 spans. The node gets its share back automatically when it has enough free disk space"
            ),
            (true, false) => tracing::info!("disk pressure has ended: this node gets its share of the spans again"),
            _ => {}
        }
    }

    fn report_deleted_partitions(&mut self, state: &ClusterState) {
        let Some(oldest_day_by_age) = first_day_by_age(state) else {
            return;
        };
        let deleted_early = state.oldest_day_by_space.days_since(oldest_day_by_age);
        metrics::gauge!("vt_cluster_partitions_deleted_for_room").set(f64::from(deleted_early));
        let previous = self.oldest_day_with_space.replace(state.oldest_day_by_space);
        if deleted_early > 0 && previous.is_some_and(|previous| previous < state.oldest_day_by_space) {
            tracing::warn!(
                oldest_day = %state.oldest_day_by_space,
                early = deleted_early,
                "all nodes are deleting the oldest partitions before their retention ends: a node exceeds its \
                 --retention.maxDisk limit, and the other nodes have too little free disk space for its spans"
            );
        }
    }
}
