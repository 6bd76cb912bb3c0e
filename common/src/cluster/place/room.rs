//! Which nodes own no slots for want of room on their disks, and when days have to make room instead: pure.
//!
//! A node whose disk fills up gives all its slots to the others if they have room for what it holds, as if it were drained. It
//! gets its share again when there is room for that. What it holds itself does not count there: that is gone when its slots are,
//! and they would go back and forth.
//!
//! It is all or nothing, and shares do not follow the sizes of disks. What a node holds none of any more is dropped without
//! rewriting blocks, for which a full disk has no room; sizes change with each file on a disk, and spans would move each time;
//! and the largest disk would get most of the work.

use crate::cluster::{ClusterState, Member, MemberState, NodeId, Report, Reports};
use std::cmp::Reverse;

/// What a node says of its disk, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Room {
    /// Size of the disk
    pub disk: u64,
    /// What spans take
    pub data: u64,
    /// What spans may take at most, by the node's flags, and beside the files of others
    pub limit: u64,
    /// What files of others take
    pub foreign: u64,
}

impl Room {
    /// Spans take more than they may.
    pub fn is_short(self) -> bool {
        self.data >= self.limit
    }

    /// Files of others, in thousandths of the disk.
    fn foreign_permille(self) -> u32 {
        let permille = u128::from(self.foreign) * 1_000 / u128::from(self.disk.max(1));
        u32::try_from(permille.min(1_000)).unwrap_or(1_000)
    }
}

/// So much of its disk must be free for spans before a node gets slots again, so that it does not lose them at once.
const SPARE: u64 = 20;

/// The files of others that all nodes have, in thousandths of their disks: those of the system, say. What one host has beyond
/// that is no reason to delete days on all. `None` where no node says, or not all do that are expected: a host that is heard
/// alone, while the others are restarted, would pass for all.
pub fn foreign_on_all(state: &ClusterState, reports: &Reports) -> Option<u32> {
    let mut expected = state
        .members
        .values()
        .filter(|member| member.state != MemberState::Away);
    let is_alone = reports.len() == 1 && state.members.len() > 1;
    if is_alone || expected.any(|member| !reports.contains_key(&member.id)) {
        return None;
    }
    let rooms = reports.values().filter_map(|report| report.room);
    rooms.map(Room::foreign_permille).min()
}

/// Whether a node whose disk has no room for all days may ask for the deletion of the oldest ones: it owns slots, and the others
/// have no room for them. While one of them is away, that is not known: then the node waits until it can store nothing more.
pub fn must_drop_days(state: &ClusterState, reports: &Reports, node: NodeId) -> bool {
    let Some(own) = state.member(node).filter(|own| !own.crowded) else {
        return false;
    };
    let sharing = Sharing::of(state, reports);
    let are_all_here = sharing.members.iter().all(|member| reports.contains_key(&member.id));
    (own.full || are_all_here) && !sharing.can_do_without(&[node])
}

/// The next node that gives up its slots for want of room (`true`), or gets its share again (`false`).
pub fn next_crowded(state: &ClusterState, reports: &Reports) -> Option<(NodeId, bool)> {
    // Who has just become the leader knows of nobody.
    if reports.is_empty() {
        return None;
    }
    let sharing = Sharing::of(state, reports);
    let back = sharing.next_back().map(|node| (node, false));
    back.or_else(|| sharing.next_crowded().map(|node| (node, true)))
}

/// The members that have their share of the slots.
struct Sharing<'a> {
    state: &'a ClusterState,
    reports: &'a Reports,
    members: Vec<&'a Member>,
}

impl<'a> Sharing<'a> {
    fn of(state: &'a ClusterState, reports: &'a Reports) -> Self {
        Self {
            state,
            reports,
            members: state.members.values().filter(|member| member.takes_share()).collect(),
        }
    }

    fn room(&self, member: &Member) -> Option<Room> {
        self.reports.get(&member.id).and_then(|report: &Report| report.room)
    }

    fn is_short(&self, member: &Member) -> bool {
        member.full || self.room(member).is_some_and(Room::is_short)
    }

    fn copies(&self) -> usize {
        self.state.settings.replication_factor.into()
    }

    /// Whether the others have room for what these nodes hold, and are enough to have all copies.
    fn can_do_without(&self, leaving: &[NodeId]) -> bool {
        let (leaving, staying): (Vec<&Member>, Vec<&Member>) =
            self.members.iter().partition(|member| leaving.contains(&member.id));
        let given: u64 = leaving
            .iter()
            .filter_map(|member| self.room(member))
            .map(|room| room.data)
            .sum();
        let each = given / staying.len().max(1) as u64;
        let has_room = |member: &&&Member| {
            let room = self.room(member).filter(|_| !member.full);
            room.is_some_and(|room| room.data.saturating_add(each) < room.limit)
        };
        staying.iter().filter(has_room).count() == staying.len() && staying.len() >= self.copies()
    }

    /// The fullest node, if all that are short of room can give up their slots.
    fn next_crowded(&self) -> Option<NodeId> {
        let short = self.members.iter().filter(|member| self.is_short(member));
        let mut short: Vec<&Member> = short.copied().collect();
        short.sort_by_key(|member| {
            let room = self.room(member).unwrap_or_default();
            Reverse((member.full, room.data.saturating_sub(room.limit)))
        });
        let nodes: Vec<NodeId> = short.iter().map(|member| member.id).collect();
        let first = nodes.first().copied()?;
        self.can_do_without(&nodes).then_some(first)
    }

    /// A node that has room for its share again, or without which there are too few for all copies.
    fn next_back(&self) -> Option<NodeId> {
        let active = self.state.members.values().filter(|member| member.is_active());
        let crowded = active.filter(|member| member.crowded);
        let roomiest = crowded.max_by_key(|member| {
            let room = self.room(member).unwrap_or_default();
            (!member.full, room.limit.saturating_sub(room.data))
        })?;
        let is_needed = self.members.len() < self.copies();
        (is_needed || self.has_room_for_share(roomiest)).then_some(roomiest.id)
    }

    fn has_room_for_share(&self, member: &Member) -> bool {
        let Some(room) = self.room(member).filter(|_| !member.full) else {
            return false;
        };
        let held = self.members.iter().filter_map(|member| self.room(member));
        let all = held.map(|room| room.data).sum::<u64>().saturating_add(room.data);
        let share = all / (self.members.len() as u64 + 1);
        // Where the others are short of room themselves, each bit helps.
        let needed = match self.members.iter().any(|member| self.is_short(member)) {
            true => share,
            false => share.saturating_add(share / 4),
        };
        room.limit > needed && room.limit >= room.data.saturating_add(room.disk / SPARE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{ClusterId, Command, Incarnation, Level, NewMember, Settings, apply};
    use proptest::prelude::*;

    const DISK: u64 = 1_000;

    /// A cluster of nodes whose spans may take up to 850 of 1,000 bytes, beside the files of others.
    struct Cluster {
        state: Option<ClusterState>,
        data: Vec<u64>,
        foreign: Vec<u64>,
    }

    impl Cluster {
        fn new(copies: u8, data: &[u64]) -> Self {
            let settings = Settings {
                replication_factor: copies,
                slots: 64,
                retention_seconds: 1,
            };
            let member = |id: u64| NewMember {
                id: NodeId(id),
                addr: format!("n{id}:1"),
                zone: String::new(),
                incarnation: Incarnation(1),
            };
            let state = ClusterState {
                members: (0..data.len() as u64)
                    .map(|id| (NodeId(id), member(id).into()))
                    .collect(),
                level: Level::NEWEST,
                ..ClusterState::new(ClusterId(1), settings)
            };
            Self {
                state: Some(state),
                data: data.to_vec(),
                foreign: vec![0; data.len()],
            }
        }

        fn reports(&self) -> Reports {
            let room = |(data, foreign): (&u64, &u64)| Room {
                disk: DISK,
                data: *data,
                limit: 850u64.saturating_sub(*foreign),
                foreign: *foreign,
            };
            let rooms = self.data.iter().zip(&self.foreign).map(room);
            let report = |room| Report {
                room: Some(room),
                ..Report::default()
            };
            (0..).map(NodeId).zip(rooms.map(report)).collect()
        }

        /// Nodes give up slots and get them, and what they hold follows, until nothing changes. Who has none then.
        fn settle(&mut self) -> Vec<u64> {
            for _ in 0..20 {
                let state = self.state.as_ref().unwrap();
                let Some((node, crowded)) = next_crowded(state, &self.reports()) else {
                    let crowded = state.members.values().filter(|member| member.crowded);
                    return crowded.map(|member| member.id.0).collect();
                };
                apply(&mut self.state, &Command::SetCrowded { node, crowded }).unwrap();
                let state = self.state.as_ref().unwrap();
                let shares: Vec<bool> = state.members.values().map(|member| !member.crowded).collect();
                let each = self.data.iter().sum::<u64>() / shares.iter().filter(|shares| **shares).count() as u64;
                self.data = shares.iter().map(|shares| if *shares { each } else { 0 }).collect();
            }
            panic!("slots go back and forth");
        }

        fn must_drop_days(&self, node: u64) -> bool {
            must_drop_days(self.state.as_ref().unwrap(), &self.reports(), NodeId(node))
        }
    }

    #[test]
    fn a_disk_that_others_fill_gives_its_slots_away_until_they_are_gone() {
        let mut cluster = Cluster::new(2, &[200, 200, 200]);
        assert_eq!(cluster.settle(), [0u64; 0]);
        cluster.foreign[1] = 700;
        assert!(!cluster.must_drop_days(1));
        assert_eq!(cluster.settle(), [1]);
        assert!(!cluster.must_drop_days(1), "it is about to have none");
        cluster.foreign[1] = 400;
        assert_eq!(cluster.settle(), [0u64; 0]);
    }

    #[test]
    fn where_all_disks_fill_up_nothing_moves_and_days_make_room() {
        let mut cluster = Cluster::new(2, &[860, 840, 830]);
        assert_eq!(cluster.settle(), [0u64; 0]);
        assert!(cluster.must_drop_days(0));
    }

    #[test]
    fn no_day_goes_because_a_node_with_room_is_away_for_a_moment() {
        let mut cluster = Cluster::new(2, &[860, 100, 100]);
        let mut reports = cluster.reports();
        reports.remove(&NodeId(2));
        let must_drop = |cluster: &Cluster| must_drop_days(cluster.state.as_ref().unwrap(), &reports, NodeId(0));
        assert!(!must_drop(&cluster));
        let full = Command::SetFull {
            node: NodeId(0),
            full: true,
        };
        apply(&mut cluster.state, &full).unwrap();
        assert!(must_drop(&cluster), "it cannot wait any longer");
    }

    #[test]
    fn there_stay_as_many_nodes_as_copies() {
        let mut cluster = Cluster::new(3, &[100, 100, 100]);
        cluster.foreign[0] = 900;
        assert_eq!(cluster.settle(), [0u64; 0]);
        let mut cluster = Cluster::new(2, &[100, 100, 100]);
        cluster.foreign[0] = 900;
        assert_eq!(cluster.settle(), [0]);
        let drain = Command::Drain { node: NodeId(1) };
        apply(&mut cluster.state, &drain).unwrap();
        assert_eq!(cluster.settle(), [0u64; 0], "now it is needed");
    }

    #[test]
    fn a_disk_that_is_full_at_once_gives_its_slots_away_before_any_span_is_counted() {
        let mut cluster = Cluster::new(2, &[0, 0, 0]);
        cluster.foreign[2] = 1_000;
        let full = Command::SetFull {
            node: NodeId(2),
            full: true,
        };
        apply(&mut cluster.state, &full).unwrap();
        assert_eq!(cluster.settle(), [2]);
    }

    #[test]
    fn what_all_hosts_have_beside_spans_counts_and_what_one_has_does_not() {
        let mut cluster = Cluster::new(2, &[10, 10, 10]);
        cluster.foreign = vec![100, 900, 150];
        let (mut reports, mut state) = (cluster.reports(), cluster.state.unwrap());
        assert_eq!(foreign_on_all(&state, &reports), Some(100));
        for (node, without_it) in [(NodeId(0), Some(150)), (NodeId(2), None)] {
            reports.remove(&node);
            assert_eq!(foreign_on_all(&state, &reports), None, "it may only be restarted");
            state.members.get_mut(&node).unwrap().state = MemberState::Away;
            assert_eq!(foreign_on_all(&state, &reports), without_it);
        }
    }

    proptest! {
        #[test]
        fn slots_never_go_back_and_forth(
            copies in 1u8..4,
            disks in prop::collection::vec((0u64..900, 0u64..1_000), 1..8),
        ) {
            let data: Vec<u64> = disks.iter().map(|(data, _)| *data).collect();
            let mut cluster = Cluster::new(copies, &data);
            cluster.foreign = disks.iter().map(|(_, foreign)| *foreign).collect();
            let crowded = cluster.settle();
            prop_assert!(data.len() - crowded.len() >= usize::from(copies).min(data.len()));
        }
    }
}
