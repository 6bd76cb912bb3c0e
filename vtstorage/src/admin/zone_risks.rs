//! Determines whether the cluster would survive the loss of one zone, for the status and the metrics.

use common_cluster::{ClusterState, NodeId, PlacementEntry};
use metrics::{describe_gauge, gauge};
use std::collections::BTreeSet;
use vtstorage_raft::ClusterNode;

/// What the loss of one zone would cost, in addition to the nodes that are already down.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct ZoneRisks {
    /// The zones without which the live voters are no quorum.
    quorum_zones: BTreeSet<String>,
    /// The zones that hold all usable replicas of some spans.
    replica_zones: BTreeSet<String>,
    /// Number of slots with such spans, in any epoch.
    single_zone_slots: usize,
}

impl ZoneRisks {
    /// Returns `None` while the voters or the live nodes are uncertain.
    pub(super) fn current(cluster: &ClusterNode) -> Option<Self> {
        let state = cluster.state()?;
        let view = cluster.consensus();
        let live: BTreeSet<NodeId> = cluster.live_nodes().into_iter().collect();
        (cluster.has_quorum() && !live.is_empty() && !view.changing).then(|| Self::new(&state, &view.voters, &live))
    }

    fn new(state: &ClusterState, voters: &BTreeSet<NodeId>, live: &BTreeSet<NodeId>) -> Self {
        let mut risks = Self::default();
        let zones: BTreeSet<&str> = state.members.values().map(|member| member.zone.as_str()).collect();
        // A cluster within one zone is not meant to survive its loss.
        if zones.len() < 2 {
            return risks;
        }
        let live_member = |node: &NodeId| state.member(*node).filter(|_| live.contains(node));

        let live_voters: Vec<_> = voters.iter().filter_map(live_member).collect();
        for voter in &live_voters {
            let remaining = live_voters.iter().filter(|other| other.zone != voter.zone).count();
            if 2 * remaining <= voters.len() {
                risks.quorum_zones.insert(voter.zone.clone());
            }
        }

        let only_zone = |entry: &PlacementEntry| {
            let mut usable = entry
                .replicas
                .iter()
                .filter_map(live_member)
                .filter(|member| member.in_sync());
            let zone = &usable.next()?.zone;
            usable.all(|member| member.zone == *zone).then(|| zone.clone())
        };
        for history in &state.placement.slots {
            let zones: Vec<String> = history.iter().filter_map(only_zone).collect();
            risks.single_zone_slots += usize::from(!zones.is_empty());
            risks.replica_zones.extend(zones);
        }
        risks
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.quorum_zones.is_empty() {
            warnings.push(format!(
                "the loss of {} would cost the Raft quorum: keep storage nodes running in at least three zones (see \
                 VtZoneHoldsQuorum in docs/runbooks.md)",
                describe_zones(&self.quorum_zones)
            ));
        }
        if self.single_zone_slots > 0 {
            warnings.push(format!(
                "the loss of {} would make spans unreadable, because {} slots have all their available replicas in \
                 one zone: keep at least two replicas, start the nodes that are down, and let rebalancing finish (see \
                 VtZoneHoldsAllReplicas in docs/runbooks.md)",
                describe_zones(&self.replica_zones),
                self.single_zone_slots
            ));
        }
        warnings
    }

    pub(super) fn describe_gauges() {
        describe_gauge!(
            "vt_cluster_quorum_critical_zones",
            "Zones whose loss would cost the Raft quorum; 0 unless the cluster has several zones"
        );
        describe_gauge!(
            "vt_cluster_single_zone_slots",
            "Slots with spans whose live, in-sync replicas are all in one zone; 0 unless the cluster has several zones"
        );
    }

    pub(super) fn update_gauges(&self) {
        gauge!("vt_cluster_quorum_critical_zones").set(self.quorum_zones.len() as f64);
        gauge!("vt_cluster_single_zone_slots").set(self.single_zone_slots as f64);
    }
}

/// Warns if draining `nodes` empties a zone, and leaves too few zones to survive the loss of one.
pub(super) fn drained_zone_warning(state: &ClusterState, nodes: &[NodeId]) -> Option<String> {
    let zones_without = |excluded: &[NodeId]| -> BTreeSet<String> {
        let members = state
            .members
            .values()
            .filter(|member| member.is_active() && !excluded.contains(&member.id));
        members.map(|member| member.zone.clone()).collect()
    };
    let remaining = zones_without(nodes);
    let emptied: BTreeSet<String> = zones_without(&[]).difference(&remaining).cloned().collect();
    (!emptied.is_empty() && remaining.len() < 3).then(|| {
        format!(
            "This drains all of {}. With fewer than three zones, the loss of one can cost the Raft quorum.",
            describe_zones(&emptied)
        )
    })
}

fn describe_zones(zones: &BTreeSet<String>) -> String {
    let describe = |zone: &String| {
        if zone.is_empty() {
            "the nodes without --cluster.zone".to_owned()
        } else {
            format!("zone {zone}")
        }
    };
    zones.iter().map(describe).collect::<Vec<_>>().join(" or ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::Placement;
    use vtstorage_raft::testing::state_with_zones;

    /// Returns the warnings of a cluster in which the nodes 1 to 3 vote, and whose only slot has this history.
    fn warnings(zones: &[&str], history: &[[u64; 2]], down: &[u64]) -> Vec<String> {
        let mut state = state_with_zones(zones);
        let entries = Placement::new(history.iter().map(|replicas| replicas.map(NodeId).to_vec()).collect());
        state.placement.slots = vec![entries.slots.concat()];
        let live = state
            .members
            .keys()
            .copied()
            .filter(|node| !down.contains(&node.0))
            .collect();
        ZoneRisks::new(&state, &(1..=3).map(NodeId).collect(), &live).warnings()
    }

    #[test]
    fn clusters_that_are_spread_or_have_one_zone_get_no_warning() {
        for zones in [["a", "b", "c"], [""; 3], ["a"; 3]] {
            assert!(warnings(&zones, &[[1, 2]], &[]).is_empty());
        }
    }

    #[test]
    fn zone_that_the_quorum_depends_on_is_named() {
        let two_zones = warnings(&["a", "b", "a"], &[[1, 2]], &[]);
        assert!(matches!(&two_zones[..], [only] if only.contains("of zone a would cost the Raft quorum")));
        let outage = warnings(&["a", "b", "c"], &[[1, 2]], &[3]);
        assert!(matches!(&outage[..], [only] if only.contains("of zone a or zone b would cost")));
    }

    #[test]
    fn history_in_one_zone_is_reported_although_the_owners_are_spread() {
        let warnings = warnings(&["a", "b", "c", "a"], &[[1, 4], [1, 2]], &[]);
        assert!(matches!(&warnings[..], [only] if only.contains("of zone a would make spans unreadable")));
    }

    #[test]
    fn draining_the_third_zone_causes_a_warning() {
        let state = state_with_zones(&["a", "a", "b", "c"]);
        assert_eq!(drained_zone_warning(&state, &[NodeId(1)]), None);
        let warning = drained_zone_warning(&state, &[NodeId(1), NodeId(2)]).unwrap();
        assert!(warning.starts_with("This drains all of zone a."), "{warning}");
    }
}
