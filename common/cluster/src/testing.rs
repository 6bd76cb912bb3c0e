//! An in-memory model of a cluster for testing placement and rebalancing. Its nodes hold spans as real nodes do, and
//! steps can run in any order.

use super::*;
use common_model::date::Date;
use common_model::ids::Epoch;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const SLOTS: u16 = 8;
pub(super) const NODES: u64 = 5;
pub(super) const LIMITS: RebalanceLimits = RebalanceLimits { per_node: 2, slots: 3 };

pub(super) fn new_member(id: u64, incarnation: u128) -> NewMember {
    NewMember {
        id: NodeId(id),
        addr: format!("node-{id}:1"),
        zone: String::new(),
        incarnation: Incarnation(incarnation),
    }
}

/// A span, reduced to its slot, its epoch and a sequence number. Only its presence on a node matters.
pub(super) type ModelSpan = (Slot, Epoch, u32);

/// A model of a cluster: writes go to all owners, transfers copy spans, and nodes drop the spans that they are no
/// longer replicas of.
pub(super) struct ClusterModel {
    pub(super) state: Option<ClusterState>,
    pub(super) held: BTreeMap<NodeId, BTreeSet<ModelSpan>>,
    /// The spans that each running transfer has copied so far.
    pub(super) copied: BTreeMap<u64, BTreeSet<ModelSpan>>,
    pub(super) written: BTreeSet<ModelSpan>,
    /// Spans whose replicas were all on lost disks.
    pub(super) lost: BTreeSet<ModelSpan>,
    pub(super) last_write: u32,
}

impl ClusterModel {
    pub(super) fn new(replication_factor: u8, nodes: u64) -> Self {
        let settings = ClusterSettings {
            replication_factor,
            slots: SLOTS,
            retention_seconds: 3600,
        };
        let members: Vec<NewMember> = (1..=nodes).map(|id| new_member(id, 1)).collect();
        let mut state = None;
        let owners = vec![vec![NodeId(1)]; usize::from(SLOTS)];
        let init = ClusterCommand::Init {
            cluster: ClusterId(7),
            settings,
            members,
            owners,
            standalone: Some(NodeId(1)),
            last_day: Date(100),
            closed_before: None,
        };
        apply(&mut state, &init).unwrap();
        let mut model = Self {
            state,
            held: BTreeMap::new(),
            copied: BTreeMap::new(),
            written: BTreeSet::new(),
            lost: BTreeSet::new(),
            last_write: 0,
        };
        model.write();
        model
    }

    pub(super) fn state(&self) -> &ClusterState {
        self.state.as_ref().unwrap()
    }

    pub(super) fn run(&mut self, command: &ClusterCommand) -> Result<Vec<ClusterEvent>, CommandRejection> {
        let before = self.state.clone();
        let applied = apply(&mut self.state, command);
        if applied.is_err() {
            assert_eq!(self.state, before, "{command:?}");
        }
        Ok(applied?.events)
    }

    /// Writes one span to each slot, under the current epoch.
    pub(super) fn write(&mut self) {
        let state = self.state().clone();
        self.last_write += 1;
        for slot in (0..SLOTS).map(Slot) {
            let span = (slot, state.epoch, self.last_write);
            self.written.insert(span);
            for owner in state.placement.owners(slot) {
                self.held.entry(*owner).or_default().insert(span);
            }
        }
    }

    pub(super) fn update_placement(&mut self) {
        let state = self.state();
        let owners = next_placement(state, state.members.values());
        let epoch = state.epoch;
        let last_day = Date(100);
        let _ = self.run(&ClusterCommand::Place {
            epoch,
            owners,
            last_day,
        });
    }

    /// Performs the leader's periodic work: updates the placement, plans transfers and releases surplus replicas.
    pub(super) fn leader_tick(&mut self) {
        self.update_placement();
        let plan = plan_rebalancing(self.state(), LIMITS, &HeartbeatReports::new(), |_| true);
        self.run(&ClusterCommand::PlanTransfers(plan.begin))
            .map(drop)
            .unwrap_or_else(|rejection| assert_eq!(rejection, CommandRejection::Paused));
        for ReplicaRelease { slots, epochs, node } in plan.release {
            let _ = self.run(&ClusterCommand::Release { slots, epochs, node });
        }
    }

    pub(super) fn seal(&mut self) {
        let epoch = Epoch(self.state().epoch.0 - 1);
        self.run(&ClusterCommand::Seal { epoch }).unwrap();
    }

    pub(super) fn nth_transfer(&self, nth: usize) -> Option<SlotTransfer> {
        let running = &self.state().transfers.running;
        running.values().nth(nth % running.len().max(1)).cloned()
    }

    /// The target of a transfer discards what it has copied and starts over.
    pub(super) fn begin(&mut self, nth: usize) {
        let Some(transfer) = self.nth_transfer(nth) else { return };
        if self.run(&ClusterCommand::BeginTransfer { id: transfer.id }).is_ok() {
            self.copied.remove(&transfer.id);
        }
    }

    pub(super) fn copy(&mut self, nth: usize) {
        let Some(transfer) = self.nth_transfer(nth).filter(|transfer| transfer.attempt > 0) else {
            return;
        };
        let in_extent = |span: &&ModelSpan| {
            transfer.spec.slots.contains(span.0)
                && (transfer.spec.epochs.0..=transfer.spec.epochs.1).contains(&span.1.placement_epoch())
        };
        let held = self.held.get(&transfer.spec.from).into_iter().flatten();
        let copied: BTreeSet<ModelSpan> = held.filter(in_extent).copied().collect();
        self.copied.insert(transfer.id, copied);
    }

    pub(super) fn complete(&mut self, nth: usize) {
        let Some(transfer) = self.nth_transfer(nth) else { return };
        let Some(copied) = self.copied.get(&transfer.id).cloned() else {
            return;
        };
        let id = transfer.id;
        let attempt = transfer.attempt;
        if self.run(&ClusterCommand::CompleteTransfer { id, attempt }).is_ok() {
            self.held.entry(transfer.spec.to).or_default().extend(copied);
        }
    }

    /// Nodes drop the spans that the placement does not assign to them.
    pub(super) fn collect_garbage(&mut self) {
        let placement = &self.state.as_ref().unwrap().placement;
        for (node, held) in &mut self.held {
            held.retain(|(slot, epoch, _)| placement.replicas(*slot, *epoch).contains(node));
        }
    }

    pub(super) fn lose_disk(&mut self, id: u64, incarnation: u128) {
        let member = new_member(id, incarnation);
        let is_new_incarnation = self
            .state()
            .member(NodeId(id))
            .is_some_and(|existing| existing.incarnation != member.incarnation);
        if !is_new_incarnation {
            return;
        }
        self.run(&ClusterCommand::UpdateMember {
            member,
            last_day: Date(1),
        })
        .unwrap();
        self.held.remove(&NodeId(id));
        self.copied
            .retain(|id, _| self.state.as_ref().unwrap().transfers.running.contains_key(id));
        let placement = &self.state.as_ref().unwrap().placement;
        let lost = self
            .written
            .iter()
            .filter(|span| placement.replicas(span.0, span.1).is_empty());
        self.lost.extend(lost);
    }

    pub(super) fn clear_stale(&mut self, id: u64) {
        let node = NodeId(id);
        let Some(marker) = self.state().member(node).and_then(|member| member.stale_marker) else {
            return;
        };
        let generation = marker.generation;
        self.run(&ClusterCommand::BeginClearStale { node, generation }).unwrap();
        self.run(&ClusterCommand::ClearStale { node, generation }).unwrap();
    }

    pub(super) fn step(&mut self, step: &ModelStep) {
        match *step {
            ModelStep::Write => self.write(),
            ModelStep::LeaderTick => self.leader_tick(),
            ModelStep::Seal => self.seal(),
            ModelStep::Begin(nth) => self.begin(nth),
            ModelStep::Copy(nth) => self.copy(nth),
            ModelStep::Complete(nth) => self.complete(nth),
            ModelStep::CollectGarbage => self.collect_garbage(),
            ModelStep::Cancel(nth) => {
                if let Some(transfer) = self.nth_transfer(nth) {
                    self.run(&ClusterCommand::CancelTransfer { id: transfer.id }).unwrap();
                }
            }
            ModelStep::Join(id) => drop(self.run(&ClusterCommand::AddMember(new_member(id, 1)))),
            ModelStep::Drain(id) => drop(self.run(&ClusterCommand::Drain { node: NodeId(id) })),
            ModelStep::Rejoin(id) => drop(self.run(&ClusterCommand::Rejoin { node: NodeId(id) })),
            ModelStep::SetDown(id) => drop(self.run(&ClusterCommand::SetDown { node: NodeId(id) })),
            ModelStep::Remove(id) => {
                if self.run(&ClusterCommand::Remove { node: NodeId(id) }).is_ok() {
                    self.held.remove(&NodeId(id));
                }
            }
            ModelStep::LoseDisk(id, incarnation) => self.lose_disk(id, incarnation),
            ModelStep::ClearStale(id) => self.clear_stale(id),
            ModelStep::SetReplicationFactor(factor) => {
                let settings = ClusterSettings {
                    replication_factor: factor,
                    ..self.state().settings.clone()
                };
                self.run(&ClusterCommand::SetSettings(settings)).unwrap();
            }
            ModelStep::KeepHistory(keep) => drop(self.run(&ClusterCommand::KeepHistory { keep })),
            ModelStep::Pause(paused) => drop(self.run(&ClusterCommand::PauseTransfers { paused })),
        }
    }

    /// Plans a read of everything, and checks that the nodes return every surviving span exactly once.
    pub(super) fn check_reads(&self) {
        let plan = plan_reads(self.state(), &Extent::all(SLOTS), |_| true);
        let mut read: Vec<ModelSpan> = Vec::new();
        for (node, extent) in &plan.nodes {
            assert!(self.state().holds(*node, extent));
            let in_extent = |span: &&ModelSpan| {
                let mut ranges = extent.ranges.iter();
                ranges.any(|range| range.slots.contains(span.0) && (range.epochs.0..=range.epochs.1).contains(&span.1))
            };
            read.extend(self.held.get(node).into_iter().flatten().filter(in_extent));
        }
        read.sort_unstable();
        assert!(read.windows(2).all(|pair| pair[0] != pair[1]), "a span is read twice");
        let read: BTreeSet<ModelSpan> = read.into_iter().collect();
        let expected: BTreeSet<ModelSpan> = self.written.difference(&self.lost).copied().collect();
        assert_eq!(read, expected);
    }

    /// Returns the replication status with all members alive.
    pub(super) fn replication_status(&self) -> ReplicationStatus {
        let state = self.state();
        replication_status(state, &all_live(state))
    }

    /// Returns the surviving spans that have exactly one replica which is both listed in the placement and really holds
    /// the span.
    pub(super) fn spans_with_one_replica(&self) -> Vec<ModelSpan> {
        let has = |node: &NodeId, span: &ModelSpan| self.held.get(node).is_some_and(|held| held.contains(span));
        let replica_count = |span: &&ModelSpan| {
            let replicas = self.state().placement.replicas(span.0, span.1);
            replicas.iter().filter(|node| has(node, span)).count()
        };
        let surviving = self.written.difference(&self.lost);
        surviving.filter(|span| replica_count(span) == 1).copied().collect()
    }

    /// Checks that every replica has all spans that were written and not lost.
    pub(super) fn check_replicas(&self) {
        let placement = &self.state().placement;
        for (slot, epoch, number) in self.written.difference(&self.lost) {
            for node in placement.replicas(*slot, *epoch) {
                let held = self
                    .held
                    .get(node)
                    .is_some_and(|held| held.contains(&(*slot, *epoch, *number)));
                assert!(held, "{node} lacks {slot:?} {epoch:?}");
            }
        }
    }
}

pub(super) fn all_live(state: &ClusterState) -> HeartbeatReports {
    state
        .members
        .keys()
        .map(|node| (*node, HeartbeatReport::default()))
        .collect()
}

#[derive(Clone, Debug)]
pub(super) enum ModelStep {
    Write,
    LeaderTick,
    Seal,
    Begin(usize),
    Copy(usize),
    Complete(usize),
    CollectGarbage,
    Cancel(usize),
    Join(u64),
    Drain(u64),
    Rejoin(u64),
    SetDown(u64),
    Remove(u64),
    LoseDisk(u64, u128),
    ClearStale(u64),
    SetReplicationFactor(u8),
    Pause(bool),
    KeepHistory(bool),
}

pub(super) fn any_step() -> impl Strategy<Value = ModelStep> {
    let node = || 1u64..=NODES;
    let nth = || 0usize..4;
    prop_oneof![
        3 => Just(ModelStep::Write),
        6 => Just(ModelStep::LeaderTick),
        4 => Just(ModelStep::Seal),
        8 => nth().prop_map(ModelStep::Begin),
        8 => nth().prop_map(ModelStep::Copy),
        8 => nth().prop_map(ModelStep::Complete),
        2 => Just(ModelStep::CollectGarbage),
        1 => nth().prop_map(ModelStep::Cancel),
        2 => node().prop_map(ModelStep::Join),
        1 => node().prop_map(ModelStep::Drain),
        1 => node().prop_map(ModelStep::Rejoin),
        1 => node().prop_map(ModelStep::SetDown),
        1 => node().prop_map(ModelStep::Remove),
        1 => (node(), 1u128..4).prop_map(|(id, incarnation)| ModelStep::LoseDisk(id, incarnation)),
        3 => node().prop_map(ModelStep::ClearStale),
        1 => (1u8..4).prop_map(ModelStep::SetReplicationFactor),
        1 => any::<bool>().prop_map(ModelStep::Pause),
        1 => any::<bool>().prop_map(ModelStep::KeepHistory),
    ]
}

/// Runs rebalancing to completion.
pub(super) fn finish_rebalancing(model: &mut ClusterModel) {
    model.step(&ModelStep::Pause(false));
    for id in 1..=NODES {
        model.clear_stale(id);
    }
    for _ in 0..200 {
        model.leader_tick();
        model.seal();
        let status = model.replication_status();
        if status.misplaced_count() == 0 {
            assert!(status.is_fully_replicated() || !status.lost.is_empty(), "{status:?}");
            return;
        }
        while model.nth_transfer(0).is_some() {
            model.begin(0);
            model.copy(0);
            model.complete(0);
            model.check_reads();
        }
    }
    panic!("rebalancing did not finish: {:?}", model.state());
}

/// Creates a fully rebalanced cluster of the nodes 1 to `nodes`.
pub(super) fn balanced_cluster(factor: u8, nodes: u64) -> ClusterModel {
    let mut model = ClusterModel::new(factor, nodes);
    finish_rebalancing(&mut model);
    model
}

/// Returns a state with 256 slots and two replicas that has just grown from the nodes `1..=before` to `1..=after`. The
/// previous epoch is sealed, and nothing has moved yet.
pub(super) fn state_after_join(before: u64, after: u64) -> ClusterState {
    let settings = ClusterSettings {
        replication_factor: 2,
        slots: 256,
        retention_seconds: 3600,
    };
    let members = |count: u64| (1..=count).map(|id| (NodeId(id), ClusterMember::from(new_member(id, 1))));
    let mut state = ClusterState::new(ClusterId(7), settings);
    state.level = FeatureLevel::NEWEST;
    state.members = members(before).collect();
    let owners = compute_placement(&Vec::new(), state.members.values(), &state.settings);
    state.placement = Placement::new(owners.clone());
    state.members = members(after).collect();
    let place = ClusterCommand::Place {
        epoch: state.epoch,
        owners: compute_placement(&owners, state.members.values(), &state.settings),
        last_day: Date(100),
    };
    state.apply(&place).unwrap();
    state.sealed = Epoch(state.epoch.0 - 1);
    state
}

/// Returns reports of the nodes from 1 on, whose disks of 100 MiB are filled to these percentages.
pub(super) fn disk_reports(percentages: &[u64]) -> HeartbeatReports {
    let report = |percent: &u64| HeartbeatReport {
        capacity: Some(DiskCapacity {
            disk_bytes: 100 << 20,
            data_bytes: percent << 20,
            limit_bytes: 85 << 20,
            ceiling_bytes: 92 << 20,
            unrelated_bytes: 0,
            day_bytes: (percent << 20) / 30,
            reclaimable_bytes: 0,
        }),
        ..HeartbeatReport::default()
    };
    (1..).map(NodeId).zip(percentages.iter().map(report)).collect()
}
