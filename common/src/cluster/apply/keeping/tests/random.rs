//! The steps of a day in any order with moves, lost disks and orders: every replica has all of each edition that is shown, or can be.
//! All nodes tell the same tallies, so that their comparison hides no fault.

use super::{DAY, closed, keep, order, stage};
use crate::cluster::testing::{self, NODES, Span, Step, World};
use crate::cluster::*;
use crate::ids::Epoch;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum DayStep {
    Cluster(Step),
    /// Nodes come or go, and the first move for that is under way
    Upset(Step),
    /// All that is to be moved is moved
    Settle,
    Begin,
    /// A node makes its edition, and tells of it with a later step
    Make(u64),
    Tell(u64),
    /// The same of all nodes
    MakeAndTell,
    Order(KeepOrder),
    Finish,
    /// A node deletes the edition that nobody will see again
    Delete(u64),
}

fn day_step() -> impl Strategy<Value = DayStep> {
    let day = DAY;
    let upset = |node| prop::sample::select(vec![Step::Join(node), Step::Drain(node), Step::Lose(node, 9)]);
    let orders = vec![
        KeepOrder::Undo { day },
        KeepOrder::Redo { day },
        KeepOrder::Confirm { day },
    ];
    prop_oneof![
        8 => testing::any_step().prop_map(DayStep::Cluster),
        2 => (1..=NODES).prop_flat_map(upset).prop_map(DayStep::Upset),
        3 => Just(DayStep::Settle),
        3 => Just(DayStep::Begin),
        3 => (1..=NODES).prop_map(DayStep::Make),
        3 => (1..=NODES).prop_map(DayStep::Tell),
        1 => Just(DayStep::MakeAndTell),
        2 => prop::sample::select(orders).prop_map(DayStep::Order),
        1 => Just(DayStep::Finish),
        3 => (1..=NODES).prop_map(DayStep::Delete),
    ]
}

struct Thinning {
    world: World,
    /// Spans of earlier epochs are of the day
    closed: Epoch,
    /// Nodes, each with an attempt that it has made
    made: Vec<(u64, u64)>,
}

fn is_kept(span: &Span) -> bool {
    span.0.0.is_multiple_of(2)
}

fn thinned((slot, epoch, number): Span) -> Span {
    (slot, epoch.thinned(), number)
}

impl Thinning {
    /// Whether the whole edition is shown or can be, and the same of the thinned one.
    fn editions(&self) -> (bool, bool) {
        match stage(&self.world) {
            Some(ThinStage::Final) => (false, true),
            Some(ThinStage::Undoable { .. }) => (true, true),
            _ => (true, false),
        }
    }

    fn step(&mut self, step: DayStep) {
        match step {
            DayStep::Cluster(step) => self.cluster_step(&step),
            DayStep::Upset(step) => {
                for step in [step, Step::Lead, Step::Seal, Step::Lead, Step::Begin(0), Step::Copy(0)] {
                    self.cluster_step(&step);
                }
            }
            DayStep::Settle => self.settle(),
            DayStep::Begin => drop(keep(&mut self.world, KeepChange::Begin { day: DAY })),
            DayStep::Make(node) => self.make(node),
            DayStep::Tell(node) => self.tell(node),
            DayStep::MakeAndTell => {
                (1..=NODES).for_each(|node| self.make(node));
                (1..=NODES).for_each(|node| self.tell(node));
            }
            DayStep::Order(given) => drop(order(&mut self.world, given)),
            DayStep::Finish => drop(keep(&mut self.world, KeepChange::Finish { day: DAY })),
            DayStep::Delete(node) => self.delete(node),
        }
    }

    /// A source gives no edition that is still being made.
    fn cluster_step(&mut self, step: &Step) {
        self.world.step(step);
        if !self.editions().1 {
            let copied = self.world.copied.values_mut();
            copied.for_each(|spans| spans.retain(|span| !span.1.is_thinned()));
        }
    }

    fn settle(&mut self) {
        (1..=NODES).for_each(|node| self.world.lift(node));
        for _ in 0..20 {
            if self.world.state().settled_holders().is_ok() {
                return;
            }
            for step in [Step::Seal, Step::Lead, Step::Begin(0), Step::Copy(0), Step::Complete(0)] {
                self.cluster_step(&step);
            }
        }
    }

    fn make(&mut self, node: u64) {
        let making = self.world.state().keeping.making.as_ref();
        let Some(making) = making.filter(|making| making.awaited.contains(&NodeId(node))) else {
            return;
        };
        self.made.push((node, making.attempt));
        let held = self.world.held.entry(NodeId(node)).or_default();
        held.retain(|span| !span.1.is_thinned());
        let kept = held.iter().filter(|span| span.1 < self.closed && is_kept(span));
        let kept: Vec<Span> = kept.copied().map(thinned).collect();
        held.extend(kept);
    }

    /// Also what it has made for attempts that are over.
    fn tell(&mut self, node: u64) {
        for (_, attempt) in self.made.iter().filter(|(of, _)| *of == node) {
            drop(keep(&mut self.world, super::made(node, *attempt, 0)));
        }
    }

    fn delete(&mut self, node: u64) {
        let (whole, thinned) = self.editions();
        let is_being_made = self.world.state().keeping.making.is_some();
        let stays = |span: &Span| match span.1.is_thinned() {
            true => thinned || is_being_made,
            false => whole || span.1 >= self.closed,
        };
        self.world.held.entry(NodeId(node)).or_default().retain(stays);
    }

    fn check(&self) {
        let (world, (has_whole, has_thinned)) = (&self.world, self.editions());
        let left = world.written.difference(&world.lost);
        for span in left.filter(|span| span.1 < self.closed) {
            let kept = (has_thinned && is_kept(span)).then(|| thinned(*span));
            for row in has_whole.then_some(*span).into_iter().chain(kept) {
                for node in world.state().placement.replicas(span.0, span.1) {
                    assert!(world.held[node].contains(&row), "{node} lacks {row:?}");
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::effort::effort(50, 1_000)))]

    #[test]
    fn no_replica_lacks_a_span_of_an_edition(steps in prop::collection::vec(day_step(), 0..80)) {
        let mut world = closed();
        world.seal();
        let (closed, made) = (world.state().epoch, Vec::new());
        let mut thinning = Thinning { world, closed, made };
        for step in steps {
            thinning.step(step);
            thinning.check();
        }
    }
}
