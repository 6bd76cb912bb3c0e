//! Tells the log, and whoever watches, when a disk without room has moved slots or deletes days.

use common::cluster::{ClusterState, NodeId};
use common::date::Date;

/// What was said last.
#[derive(Debug, Default)]
pub(super) struct Told {
    is_crowded: bool,
    /// The first day that disks have room for
    oldest_day_with_room: Option<u32>,
}

/// Says what the metrics mean.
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

impl Told {
    pub(super) fn new() -> Self {
        describe();
        Self::default()
    }

    /// To be called with each state.
    pub(super) fn tell(&mut self, state: &ClusterState, own: NodeId) {
        self.tell_of_slots(state, own);
        self.tell_of_days(state);
    }

    fn tell_of_slots(&mut self, state: &ClusterState, own: NodeId) {
        let is_crowded = state.member(own).is_some_and(|member| member.crowded);
        metrics::gauge!("vt_cluster_node_crowded").set(f64::from(u8::from(is_crowded)));
        match (std::mem::replace(&mut self.is_crowded, is_crowded), is_crowded) {
            (false, true) => tracing::warn!(
                "disk pressure (--cluster.maxDiskUsagePercent): other nodes are taking over this node's share of the \
                 spans. The node gets its share back automatically when it has enough free disk space"
            ),
            (true, false) => tracing::info!("disk pressure has ended: this node gets its share of the spans again"),
            _ => {}
        }
    }

    fn tell_of_days(&mut self, state: &ClusterState) {
        let Some(today) = state.today else { return };
        let own = state.tenants.iter().filter_map(|(_, days)| days.policy.retention_days);
        let by_age = (own.map(|days| today.saturating_sub(days))).fold(state.settings.oldest_day(today), u32::min);
        let early = state.oldest_day_with_room.saturating_sub(by_age);
        metrics::gauge!("vt_cluster_partitions_deleted_for_room").set(f64::from(early));
        let before = self.oldest_day_with_room.replace(state.oldest_day_with_room);
        if early > 0 && before.is_some_and(|before| before < state.oldest_day_with_room) {
            tracing::warn!(
                oldest_day = %Date(state.oldest_day_with_room),
                early,
                "all nodes are deleting the oldest partitions before their retention ends: a node exceeds its \
                 --retention.maxDisk limit, and the other nodes have too little free disk space for its spans"
            );
        }
    }
}
