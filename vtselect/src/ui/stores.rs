//! Collects the state of the stores: the one in this process, or those on the nodes of a cluster.

use super::{UiProcessInfo, UiStorageBackend};
use common_cluster::{
    ClusterMember, ClusterState, ClusterView as _, HeartbeatReport, HeartbeatReports, MemberState, NodeId,
    ReplicationStatus, Slot, StoreStats, pending_replica_changes, replication_status,
};
use common_server::rpc::NodeHandshake;
use serde::Serialize;
use std::time::Duration;

/// The state of all stores at one point in time.
#[derive(Debug, Default)]
pub(super) struct StoresSnapshot {
    pub(super) nodes: Vec<UiNodeStatus>,
    /// Replication status of all spans. A standalone store never has missing replicas
    pub(super) replication: ReplicationStatus,
}

/// The status of one storage node.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct UiNodeStatus {
    /// The node's address; empty if the store is in this process
    pub(super) name: String,
    pub(super) zone: String,
    pub(super) release: Option<String>,
    /// `None` if the node does not respond
    pub(super) commit: Option<String>,
    /// True if the node responds
    pub(super) is_live: bool,
    /// True if the node has all acknowledged writes
    pub(super) is_in_sync: bool,
    /// `active`, `draining` or `away` (down)
    pub(super) state: &'static str,
    /// Store statistics, if the node reports them
    pub(super) store: Option<StoreStats>,
    pub(super) days_until_full: Option<f64>,
    /// The fraction of all new spans that the node receives. `None` while it also grows through hints or rebalancing
    #[serde(skip)]
    pub(super) share: Option<f64>,
}

/// A member's response to a status probe; `None` if it does not respond.
type MemberProbeResult = Option<(NodeHandshake, Option<StoreStats>)>;

impl StoresSnapshot {
    pub(super) async fn collect(process: &UiProcessInfo) -> Self {
        let retention = process.retention(None).map_or(f64::INFINITY, to_days);
        match &process.storage {
            UiStorageBackend::Local { stats, .. } => Self {
                nodes: vec![local_node(stats(), retention)],
                replication: ReplicationStatus::default(),
            },
            UiStorageBackend::Cluster(view) => {
                let probes = view.member_statuses().await;
                let state = view.state();
                state.map_or_else(Self::default, |state| cluster_snapshot(&state, probes, retention))
            }
        }
    }
}

pub(super) fn to_days(period: Duration) -> f64 {
    period.as_secs_f64() / 86_400.0
}

fn local_node(store: StoreStats, retention: f64) -> UiNodeStatus {
    UiNodeStatus {
        release: Some(env!("CARGO_PKG_VERSION").to_owned()),
        commit: Some(common_base::version::commit().to_owned()),
        is_live: true,
        is_in_sync: true,
        state: "active",
        store: Some(store),
        days_until_full: store.days_until_full(retention),
        share: Some(1.0),
        ..UiNodeStatus::default()
    }
}

fn cluster_snapshot(
    state: &ClusterState,
    probes: Vec<(ClusterMember, MemberProbeResult)>,
    retention: f64,
) -> StoresSnapshot {
    let report = |store: Option<StoreStats>| HeartbeatReport {
        corrupt_items: store.map_or(0, |store| store.damaged),
        ..HeartbeatReport::default()
    };
    let reports: HeartbeatReports = probes
        .iter()
        .filter_map(|(member, probe)| Some((member.id, report(probe.as_ref()?.1))))
        .collect();
    let nodes = probes.into_iter().map(|(member, probe)| {
        let (handshake, store) = probe.map_or((None, None), |(handshake, store)| (Some(handshake), store));
        let is_in_sync = handshake.is_some() && member.in_sync() && !member.stopped;
        UiNodeStatus {
            is_live: handshake.is_some(),
            is_in_sync,
            state: match member.state {
                MemberState::Active => "active",
                MemberState::Draining => "draining",
                MemberState::Down => "away",
            },
            release: handshake.as_ref().map(|handshake| handshake.release.clone()),
            commit: handshake.map(|handshake| handshake.commit),
            store,
            days_until_full: store.and_then(|store| store.days_until_full(retention)),
            share: ingestion_share(state, member.id).filter(|_| is_in_sync),
            name: member.addr,
            zone: member.zone,
        }
    });
    StoresSnapshot {
        nodes: nodes.collect(),
        replication: replication_status(state, &reports),
    }
}

/// Returns the fraction of all new spans that go to a node. `None` if none do, or if older spans have yet to be moved
/// to it.
fn ingestion_share(state: &ClusterState, node: NodeId) -> Option<f64> {
    let slot_count = state.settings.slots;
    let owned = (0..slot_count).map(Slot);
    let owned = owned.filter(|slot| state.placement.owners(*slot).contains(&node));
    let mut count = 0u16;
    for slot in owned {
        // Entries without replicas are lost, so nothing will be moved from them.
        let entries = state.placement.history(slot).iter();
        let mut lacking = entries.filter(|entry| !entry.replicas.is_empty() && !entry.replicas.contains(&node));
        if lacking.any(|entry| pending_replica_changes(state, &HeartbeatReports::new(), slot, entry) > 0) {
            return None;
        }
        count += 1;
    }
    (count > 0).then(|| f64::from(count) / f64::from(slot_count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_cluster::{ClusterId, ClusterSettings, Incarnation, NewMember, Placement, PlacementEntry, StaleMarker};
    use common_model::date::Date;
    use common_model::ids::Epoch;

    fn handshake(node: NodeId) -> NodeHandshake {
        NodeHandshake {
            protocol: 1,
            release: "1.2.3".to_owned(),
            commit: "1a2b3c4d".to_owned(),
            node,
            zone: String::new(),
            incarnation: Incarnation(1),
            cluster: None,
            version: 1,
            schemas: Vec::new(),
            seen: Vec::new(),
        }
    }

    /// Three nodes and four slots, with two replicas of each span.
    fn state() -> ClusterState {
        let settings = ClusterSettings {
            replication_factor: 2,
            slots: 4,
            retention_seconds: 86_400,
        };
        let mut state = ClusterState::new(ClusterId(1), settings);
        for id in 1..=3 {
            let new = NewMember {
                id: NodeId(id),
                addr: format!("s{id}:1"),
                zone: String::new(),
                incarnation: Incarnation(id.into()),
            };
            state.members.insert(NodeId(id), new.into());
        }
        let owners = [[1, 2], [2, 3], [3, 1], [1, 2]].map(|pair| pair.map(NodeId).to_vec());
        state.placement = Placement::new(owners.into());
        state
    }

    fn snapshot(state: &ClusterState, down_node: Option<u64>) -> StoresSnapshot {
        let probe = |member: &ClusterMember| {
            if down_node == Some(member.id.0) {
                None
            } else {
                Some((handshake(member.id), Some(StoreStats::default())))
            }
        };
        let probes = state.members.values().map(|member| (member.clone(), probe(member)));
        cluster_snapshot(state, probes.collect(), 1.0)
    }

    fn shares(stores: &StoresSnapshot) -> Vec<Option<f64>> {
        stores.nodes.iter().map(|node| node.share).collect()
    }

    #[test]
    fn nodes_that_are_catching_up_have_no_ingestion_share() {
        let mut state = state();
        let stores = snapshot(&state, None);
        assert_eq!(shares(&stores), [Some(0.75), Some(0.75), Some(0.5)]);
        assert!(stores.replication.is_fully_replicated(), "{:?}", stores.replication);

        let stores = snapshot(&state, Some(3));
        assert_eq!(shares(&stores), [Some(0.75), Some(0.75), None]);
        assert_eq!(
            (
                stores.replication.under_replicated_slots().len(),
                stores.nodes[2].is_live
            ),
            (2, false)
        );

        // The second node is back but stale, and a slot is moving to the third.
        state.members.get_mut(&NodeId(2)).unwrap().stale_marker = Some(StaleMarker {
            generation: 1,
            closing: false,
        });
        state.placement.slots[0].push(PlacementEntry {
            from: Epoch(2),
            replicas: vec![NodeId(1), NodeId(3)],
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        });
        let stores = snapshot(&state, None);
        assert_eq!(shares(&stores), [Some(0.75), None, None]);
        assert_eq!(
            (stores.replication.misplaced_count(), stores.nodes[1].is_in_sync),
            (1, false)
        );
    }
}
