//! Sees one plan through: every slot and epoch of its extent is read from one node, whatever happens to nodes in the
//! meantime, or the answer is marked as partial, or it fails.

use super::answer_buffer::Out;
use super::attempt::{Attempt, Outcome};
use super::health::{Belief, Health};
use super::plans::Plans;
use super::refusal::{Trouble, partial_cause, refusal};
use super::sent_rows::Delivered;
use common::cluster::{ClusterState, ClusterView, Extent, NodeId, ReadPlan, plan_reads, plan_whole_reads};
use common::contract::QueryError;
use common::query::{Plan, Shape};
use metrics::counter;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long a query waits for a node that is out of sync, or that has just failed, before it gives a partial answer. After a failure
/// of the leader, there is a new one by then.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// The same for a query that may not be answered in part, and would fail.
const LAST_HOPE: Duration = Duration::from_secs(10);
/// The same where other queries have waited for these nodes in vain. It is not zero, because this process may know an older state of
/// the cluster: in a rolling restart, the next node stops as soon as the mark of the last one is lifted.
const GLANCE: Duration = Duration::from_secs(1);
/// The pause before a node is asked again. It doubles each time, since the node works for nothing as long as it is out of sync.
const PAUSE: Duration = Duration::from_millis(50);

/// What all readings of one query share.
#[derive(Clone)]
pub(super) struct Asker {
    pub view: Arc<dyn ClusterView>,
    pub health: Arc<Health>,
    pub plans: Arc<Plans>,
    pub out: Out,
}

/// A part of the extent that is still to be read, and what was tried for it.
struct Todo {
    extent: Extent,
    /// Nodes that did not answer
    lost: BTreeSet<NodeId>,
    /// Nodes that cannot read what they hold, or are overloaded
    broken: BTreeSet<NodeId>,
    /// Nodes that could not say whether they have everything
    out_of_sync: BTreeSet<NodeId>,
    delivered: Delivered,
    /// Until when it may wait for a node, and the next pause
    patience: Option<(Instant, Duration)>,
    /// The last error of a node that was lost
    error: Option<(NodeId, QueryError)>,
    /// Why the last of the broken nodes cannot read, such as a missing object in the bucket
    read_error: Option<String>,
    /// The error of a node that is overloaded
    overload: Option<QueryError>,
}

impl Todo {
    fn of(extent: Extent) -> Self {
        Self {
            extent,
            lost: BTreeSet::new(),
            broken: BTreeSet::new(),
            out_of_sync: BTreeSet::new(),
            delivered: Delivered::default(),
            patience: None,
            error: None,
            read_error: None,
            overload: None,
        }
    }

    fn failed_on(&self, id: NodeId) -> bool {
        [&self.lost, &self.broken, &self.out_of_sync]
            .iter()
            .any(|nodes| nodes.contains(&id))
    }

    /// The same for a smaller extent.
    fn within(&self, extent: Extent) -> Self {
        Self {
            extent,
            lost: self.lost.clone(),
            broken: self.broken.clone(),
            out_of_sync: self.out_of_sync.clone(),
            delivered: self.delivered.clone(),
            patience: self.patience,
            error: self.error.clone(),
            read_error: self.read_error.clone(),
            overload: self.overload.clone(),
        }
    }
}

/// Whether the answer of a node counts although it may lack something, because no node is left that is sure to have everything.
#[derive(Clone, Copy)]
struct LastResort(bool);

/// What a task of the reading comes back with.
enum Event {
    Ended(Attempt, Todo, Outcome),
    Again(Todo),
}

/// One plan under way.
pub(super) struct ExtentReading {
    asker: Asker,
    plan: Arc<Plan>,
    tasks: JoinSet<Event>,
}

impl ExtentReading {
    /// Reads `extent`, and hands on what counts.
    ///
    /// # Errors
    /// Those of the plan; [`QueryError::Unavailable`] where something cannot be reached and the query does not allow a
    /// partial answer.
    pub(super) async fn run(asker: Asker, plan: Arc<Plan>, extent: Extent) -> Result<(), QueryError> {
        let mut reading = Self {
            asker,
            plan,
            tasks: JoinSet::new(),
        };
        reading.start(Todo::of(extent))?;
        while let Some(event) = reading.tasks.join_next().await {
            match event {
                Ok(Event::Ended(attempt, todo, outcome)) => reading.ended(attempt, todo, outcome)?,
                Ok(Event::Again(todo)) => reading.start(todo)?,
                Err(error) => return Err(QueryError::Storage(error.to_string())),
            }
        }
        Ok(())
    }

    /// Asks nodes for it.
    fn start(&mut self, todo: Todo) -> Result<(), QueryError> {
        let state = self.asker.state()?;
        let usable = |id| !todo.failed_on(id) && self.asker.is_usable(&state, id);
        let mut plan = match self.judges_traces() || self.pairs_spans() {
            true => plan_whole_reads(&state, &todo.extent, usable),
            false => self.asker.plans.of(&state, &todo.extent, usable),
        };
        let mut apart = ReadPlan::default();
        if self.pairs_spans() && !plan.missing.is_empty() {
            // While spans are moved: calls between what lies on two nodes are not seen as such.
            apart = plan_reads(&state, &plan.missing, usable);
            plan.missing = std::mem::take(&mut apart.missing);
        }
        for (id, extent) in plan.nodes.into_iter().chain(apart.nodes) {
            self.ask(&state, id, todo.within(extent), LastResort(false));
        }
        match plan.missing.is_empty() {
            true => Ok(()),
            false => self.missing(&state, todo.within(plan.missing)),
        }
    }

    fn ask(&mut self, state: &ClusterState, id: NodeId, todo: Todo, LastResort(last_resort): LastResort) {
        let attempt = Attempt {
            id,
            node: self.asker.view.node(id),
            extent: todo.extent.clone(),
            version: state.version,
            last_resort,
            delivered: todo.delivered.clone(),
        };
        let (asker, plan) = (self.asker.clone(), self.plan.clone());
        self.tasks.spawn(async move {
            let outcome = attempt.run(&plan, asker.out, &asker.health).await;
            Event::Ended(attempt, todo, outcome)
        });
    }

    fn ended(&mut self, attempt: Attempt, mut todo: Todo, outcome: Outcome) -> Result<(), QueryError> {
        match outcome {
            Outcome::Complete => Ok(()),
            Outcome::Failed(error) => Err(error),
            Outcome::Lost(error) => {
                counter!("vt_select_failovers_total", "node" => attempt.id.to_string()).increment(1);
                tracing::warn!(node = %attempt.id, %error, "a query failed on a storage node");
                if let QueryError::Storage(cause) = error {
                    // It answered, so other queries may ask it. This one does not wait for it: it would fail the same way.
                    todo.broken.insert(attempt.id);
                    todo.read_error = Some(cause);
                } else {
                    // What it was asked for may lie elsewhere by now.
                    self.asker.view.refresh(attempt.version);
                    self.asker.health.suspect(attempt.id);
                    todo.lost.insert(attempt.id);
                    todo.error = Some((attempt.id, error));
                }
                self.start(todo)
            }
            Outcome::Overloaded(error) => {
                // Another replica may have less to do. The error is kept for the case that none is left.
                todo.broken.insert(attempt.id);
                todo.overload = Some(error);
                self.start(todo)
            }
            Outcome::NotInSync => {
                // The state that the extent was made from may be the older one.
                self.asker.view.refresh(attempt.version);
                self.asker.health.note_out_of_sync(attempt.id);
                todo.out_of_sync.insert(attempt.id);
                self.start(todo)
            }
        }
    }

    /// No node that is alive and in sync holds this part. Waits for one that may soon be; otherwise takes what other nodes have, if the
    /// query allows a partial answer.
    fn missing(&mut self, state: &ClusterState, mut todo: Todo) -> Result<(), QueryError> {
        if let Some(overload) = todo.overload {
            // The client waits, and asks again.
            return Err(overload);
        }
        let context = &self.asker.out.context;
        let marked = state.holders(&todo.extent).into_iter().filter(|id| !state.in_sync(*id));
        marked.for_each(|id| self.asker.health.note_out_of_sync(id));
        if let Some(hope) = self.hope(state, &todo) {
            self.asker.view.refresh(state.version);
            // Half of the time is left for reading, from whoever is there then.
            let patience = hope.min(context.remaining() / 2);
            let now = Instant::now();
            let (until, pause) = todo.patience.unwrap_or((now + patience, PAUSE));
            if now < until {
                // These may be back after the pause. Broken ones stay out: waiting does not mend them.
                todo.out_of_sync.clear();
                todo.lost.clear();
                todo.patience = Some((until, pause * 2));
                self.tasks.spawn(async move {
                    tokio::time::sleep_until(until.min(now + pause)).await;
                    Event::Again(todo)
                });
                return Ok(());
            }
        }
        let trouble = |id| self.trouble(state, &todo, id);
        let read_error = todo.read_error.as_deref();
        if !context.is_partial_allowed() {
            return Err(refusal(state, &todo.extent, trouble, read_error, todo.error.as_ref()));
        }
        let is_explained = !context.partial().recorded_causes().is_empty();
        let cause = partial_cause(state, &todo.extent, trouble, read_error, is_explained);
        // Before anything of these nodes is handed on: an API that streams says it in the head of its answer.
        context.partial().set_because(&cause);
        let first = self.unmarked_reads(state, &todo);
        let second = self.reads(state, &first.missing, |id| self.may_answer(&todo, id));
        for (id, extent) in first.nodes.into_iter().chain(second.nodes) {
            self.ask(state, id, todo.within(extent), LastResort(true));
        }
        Ok(())
    }

    /// How long it is worth while to wait for a node that is sure to have everything; `None` where that gains nothing.
    fn hope(&self, state: &ClusterState, todo: &Todo) -> Option<Duration> {
        let context = &self.asker.out.context;
        if context.is_partial() && self.unmarked_reads(state, todo).missing.is_empty() {
            // The answer lacks something else already, and a lease would not add to what these nodes have.
            return None;
        }
        let most = match context.is_partial_allowed() {
            true => PATIENCE,
            false => LAST_HOPE,
        };
        match self.is_hopeful(state, todo, most) {
            true => Some(most),
            false => self.is_hopeful(state, todo, Duration::MAX).then_some(GLANCE),
        }
    }

    /// Who reads it as a last resort, as far as there are nodes without a mark. These come first: they may have everything, and only
    /// lack a leader that could say so.
    fn unmarked_reads(&self, state: &ClusterState, todo: &Todo) -> ReadPlan {
        self.reads(state, &todo.extent, |id| self.may_answer(todo, id) && state.in_sync(id))
    }

    /// Whether the node may answer at all, be it in sync or not.
    fn may_answer(&self, todo: &Todo, id: NodeId) -> bool {
        let has_failed = todo.lost.contains(&id) || todo.broken.contains(&id);
        !has_failed && self.asker.health.of(id) != Belief::Dead
    }

    /// Whether a node that holds some of it may answer soon: one that is only suspected, one that has failed it and
    /// answers others again, or one that gets in sync and has not been waited for that long.
    fn is_hopeful(&self, state: &ClusterState, todo: &Todo, most: Duration) -> bool {
        let health = &self.asker.health;
        let soon =
            |id| health.of(id) != Belief::Dead && !todo.broken.contains(&id) && health.out_of_sync_for(id) < most;
        !self.reads(state, &todo.extent, soon).nodes.is_empty()
    }

    fn reads(&self, state: &ClusterState, extent: &Extent, usable: impl Fn(NodeId) -> bool) -> ReadPlan {
        match self.judges_traces() {
            true => plan_whole_reads(state, extent, usable),
            false => plan_reads(state, extent, usable),
        }
    }

    /// Whether a node must have all spans of a trace to say anything of it.
    fn judges_traces(&self) -> bool {
        matches!(self.plan.shape, Shape::Summaries(_) | Shape::SpanGroups(_))
    }

    /// Whether a part of a trace says something, too, where no node has all of it.
    fn pairs_spans(&self) -> bool {
        matches!(self.plan.shape, Shape::ServiceGraph(_))
    }

    /// Why a node that holds some of it is not read.
    fn trouble(&self, state: &ClusterState, todo: &Todo, id: NodeId) -> Trouble {
        if todo.broken.contains(&id) {
            Trouble::Broken
        } else if todo.lost.contains(&id) || !self.asker.health.is_alive(id) {
            Trouble::Silent
        } else if !state.in_sync(id) {
            Trouble::OutOfSync
        } else {
            Trouble::Unsure
        }
    }
}

impl Asker {
    /// As [`Self::state`], but a node that has just started is given a moment to hear of the cluster.
    pub(super) async fn first_state(&self) -> Result<Arc<ClusterState>, QueryError> {
        let end = Instant::now() + self.out.context.remaining().min(PATIENCE);
        while self.view.state().is_none() && Instant::now() < end {
            self.out.context.check()?;
            tokio::time::sleep(PAUSE).await;
        }
        self.state()
    }

    fn is_usable(&self, state: &ClusterState, id: NodeId) -> bool {
        state.in_sync(id) && self.health.is_alive(id)
    }

    /// The slots of an extent whose spans lie on nodes of which none has all of them, as they may while they are
    /// moved; `None` where there are no such slots.
    pub(super) fn spread(&self, extent: &Extent) -> Result<Option<Extent>, QueryError> {
        let missing = plan_whole_reads(&*self.state()?, extent, |_| true).missing;
        Ok((!missing.is_empty()).then(|| Extent::of(extent.slots, missing.slot_set())))
    }

    fn state(&self) -> Result<Arc<ClusterState>, QueryError> {
        let unknown = || {
            QueryError::Unavailable(
                "this process has not received the cluster state from any storage node yet: see its log for the cause"
                    .into(),
            )
        };
        self.view.state().ok_or_else(unknown)
    }
}
