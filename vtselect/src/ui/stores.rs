//! The stores and how they are: the one in this process, or those of a cluster's nodes.

use super::{Program, Storage};
use common::cluster::{
    ClusterState, ClusterView as _, Copies, Member, MemberState, NodeId, Report, Reports, Slot, StoreFigures, copies,
};
use common::rpc::Greeting;
use serde::Serialize;
use std::time::Duration;

/// All stores at a moment.
#[derive(Debug, Default)]
pub(super) struct Stores {
    pub(super) nodes: Vec<Node>,
    /// How the copies of all spans stand. Of one store none can be missing
    pub(super) copies: Copies,
}

/// A store.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Node {
    /// Its address; empty where the store is in this process
    pub(super) name: String,
    pub(super) zone: String,
    pub(super) release: Option<String>,
    /// It answers
    pub(super) is_live: bool,
    /// It misses nothing that was acknowledged
    pub(super) is_in_sync: bool,
    /// `active`, `draining` or `away`
    pub(super) state: &'static str,
    /// Where it tells
    pub(super) store: Option<StoreFigures>,
    pub(super) days_until_full: Option<f64>,
    /// The part of all new spans that it gets. `None` while it also grows by others: by what it missed, or by what is moved to it
    #[serde(skip)]
    pub(super) share: Option<f64>,
}

/// What a member says of itself; `None` if it does not answer.
type Look = Option<(Greeting, Option<StoreFigures>)>;

impl Stores {
    pub(super) async fn look(program: &Program) -> Self {
        let retention = program.retention(None).map_or(f64::INFINITY, days);
        match &program.storage {
            Storage::Here { figures, .. } => Self {
                nodes: vec![here(figures(), retention)],
                copies: Copies::default(),
            },
            Storage::Cluster(view) => {
                let looks = view.look().await;
                let state = view.state();
                state.map_or_else(Self::default, |state| of_cluster(&state, looks, retention))
            }
        }
    }
}

pub(super) fn days(period: Duration) -> f64 {
    period.as_secs_f64() / 86_400.0
}

fn here(store: StoreFigures, retention: f64) -> Node {
    Node {
        release: Some(env!("CARGO_PKG_VERSION").to_owned()),
        is_live: true,
        is_in_sync: true,
        state: "active",
        store: Some(store),
        days_until_full: store.days_until_full(retention),
        share: Some(1.0),
        ..Node::default()
    }
}

fn of_cluster(state: &ClusterState, looks: Vec<(Member, Look)>, retention: f64) -> Stores {
    let report = |store: Option<StoreFigures>| Report {
        damaged: store.map_or(0, |store| store.damaged),
        ..Report::default()
    };
    let reports: Reports = looks
        .iter()
        .filter_map(|(member, look)| Some((member.id, report(look.as_ref()?.1))))
        .collect();
    let nodes = looks.into_iter().map(|(member, look)| {
        let (greeting, store) = look.map_or((None, None), |(greeting, store)| (Some(greeting), store));
        let is_in_sync = greeting.is_some() && member.in_sync() && !member.stopped;
        Node {
            is_live: greeting.is_some(),
            is_in_sync,
            state: match member.state {
                MemberState::Active => "active",
                MemberState::Draining => "draining",
                MemberState::Away => "away",
            },
            release: greeting.map(|greeting| greeting.release),
            store,
            days_until_full: store.and_then(|store| store.days_until_full(retention)),
            share: share(state, member.id).filter(|_| is_in_sync),
            name: member.addr,
            zone: member.zone,
        }
    });
    Stores {
        nodes: nodes.collect(),
        copies: copies(state, &reports),
    }
}

/// The part of all new spans that go to a node. `None` if none do, or if older ones have yet to be moved there.
fn share(state: &ClusterState, node: NodeId) -> Option<f64> {
    let all = state.settings.slots;
    let owned = (0..all).map(Slot);
    let owned = owned.filter(|slot| state.placement.owners(*slot).contains(&node));
    let mut count = 0u16;
    for slot in owned {
        // What is lost will not come.
        let mut older = state.placement.stretches(slot).map(|(_, entry)| &entry.replicas);
        if older.any(|replicas| !replicas.is_empty() && !replicas.contains(&node)) {
            return None;
        }
        count += 1;
    }
    (count > 0).then(|| f64::from(count) / f64::from(all))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::cluster::{ClusterId, Incarnation, Mark, NewMember, Placement, PlacementEntry, Settings};
    use common::ids::Epoch;

    fn greeting(node: NodeId) -> Greeting {
        Greeting {
            protocol: 1,
            release: "1.2.3".to_owned(),
            node,
            zone: String::new(),
            incarnation: Incarnation(1),
            cluster: None,
            version: 1,
            schemas: Vec::new(),
            seen: Vec::new(),
        }
    }

    /// Three nodes with two copies of each span, in four slots.
    fn state() -> ClusterState {
        let settings = Settings {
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

    fn look(state: &ClusterState, away: Option<u64>) -> Stores {
        let look = |member: &Member| match away == Some(member.id.0) {
            true => None,
            false => Some((greeting(member.id), Some(StoreFigures::default()))),
        };
        let looks = state.members.values().map(|member| (member.clone(), look(member)));
        of_cluster(state, looks.collect(), 1.0)
    }

    fn shares(stores: &Stores) -> Vec<Option<f64>> {
        stores.nodes.iter().map(|node| node.share).collect()
    }

    #[test]
    fn nodes_that_fetch_spans_do_not_say_what_is_new() {
        let mut state = state();
        let stores = look(&state, None);
        assert_eq!(shares(&stores), [Some(0.75), Some(0.75), Some(0.5)]);
        assert!(stores.copies.are_complete(), "{:?}", stores.copies);

        let stores = look(&state, Some(3));
        assert_eq!(shares(&stores), [Some(0.75), Some(0.75), None]);
        assert_eq!((stores.copies.short_slots().len(), stores.nodes[2].is_live), (2, false));

        // The second one is back and misses something; a slot moves to the third.
        state.members.get_mut(&NodeId(2)).unwrap().mark = Some(Mark {
            generation: 1,
            closing: false,
        });
        state.placement.slots[0].push(PlacementEntry {
            from: Epoch(2),
            replicas: vec![NodeId(1), NodeId(3)],
            after_day: 0,
            lost: 0,
        });
        let stores = look(&state, None);
        assert_eq!(shares(&stores), [Some(0.75), None, None]);
        assert_eq!((stores.copies.left(), stores.nodes[1].is_in_sync), (1, false));
    }
}
