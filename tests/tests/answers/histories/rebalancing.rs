//! The steps that only a cluster has. They do the work of the leader and of the transfer tasks of the nodes.

use super::deployment::{Deployment, SLOTS, new_member};
use super::history::ClusterStep;
use common_cluster::{
    ClusterCommand, DigestKind, Extent, ExtentRange, HeartbeatReports, MemberState, NodeId, PullItem, RebalanceLimits,
    ReplicaRelease, Slot, SlotTransfer, VerificationChange, VerificationFindings, VerificationRound, differing_slots,
    next_placement, plan_readers, plan_rebalancing,
};
use common_model::ids::Epoch;
use common_model::time::{TimeRange, UnixNanos};
use futures::TryStreamExt as _;
use vtstorage_engine::leaf::DuplicateSearch;
use vtstorage_engine::replicas::{RepairableStore as _, ReplicaStore as _};
use vtstorage_engine::store::Engine;
use vtstorage_engine::store::testing::TODAY;

const MAX_NODES: usize = 5;
const LIMITS: RebalanceLimits = RebalanceLimits { per_node: 2, slots: 4 };
const MAX_REBALANCING_ROUNDS: usize = 100;

/// A few dozen spans, and a whole partition.
const SMALL_STEP_BYTES: u64 = 2 << 10;
const LARGE_STEP_BYTES: u64 = 64 << 20;

impl Deployment {
    /// Does nothing if the step is not possible in the current state.
    pub async fn run_cluster_step(&mut self, step: ClusterStep) {
        match step {
            ClusterStep::Join => self.join(),
            ClusterStep::Drain { node } => self.drain(self.nth_node(node)),
            ClusterStep::Rejoin => self.rejoin(),
            ClusterStep::CopySome => _ = self.copy_steps(SMALL_STEP_BYTES).await,
            ClusterStep::CopyAll => self.copy_all().await,
            ClusterStep::CompleteTransfers => self.complete_transfers().await,
            ClusterStep::AnnounceReaders => self.announce_readers(),
            ClusterStep::SwitchReaders => self.switch_readers(),
            ClusterStep::Rebalance => self.rebalance().await,
            ClusterStep::Reclaim => self.reclaim().await,
            ClusterStep::Verify => self.verify().await,
        }
    }

    fn join(&mut self) {
        if self.nodes.len() < MAX_NODES {
            let id = NodeId(self.nodes.len() as u64 + 1);
            self.open_node(id);
            self.apply(ClusterCommand::AddMember(new_member(id)));
            self.update_placement();
        }
    }

    fn drain(&mut self, node: NodeId) {
        let members = self.state.members.values();
        let active = members.filter(|member| member.state == MemberState::Active);
        if active.count() > usize::from(self.state.settings.replication_factor) {
            self.apply(ClusterCommand::Drain { node });
            self.update_placement();
        }
    }

    fn rejoin(&mut self) {
        for node in Vec::from_iter(self.nodes.keys().copied()) {
            self.apply(ClusterCommand::Rejoin { node });
        }
        self.update_placement();
    }

    fn update_placement(&mut self) {
        self.apply(ClusterCommand::Place {
            epoch: self.state.epoch,
            owners: next_placement(&self.state, self.state.members.values()),
            last_day: TODAY,
        });
        self.seal_ended_epochs();
        self.plan_transfers();
    }

    fn seal_ended_epochs(&mut self) {
        let epoch = Epoch(self.state.epoch.0 - 1);
        self.apply(ClusterCommand::Seal { epoch });
    }

    fn plan_transfers(&mut self) {
        // A release can merge history entries, which outdates the rest of its plan.
        loop {
            let plan = plan_rebalancing(&self.state, LIMITS, &HeartbeatReports::new(), |_| true);
            let Some(ReplicaRelease { slots, epochs, node }) = plan.release.into_iter().next() else {
                return self.apply(ClusterCommand::PlanTransfers(plan.begin));
            };
            self.apply(ClusterCommand::Release { slots, epochs, node });
        }
    }

    /// Copies the next step of each transfer. Returns true if any has more steps.
    async fn copy_steps(&mut self, max_bytes: u64) -> bool {
        let mut has_more = false;
        for SlotTransfer { id, spec, .. } in self.state.transfers.running.values() {
            let cursor = self.transfer_cursors.entry(*id).or_insert(Some(UnixNanos(0)));
            let Some(from) = *cursor else { continue };
            let range = ExtentRange {
                epochs: spec.epochs,
                slots: spec.slots.clone(),
            };
            let extent = Extent {
                slots: SLOTS,
                ranges: vec![range],
            };
            let [source, target] = [spec.from, spec.to].map(|node| &*self.nodes[&node].engine);
            let end = copy_step(source, target, extent, from, max_bytes).await;
            *cursor = end.0.checked_add(1).map(UnixNanos);
            has_more |= cursor.is_some();
        }
        has_more
    }

    async fn copy_all(&mut self) {
        while self.copy_steps(LARGE_STEP_BYTES).await {}
    }

    async fn complete_transfers(&mut self) {
        self.copy_all().await;
        while let Some(SlotTransfer { id, spec, attempt }) = self.state.transfers.running.values().next().cloned() {
            self.nodes[&spec.to].engine.forget_requests().await.unwrap();
            self.apply(ClusterCommand::CompleteTransfer { id, attempt });
        }
        self.plan_transfers();
    }

    fn announce_readers(&mut self) {
        if let Some(plan) = plan_readers(&self.state) {
            let readers = self.state.readers.with_next(Some(plan.readers));
            self.apply(ClusterCommand::SetReaders(readers));
        }
    }

    fn switch_readers(&mut self) {
        if let Some(switched) = self.state.with_next_readers() {
            self.before_switch = Some(self.state.clone());
            self.apply(ClusterCommand::SetReaders(switched.readers));
            self.plan_transfers();
        }
    }

    async fn rebalance(&mut self) {
        for _ in 0..MAX_REBALANCING_ROUNDS {
            self.complete_transfers().await;
            self.announce_readers();
            self.switch_readers();
            if self.state.placement.slots.iter().all(|history| history.len() == 1) {
                return;
            }
        }
        panic!("rebalancing does not end: {:?}", self.state);
    }

    async fn reclaim(&self) {
        let placement = &self.state.placement;
        for (id, node) in &self.nodes {
            let foreign = |epoch: Epoch| {
                // An owner keeps what its transfers have copied so far.
                let is_foreign = |slot: &Slot| {
                    !placement.replicas(*slot, epoch).contains(id) && !placement.owners(*slot).contains(id)
                };
                ExtentRange {
                    epochs: (epoch, epoch),
                    slots: (0..SLOTS).map(Slot).filter(is_foreign).collect(),
                }
            };
            let epochs = node.engine.epochs().into_iter();
            let sealed = epochs.filter(|epoch| *epoch <= self.state.sealed);
            let ranges = sealed.map(foreign).filter(|range| !range.slots.is_empty()).collect();
            node.engine.discard(Extent { slots: SLOTS, ranges }).await.unwrap();
        }
    }

    /// Only the first pass has work to do, because no write is missed here.
    async fn verify(&mut self) {
        let number = self.state.verification.next_number();
        let begin = VerificationChange::Begin { number, started_at: 0 };
        self.apply(ClusterCommand::Verification(begin));
        self.seal_ended_epochs();
        while let Some(round) = self.state.verification.running.clone() {
            let node = *round.awaited.first().unwrap();
            let findings = match round
                .duplicates_from
                .filter(|_| round.pass == VerificationRound::MERGE_PASS)
            {
                Some(epoch) => {
                    let (extent, search) = (self.state.held_extent(node), DuplicateSearch::FromEpoch(epoch));
                    let engine = &self.nodes[&node].engine;
                    engine.merge_duplicates(extent, TimeRange::ALL, search).await.unwrap()
                }
                None => VerificationFindings::default(),
            };
            self.apply(ClusterCommand::Verification(VerificationChange::Report {
                node,
                number,
                pass: round.pass,
                findings,
            }));
        }
        // The spans that a transfer has copied may have changed at its source.
        self.transfer_cursors.clear();
    }
}

/// Replaces the slots that differ from the source's in the step that begins at `from`, and returns the step's end. The
/// target keeps the equal spans that it has from an earlier placement.
async fn copy_step(source: &Engine, target: &Engine, extent: Extent, from: UnixNanos, max_bytes: u64) -> UnixNanos {
    let step = source.plan_step(extent.clone(), from, max_bytes).await.unwrap();
    let starts = TimeRange::new(from, step.end);
    let stored = target.step_digest(extent.clone(), starts).await.unwrap();
    let mut differing = differing_slots(&stored, &step.digests);
    if !stored.is_empty() {
        let theirs = source.comparison_digests(DigestKind::Contents, extent.clone(), starts);
        let ours = target.comparison_digests(DigestKind::Contents, extent.clone(), starts);
        differing.extend(&differing_slots(
            &theirs.await.unwrap().digests,
            &ours.await.unwrap().digests,
        ));
    }
    if !differing.is_empty() {
        let differing = extent.within(&differing);
        target.discard_range(differing.clone(), starts).await.unwrap();
        let mut items = source.export_step(differing.clone(), starts).unwrap();
        while let Some(item) = items.try_next().await.unwrap() {
            let PullItem::Block(block) = item else {
                panic!("a step consists of blocks: {item:?}");
            };
            target.install_block(block, differing.clone(), starts).await.unwrap();
        }
    }
    step.end
}
