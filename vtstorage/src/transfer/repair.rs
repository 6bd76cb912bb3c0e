//! Fetching anew what is damaged in this node's store: of the days and epochs of damaged blocks, all spans that another
//! replica has and this node has not.
//!
//! What makes it whole and without repeats: nothing is written under the epochs any more when it begins (they are
//! sealed, if need be by beginning the next one), and neither this node nor the other is marked, so that no hint can
//! bring a span of them later. Until it is done this node says of the day that it misses something, and others are read.

use super::attempt::{Failed, SILENCE};
use super::node::{LOOK, Node};
use super::refill::Refill;
use crate::engine::store::{Damaged, Engine};
use common::cluster::{
    ClusterState, Command, Extent, ExtentRange, MemberState, NodeId, Pull, PullPart, ReadPlan, Slot, SlotSet,
    plan_repair,
};
use common::contract::WriteError;
use common::date::Date;
use common::ids::Epoch;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// After an attempt that failed; each pause is twice as long as the one before.
pub(super) const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// Between two lines in the log about damage that nobody can repair.
const REMINDER: Duration = Duration::from_secs(3_600);

/// Days of which something is damaged here that no other node can give, as it was found last. There is nothing to wait for.
#[derive(Clone, Debug, Default)]
pub struct Unmendable(Arc<Mutex<BTreeSet<u32>>>);

impl Unmendable {
    pub fn has(&self, day: u32) -> bool {
        self.0.lock().contains(&day)
    }

    fn found(&self, day: u32, outcome: &Result<Outcome, Failed>) {
        let mut days = self.0.lock();
        match outcome {
            Ok(Outcome::NoReplica) => days.insert(day),
            Ok(Outcome::Repaired { .. } | Outcome::Waits) => days.remove(&day),
            // What a node that was asked could not give is asked of it again: nothing has changed about it.
            Err(_) => false,
        };
    }
}

/// See the module.
pub(super) struct Repair {
    node: Arc<Node>,
    engine: Arc<Engine>,
    /// Days that were given up to be fetched whole
    emptied: BTreeSet<u32>,
    /// By day: what is damaged and does not say of which epoch it is, and the last that it can be of
    last: BTreeMap<u32, (BTreeSet<Damaged>, Epoch)>,
    /// By day: what stays damaged though all was fetched that others have of it
    partly: BTreeMap<u32, Vec<Damaged>>,
    unmendable: Unmendable,
    /// Replicas that could not give what was asked for, and whether they are damaged themselves
    unable: BTreeMap<NodeId, bool>,
    reminded: Option<Instant>,
}

/// What came of a look at a day.
enum Outcome {
    Repaired {
        spans: u64,
    },
    /// It is too early: the epochs are not sealed yet, or this node or those that have a copy are away or out of sync
    Waits,
    /// No other node has it, or will have it again
    NoReplica,
}

impl Repair {
    pub(super) fn new(node: Arc<Node>, engine: Arc<Engine>, unmendable: Unmendable) -> Self {
        Self {
            node,
            engine,
            emptied: BTreeSet::new(),
            last: BTreeMap::new(),
            partly: BTreeMap::new(),
            unmendable,
            unable: BTreeMap::new(),
            reminded: None,
        }
    }

    /// Looks for damage for ever.
    pub(super) async fn run(mut self) {
        let mut pause = PAUSES.0;
        loop {
            sleep(LOOK).await;
            let mut failed = false;
            for (day, parts) in by_day(self.engine.damaged()) {
                let outcome = self.day(day, parts).await;
                self.unmendable.found(day, &outcome);
                match outcome {
                    Ok(Outcome::Waits) => {}
                    Ok(Outcome::Repaired { spans }) => {
                        tracing::info!(day = %Date(day), spans, "repaired the damaged data of a partition");
                    }
                    Ok(Outcome::NoReplica) => self.remind(day),
                    Err(why) => {
                        failed = true;
                        self.node.metrics.repair_failures.increment(1);
                        tracing::warn!(day = %Date(day), %why, "cannot repair the damaged data of a partition yet");
                    }
                }
            }
            if failed {
                sleep(pause).await;
            }
            pause = if failed { (pause * 2).min(PAUSES.1) } else { PAUSES.0 };
        }
    }

    fn remind(&mut self, day: u32) {
        // What failed once may be able later.
        self.unable.clear();
        if self.reminded.is_none_or(|at| at.elapsed() >= REMINDER) {
            self.reminded = Some(Instant::now());
            tracing::warn!(day = %Date(day), "cannot repair damaged data: no other node has a readable replica");
        }
    }

    async fn day(&mut self, day: u32, parts: Vec<Damaged>) -> Result<Outcome, Failed> {
        let state = self.node.cluster.newest_state().await?;
        let id = self.node.cluster.id();
        if state.member(id).is_none() || !self.node.cluster.unmarked() {
            return Ok(Outcome::Waits);
        }
        if let Some(making) = state.keeping.making.as_ref().filter(|making| making.day == day) {
            self.node.give_up(making).await?;
            return Ok(Outcome::Waits);
        }
        let unknown: BTreeSet<Damaged> = parts.iter().filter(|part| part.epoch.is_none()).cloned().collect();
        let found = self.last.entry(day).or_insert_with(|| (unknown.clone(), state.epoch));
        if found.0 != unknown {
            *found = (unknown.clone(), state.epoch);
        }
        let epochs = epochs_of(&parts, found.1);
        let plans = epochs.iter().map(|epochs| self.plan(&state, *epochs));
        let plans: Vec<ReadPlan> = plans.collect();
        let is_whole = plans.iter().all(|plan| plan.missing.is_empty());
        if !is_whole {
            // Who could not be reached is asked again. This node is not to count as done with it meanwhile.
            self.unable.retain(|_, is_damaged| *is_damaged);
            let later = without_marks(&state);
            let comes = epochs
                .iter()
                .all(|epochs| self.plan(&later, *epochs).missing.is_empty());
            if comes || !self.gets_some(day, &parts, &plans) {
                return Ok(if comes { Outcome::Waits } else { Outcome::NoReplica });
            }
        }
        let last = epochs.iter().map(|epochs| epochs.1).max().unwrap_or_default();
        if last > state.sealed {
            if last >= state.epoch {
                let epoch = state.epoch;
                self.node.cluster.propose(Command::NextEpoch { epoch }).await?;
            }
            return Ok(Outcome::Waits);
        }
        if parts.iter().any(|part| part.block.is_none()) && !self.emptied.contains(&day) {
            // Most of the day can still be read, and may be the only copy that is left.
            self.all_give(day, &plans, state.version).await?;
            self.empty(day, unknown).await?;
            return Ok(Outcome::Waits);
        }
        let is_mended = |part: &Damaged| is_mended(part, &epochs, &plans);
        let (mended, left): (Vec<Damaged>, Vec<Damaged>) = parts.into_iter().partition(is_mended);
        let spans = self.fetch_all(day, plans, state.version).await?;
        self.node.replicas.sync().await?;
        self.engine.repaired(mended).await?;
        if !is_whole {
            self.partly.insert(day, left);
            return Ok(Outcome::NoReplica);
        }
        self.partly.remove(&day);
        self.emptied.remove(&day);
        self.last.remove(&day);
        self.unable.clear();
        Ok(Outcome::Repaired { spans })
    }

    /// Gives up a day whose index is damaged, with all that can still be read of it. `unknown` does not say of which epoch it is.
    async fn empty(&mut self, day: u32, unknown: BTreeSet<Damaged>) -> Result<(), Failed> {
        tracing::warn!(day = %Date(day), "the index of a partition is damaged: fetching the whole partition again");
        self.emptied.insert(day);
        self.engine.empty_day(day).await?;
        // Also what came under the present epoch is gone.
        let epoch = self.node.cluster.newest_state().await?.epoch;
        self.last.insert(day, (unknown, epoch));
        Ok(())
    }

    /// Whether others have some of what is damaged, of which nobody has all, and it was not fetched yet. An operator who gives
    /// up the rest is to lose only that.
    fn gets_some(&self, day: u32, parts: &[Damaged], plans: &[ReadPlan]) -> bool {
        let is_fetched = self.partly.get(&day).is_some_and(|left| left == parts);
        // What can be read of a day whose index is damaged may be the only copy: it is not given up.
        let are_blocks = parts.iter().all(|part| part.block.is_some());
        !is_fetched && are_blocks && plans.iter().any(|plan| !plan.nodes.is_empty())
    }

    /// Fails unless each replica that is to give something of a day can read all of that.
    async fn all_give(&mut self, day: u32, plans: &[ReadPlan], version: u64) -> Result<(), Failed> {
        let sources: Vec<(NodeId, Extent)> = plans.iter().flat_map(|plan| plan.nodes.clone()).collect();
        for (from, extent) in sources {
            let gives = self.gives(from, day, extent, version).await;
            gives.inspect_err(|why| self.note(from, why))?;
        }
        Ok(())
    }

    async fn gives(&self, from: NodeId, day: u32, extent: Extent, version: u64) -> Result<(), Failed> {
        let source = (self.node.route)(from).ok_or(Failed::Other("the source node is unknown"))?;
        let part = PullPart::Day(day);
        let pull = Pull { extent, part, version };
        let mut pulls = source.pull(pull).await.map_err(Failed::Source)?;
        // One that cannot read some of it says so first.
        let first = timeout(SILENCE, pulls.next()).await;
        let first = first.map_err(|_| Failed::Other("the source node is not responding"))?;
        let given = first.ok_or(Failed::Other("the source node ended the stream early"))?;
        given.map(drop).map_err(Failed::Source)
    }

    /// Another replica is asked next, if there is one.
    fn note(&mut self, from: NodeId, why: &Failed) {
        if let Failed::Source(why) = why {
            let is_damaged = matches!(why, WriteError::Storage(_));
            self.unable.insert(from, is_damaged);
        }
    }

    fn plan(&self, state: &ClusterState, epochs: (Epoch, Epoch)) -> ReadPlan {
        let is_given_up = |node| {
            state
                .member(node)
                .is_some_and(|member| member.state == MemberState::Away)
        };
        plan_repair(state, self.node.cluster.id(), epochs, |node| {
            !self.unable.contains_key(&node) && !is_given_up(node)
        })
    }

    /// Fetches what replicas are to give of a day. Gives the spans that were missing.
    async fn fetch_all(&mut self, day: u32, plans: Vec<ReadPlan>, version: u64) -> Result<u64, Failed> {
        let (refill, mut spans) = (Refill::new(self.node.clone(), self.engine.clone()), 0);
        for (from, extent) in plans.into_iter().flat_map(|plan| plan.nodes) {
            let fetched = refill.fetch_day(from, day, &extent, version).await;
            spans += fetched.inspect_err(|why| self.note(from, why))?;
        }
        Ok(spans)
    }
}

/// The state as it is when all have got what they miss.
fn without_marks(state: &ClusterState) -> ClusterState {
    let mut state = state.clone();
    state.members.values_mut().for_each(|member| member.mark = None);
    state
}

/// What is damaged of each day. What the log has lost is of no day, and not a matter of this.
fn by_day(damaged: Vec<Damaged>) -> BTreeMap<u32, Vec<Damaged>> {
    let mut days: BTreeMap<u32, Vec<Damaged>> = BTreeMap::new();
    for part in damaged.into_iter().filter(|part| part.came.is_none()) {
        days.entry(part.day).or_default().push(part);
    }
    days
}

/// The epochs of what is damaged; up to `last` where some of it does not say.
fn epochs_of(parts: &[Damaged], last: Epoch) -> Vec<(Epoch, Epoch)> {
    let known: Option<BTreeSet<u32>> = parts.iter().map(|part| part.epoch).collect();
    match known {
        Some(epochs) => epochs.into_iter().map(|epoch| (Epoch(epoch), Epoch(epoch))).collect(),
        None => vec![(Epoch(0), last)],
    }
}

/// Whether others have all that a damaged part held, by the plans for some epochs.
fn is_mended(part: &Damaged, epochs: &[(Epoch, Epoch)], plans: &[ReadPlan]) -> bool {
    let may_be_of = |(first, last): (Epoch, Epoch)| part.epoch.is_none_or(|epoch| (first.0..=last.0).contains(&epoch));
    let mut planned = epochs.iter().zip(plans);
    planned.all(|(epochs, plan)| plan.missing.is_empty() || !may_be_of(*epochs))
}

pub(super) fn portion_of(extent: &Extent, portion: u16, portions: u16) -> Extent {
    let part = (0..extent.slots)
        .map(Slot)
        .filter(|slot| slot.0 % portions.max(1) == portion);
    let part: SlotSet = part.collect();
    let range = |range: &ExtentRange| ExtentRange {
        epochs: range.epochs,
        slots: range.slots.intersection(&part),
    };
    Extent {
        slots: extent.slots,
        ranges: extent.ranges.iter().map(range).collect(),
    }
}

#[cfg(test)]
mod tests;
