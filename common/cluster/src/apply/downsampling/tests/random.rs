//! Randomly interleaves downsampling steps with rebalancing, disk losses and admin requests. Every replica must have
//! all spans of each variant that is or can become visible. All nodes report the same tallies, so that the tally
//! comparison cannot mask a bug.

use super::{DAY, apply_change, apply_request, closed_cluster, stage};
use crate::testing::{self, ClusterModel, ModelSpan, ModelStep, NODES};
use crate::*;
use common_model::ids::Epoch;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum DownsamplingStep {
    Cluster(ModelStep),
    /// A node joins, drains or loses its disk, and the first resulting transfer is in progress.
    TopologyChange(ModelStep),
    /// Rebalancing runs to completion.
    Settle,
    Begin,
    /// A node builds its downsampled variant. It reports in a later step.
    Build(u64),
    Report(u64),
    /// All nodes build and report.
    BuildAndReport,
    Request(DownsamplingRequest),
    Finish,
    /// A node deletes the variant that will never be visible again.
    Delete(u64),
}

fn any_downsampling_step() -> impl Strategy<Value = DownsamplingStep> {
    let day = DAY;
    let topology_change = |node| {
        prop::sample::select(vec![
            ModelStep::Join(node),
            ModelStep::Drain(node),
            ModelStep::LoseDisk(node, 9),
        ])
    };
    let requests = vec![
        DownsamplingRequest::Undo { day },
        DownsamplingRequest::Redo { day },
        DownsamplingRequest::Confirm { day },
    ];
    prop_oneof![
        8 => testing::any_step().prop_map(DownsamplingStep::Cluster),
        2 => (1..=NODES).prop_flat_map(topology_change).prop_map(DownsamplingStep::TopologyChange),
        3 => Just(DownsamplingStep::Settle),
        3 => Just(DownsamplingStep::Begin),
        3 => (1..=NODES).prop_map(DownsamplingStep::Build),
        3 => (1..=NODES).prop_map(DownsamplingStep::Report),
        1 => Just(DownsamplingStep::BuildAndReport),
        2 => prop::sample::select(requests).prop_map(DownsamplingStep::Request),
        1 => Just(DownsamplingStep::Finish),
        3 => (1..=NODES).prop_map(DownsamplingStep::Delete),
    ]
}

struct DownsamplingModel {
    model: ClusterModel,
    /// Spans written under earlier epochs belong to the partition under test.
    closing_epoch: Epoch,
    /// Pairs of a node and an attempt for which it has built the variant.
    built: Vec<(u64, u64)>,
}

fn is_kept(span: &ModelSpan) -> bool {
    span.0.0.is_multiple_of(2)
}

fn downsampled((slot, epoch, number): ModelSpan) -> ModelSpan {
    (slot, epoch.downsampled(), number)
}

impl DownsamplingModel {
    /// Returns whether the full variant and the downsampled variant, respectively, are or can become visible.
    fn live_variants(&self) -> (bool, bool) {
        match stage(&self.model) {
            Some(DownsamplingStage::Final) => (false, true),
            Some(DownsamplingStage::Undoable { .. }) => (true, true),
            _ => (true, false),
        }
    }

    fn step(&mut self, step: DownsamplingStep) {
        match step {
            DownsamplingStep::Cluster(step) => self.cluster_step(&step),
            DownsamplingStep::TopologyChange(step) => {
                for step in [
                    step,
                    ModelStep::LeaderTick,
                    ModelStep::Seal,
                    ModelStep::LeaderTick,
                    ModelStep::Begin(0),
                    ModelStep::Copy(0),
                ] {
                    self.cluster_step(&step);
                }
            }
            DownsamplingStep::Settle => self.settle(),
            DownsamplingStep::Begin => drop(apply_change(&mut self.model, DownsamplingChange::Begin { day: DAY })),
            DownsamplingStep::Build(node) => self.build(node),
            DownsamplingStep::Report(node) => self.report(node),
            DownsamplingStep::BuildAndReport => {
                (1..=NODES).for_each(|node| self.build(node));
                (1..=NODES).for_each(|node| self.report(node));
            }
            DownsamplingStep::Request(request) => drop(apply_request(&mut self.model, request)),
            DownsamplingStep::Finish => drop(apply_change(&mut self.model, DownsamplingChange::Finish { day: DAY })),
            DownsamplingStep::Delete(node) => self.delete(node),
        }
    }

    /// Runs a cluster step. A transfer source never sends a variant that is still being built.
    fn cluster_step(&mut self, step: &ModelStep) {
        self.model.step(step);
        if !self.live_variants().1 {
            let copied = self.model.copied.values_mut();
            copied.for_each(|spans| spans.retain(|span| !span.1.is_downsampled()));
        }
    }

    fn settle(&mut self) {
        (1..=NODES).for_each(|node| self.model.clear_stale(node));
        for _ in 0..20 {
            if self.model.state().settled_holders().is_ok() {
                return;
            }
            for step in [
                ModelStep::Seal,
                ModelStep::LeaderTick,
                ModelStep::Begin(0),
                ModelStep::Copy(0),
                ModelStep::Complete(0),
            ] {
                self.cluster_step(&step);
            }
        }
    }

    fn build(&mut self, node: u64) {
        let attempt = self.model.state().downsampling.current_attempt.as_ref();
        let Some(attempt) = attempt.filter(|attempt| attempt.awaited.contains(&NodeId(node))) else {
            return;
        };
        self.built.push((node, attempt.attempt));
        let held = self.model.held.entry(NodeId(node)).or_default();
        held.retain(|span| !span.1.is_downsampled());
        let kept = held.iter().filter(|span| span.1 < self.closing_epoch && is_kept(span));
        let kept: Vec<ModelSpan> = kept.copied().map(downsampled).collect();
        held.extend(kept);
    }

    /// Reports all of the node's results, including those of aborted attempts.
    fn report(&mut self, node: u64) {
        for (_, attempt) in self.built.iter().filter(|(builder, _)| *builder == node) {
            drop(apply_change(&mut self.model, super::report(node, *attempt, 0)));
        }
    }

    fn delete(&mut self, node: u64) {
        let (has_full, has_downsampled) = self.live_variants();
        let is_being_built = self.model.state().downsampling.current_attempt.is_some();
        let stays = |span: &ModelSpan| {
            if span.1.is_downsampled() {
                has_downsampled || is_being_built
            } else {
                has_full || span.1 >= self.closing_epoch
            }
        };
        self.model.held.entry(NodeId(node)).or_default().retain(stays);
    }

    fn check(&self) {
        let model = &self.model;
        let (has_full, has_downsampled) = self.live_variants();
        let surviving = model.written.difference(&model.lost);
        for span in surviving.filter(|span| span.1 < self.closing_epoch) {
            let kept = (has_downsampled && is_kept(span)).then(|| downsampled(*span));
            for row in has_full.then_some(*span).into_iter().chain(kept) {
                for node in model.state().placement.replicas(span.0, span.1) {
                    assert!(model.held[node].contains(&row), "{node} lacks {row:?}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(50, 1_000)))]

    #[test]
    fn no_replica_lacks_a_span_of_a_live_variant(
        level in prop::sample::select(vec![FeatureLevel::FIRST, FeatureLevel::SCALE_OUT]),
        steps in prop::collection::vec(any_downsampling_step(), 0..80),
    ) {
        let mut model = closed_cluster();
        model.state.as_mut().unwrap().level = level;
        model.seal();
        let (closing_epoch, built) = (model.state().epoch, Vec::new());
        let mut downsampling = DownsamplingModel { model, closing_epoch, built };
        for step in steps {
            downsampling.step(step);
            downsampling.check();
        }
    }
}
