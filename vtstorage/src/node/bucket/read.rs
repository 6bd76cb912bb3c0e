//! Queries over the disk and the bucket. A plan is not split: the node that is asked for the newest epoch of a slot reads that slot's days
//! in the bucket in the same view as its own. So traces over midnight are whole, and select nodes know nothing of buckets.

use super::{NodeBucket, runs_seen, runs_within};
use crate::bucket::{self, Bucket, Question, Run};
use crate::leaf::Leaf;
use crate::node::SLOTS;
use async_trait::async_trait;
use common::cluster::{BucketDays, ClusterState, Extent, ExtentRange, NodeAnswers, NodePart, Slot, SlotSet};
use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource};
use common::ids::Epoch;
use common::query::{Plan, Shape};
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::time::Duration;

/// How often a query begins, while days leave the disk or are written anew under it.
const ATTEMPTS: usize = 3;

/// For how long a start waits for indexes.
const FETCHING: Duration = Duration::from_secs(3);

/// How many times a query leaves out unreadable runs and starts again, before it leaves out the whole bucket.
const RESTARTS: usize = 8;

/// A query that may be partial holds back this many parts. Until the first one is sent, it can start again without a run.
const HELD_PARTS: usize = 16;

/// Between two checks of the reads that have failed.
const RECHECK: Duration = Duration::from_secs(1);

/// One plan.
struct AskedPlan {
    plan: Plan,
    /// `None` in a store that is alone
    extent: Option<Extent>,
    context: QueryContext,
}

impl AskedPlan {
    /// The slots that it reads of the bucket; `None` for all.
    fn slots(&self) -> Option<SlotSet> {
        let asked = self.extent.as_ref().map(|extent| extent.slots_at(bucket::EPOCH));
        let Shape::TracesById(ids) = &self.plan.shape else {
            return asked;
        };
        // Large days have many runs, of which a trace is in one.
        let count = self.extent.as_ref().map_or(SLOTS, |extent| extent.slots);
        let is_asked = |slot: &Slot| asked.as_ref().is_none_or(|asked| asked.contains(*slot));
        Some(ids.iter().map(|id| Slot::of(*id, count)).filter(is_asked).collect())
    }
}

/// What of the days in the bucket a plan sees.
enum BucketSight {
    /// All, whatever its range: the indexes on the disk say whether the bucket has to be asked
    ByIndex,
    /// All if its range begins on one, or on the day after: traces are judged whole
    WholeTraces,
    InRange,
    Nothing,
}

impl BucketSight {
    fn of(shape: &Shape) -> Self {
        match shape {
            Shape::TracesById(_) | Shape::Search { .. } | Shape::Catalogue(_) => Self::ByIndex,
            Shape::Summaries(_) | Shape::SpanGroups(_) | Shape::Calls | Shape::ServiceGraph(_) => Self::WholeTraces,
            Shape::Ranking { .. } | Shape::Rows(_) | Shape::Columns | Shape::Aggregate(_) => Self::InRange,
            Shape::Differences(_) | Shape::DifferencesOf(..) | Shape::DifferencesOverTime(..) => Self::InRange,
            Shape::Usage(_) => Self::Nothing,
        }
    }
}

fn day_range(day: u32) -> (UnixNanos, UnixNanos) {
    let start = u64::from(day) * NANOS_PER_DAY;
    (UnixNanos(start), UnixNanos(start + (NANOS_PER_DAY - 1)))
}

impl NodeBucket {
    /// Whether queries have to come here, and not to the store.
    pub(in crate::node) fn is_in_use(&self) -> bool {
        self.engine.bucket_days().home.is_some()
            || self.ledger.state().is_some_and(|state| state.bucket.home.is_some())
            || self.ledger.has_heritage()
    }

    /// For a store that is alone, before it answers queries: fetches the indexes that its disk has lost, or begins to. Without them each
    /// query would ask the bucket for all of them.
    pub async fn fetch_indexes(&self) {
        let runs = runs_within(&self.engine.bucket_days(), |_| true, None);
        if let Some(bucket) = self.bucket.as_ref().filter(|_| !runs.is_empty()) {
            // What is left is fetched later, and a failure is told then.
            let _ = tokio::time::timeout(FETCHING, bucket.keep(&runs, &runs)).await;
        }
    }

    /// Clears the report of a failed read once its object is readable or no longer needed. Runs for as long as it is awaited.
    pub(super) async fn recheck_failed_reads(&self) {
        let Some(bucket) = &self.bucket else { return };
        loop {
            tokio::time::sleep(RECHECK).await;
            let current_runs = || runs_within(&self.engine.bucket_days(), |_| true, None);
            bucket.recheck_failed_reads(current_runs).await;
        }
    }

    /// As [`Leaf::query_within`]. What it sees of the store is fixed when it returns.
    pub(in crate::node) async fn query_within(
        &self,
        plan: Plan,
        extent: Extent,
        context: QueryContext,
    ) -> Result<NodeAnswers, QueryError> {
        if self.ledger.has_heritage() {
            let why = "the cluster has not yet imported the partitions that this node moved to the bucket";
            return Err(QueryError::Unavailable(why.to_owned()));
        }
        let extent = Some(extent);
        let answers = self.answer(&AskedPlan { plan, extent, context }).await?;
        Ok(answers.map_err(not_of_node).boxed())
    }

    async fn answer(&self, asked: &AskedPlan) -> Result<NodeAnswers, QueryError> {
        for _ in 0..ATTEMPTS {
            let (days, first_local_day) = self.border(asked)?;
            let outcome = self.answer_by(asked, &days, first_local_day).await;
            // The view of the store is taken by now.
            let has_all_days = self.engine.bucket_days().on_disks_from <= first_local_day;
            if has_all_days && (outcome.is_ok() || self.border(asked)?.0.days == days.days) {
                return outcome;
            }
        }
        Err(just_moved())
    }

    /// The days in the bucket, and the first one that is read from the disk.
    fn border(&self, asked: &AskedPlan) -> Result<(Arc<BucketDays>, u32), QueryError> {
        let (Some(state), Some(extent)) = (self.ledger.state(), &asked.extent) else {
            let days = self.engine.bucket_days();
            let first_local_day = days.read_before;
            return Ok((days, first_local_day));
        };
        let days = state.bucket.clone();
        // Traces are joined and names are sets: it does no harm to get them twice.
        let counts = !matches!(
            asked.plan.shape,
            Shape::TracesById(_) | Shape::Catalogue(_) | Shape::Usage(_)
        );
        let is_concerned = counts && asked.plan.range.start.day() < days.read_before;
        // Other nodes answer for other epochs of these slots, and may have done so before a day was moved.
        let is_shared = is_concerned && !has_all_epochs(&state, extent);
        let first_local_day = match asked.context.first_version() {
            _ if !is_shared => days.read_before,
            Some(version) => days.read_before_at(version).ok_or_else(just_moved)?,
            None if days.earlier.is_empty() => days.read_before,
            None => {
                let why = "rebalancing and a move to the bucket are running at the same time: upgrade vtselect, or retry \
                     later";
                return Err(QueryError::Storage(why.to_owned()));
            }
        };
        Ok((days, first_local_day))
    }

    async fn answer_by(
        &self,
        asked: &AskedPlan,
        days: &BucketDays,
        first_local: u32,
    ) -> Result<NodeAnswers, QueryError> {
        let runs = self.runs_for(asked, days, first_local);
        if runs.is_empty() {
            return self.of_disk(asked, first_local).await;
        }
        if asked.context.is_partial_allowed() {
            return self.of_readable(asked, days, runs, first_local).await;
        }
        let outcome = self.of_both(asked, runs, first_local, 1).await;
        outcome.map_err(|error| match error {
            error if asked.extent.is_some() => not_of_node(error),
            // As a cluster says it: the query may work later.
            QueryError::Storage(why) => QueryError::Unavailable(why),
            error => error,
        })
    }

    /// For a query that may be partial. It leaves out the runs that cannot be read, or all runs if the bucket is down.
    async fn of_readable(
        &self,
        asked: &AskedPlan,
        days: &BucketDays,
        mut runs: Vec<Run>,
        first_local: u32,
    ) -> Result<NodeAnswers, QueryError> {
        let needed = runs.len();
        if !self.is_worth_trying(&asked.plan.shape, days).await {
            asked.context.partial().set_because(&self.outage_cause());
            runs.clear();
        } else if matches!(asked.plan.shape, Shape::Rows(_)) {
            // Many rows may be sent before the failure, and they cannot be taken back.
            self.leave_out_unreadable(asked, &mut runs);
        }
        for _ in 0..RESTARTS {
            if runs.is_empty() {
                break;
            }
            let why = match self.of_both(asked, runs.clone(), first_local, HELD_PARTS).await {
                Err(QueryError::Unavailable(why) | QueryError::Storage(why)) => why,
                Ok(answers) if runs.len() < needed => return Ok(incomplete(answers)),
                outcome => return outcome,
            };
            if self.border(asked)?.0.days != days.days {
                // The object may have been replaced: the caller starts again with the new runs.
                return Err(just_moved());
            }
            tracing::warn!(%why, "a query result leaves out data in the bucket");
            asked.context.partial().set_because(&why);
            let tried = runs.len();
            self.leave_out_unreadable(asked, &mut runs);
            if runs.len() == tried {
                break;
            }
        }
        Ok(incomplete(self.of_disk(asked, first_local).await?))
    }

    fn leave_out_unreadable(&self, asked: &AskedPlan, runs: &mut Vec<Run>) {
        runs.retain(|run| {
            let error = self.bucket.as_ref().and_then(|bucket| bucket.read_error(run));
            if let Some(error) = &error {
                asked.context.partial().set_because(&error.public_message());
            }
            error.is_none()
        });
    }

    /// For a query that can do without the bucket.
    async fn is_worth_trying(&self, shape: &Shape, days: &BucketDays) -> bool {
        let is_usable = self.unusable.lock().is_none();
        match shape {
            // Rows of the disk are handed on before the bucket is asked, and cannot be taken back.
            Shape::Rows(_) => is_usable && self.look_at(days).await.is_ok(),
            shape => is_usable || matches!(BucketSight::of(shape), BucketSight::ByIndex),
        }
    }

    /// Why the health check of the bucket fails, in words that any client may see.
    fn outage_cause(&self) -> String {
        match self.bucket.as_ref().and_then(Bucket::last_error) {
            Some(error) => error.public_message(),
            None => "the bucket does not contain this deployment's folder, or is not mounted (see /cluster/bucket)"
                .to_owned(),
        }
    }

    fn runs_for(&self, asked: &AskedPlan, days: &BucketDays, first_local: u32) -> Vec<Run> {
        let (plan, is_for_erasure) = (&asked.plan, asked.context.is_for_erasure());
        let is_seen = |day: u32| match is_for_erasure {
            true => self.engine.stores_day_of(plan.tenant, day),
            false => day >= self.engine.first_day_of(plan.tenant),
        };
        let is_wanted = |day: u32| match BucketSight::of(&plan.shape) {
            BucketSight::ByIndex => true,
            BucketSight::WholeTraces => is_for_erasure || plan.range.start.day() <= first_local,
            BucketSight::InRange => plan.range.overlaps(day_range(day).0, day_range(day).1),
            BucketSight::Nothing => false,
        };
        let is_read = |day| day < first_local && is_wanted(day) && is_seen(day);
        // What is to be erased is looked for in the whole edition, which an undo would bring back.
        let keeping = (!is_for_erasure).then(|| self.engine.keeping());
        runs_seen(days, keeping.as_deref(), is_read, asked.slots().as_ref())
    }

    /// Without the copies of days that are read from the bucket, here or on another node.
    async fn of_disk(&self, asked: &AskedPlan, first_local: u32) -> Result<NodeAnswers, QueryError> {
        if let Some(bucket) = &self.bucket {
            bucket.note_recent_query();
        }
        let (mut plan, context) = (asked.plan.clone(), asked.context.part());
        if !matches!(plan.shape, Shape::Usage(_) | Shape::TracesById(_)) {
            plan.range = TimeRange::new(plan.range.start.max(day_range(first_local).0), plan.range.end);
        }
        match &asked.extent {
            Some(extent) => Leaf(&self.engine).query_within(plan, extent.clone(), context),
            None => Ok(self.engine.query(plan, context).await?.map_ok(NodePart::Part).boxed()),
        }
    }

    /// Returns once it has `held_parts` parts, or all of them. Until then, an answer without some runs can take its place.
    async fn of_both(
        &self,
        asked: &AskedPlan,
        runs: Vec<Run>,
        first_local_day: u32,
        held_parts: usize,
    ) -> Result<NodeAnswers, QueryError> {
        let why = "some of the partitions are in the bucket, but a storage node has no --bucket.url";
        let bucket = self
            .bucket
            .as_ref()
            .ok_or_else(|| QueryError::Unavailable(why.to_owned()))?;
        let question = Question {
            runs,
            first_local_day,
            plan: asked.plan.clone(),
            context: asked.context.part(),
        };
        let mut answers = match &asked.extent {
            Some(extent) => bucket.query_within(&self.engine, question, extent.clone())?,
            None => (bucket.query(&self.engine, question).await?.map_ok(NodePart::Part)).boxed(),
        };
        let held: Vec<NodePart> = answers.by_ref().take(held_parts).try_collect().await?;
        let has_ended = held.len() < held_parts;
        let held = stream::iter(held).map(Ok);
        Ok(if has_ended {
            held.boxed()
        } else {
            held.chain(answers).boxed()
        })
    }
}

/// The same answer with an end that tells a select node that something is missing.
fn incomplete(answers: NodeAnswers) -> NodeAnswers {
    let mark = |part| match part {
        NodePart::End { .. } => NodePart::End { in_sync: false },
        part => part,
    };
    answers.map_ok(mark).boxed()
}

/// Whether an extent has all that was ever written of its slots.
fn has_all_epochs(state: &ClusterState, extent: &Extent) -> bool {
    let is_whole = |range: &ExtentRange| {
        let begins = |slot| {
            state
                .placement
                .history(slot)
                .first()
                .map_or(Epoch(0), |entry| entry.from)
        };
        range.epochs.1 == bucket::EPOCH && range.slots.iter().all(|slot| range.epochs.0 <= begins(slot))
    };
    extent.ranges.iter().all(is_whole)
}

fn just_moved() -> QueryError {
    QueryError::Unavailable("partitions were moved to the bucket while the query ran: retry the query".to_owned())
}

/// A select node takes a storage node for dead that is unavailable, and keeps other queries from it. This one is there.
fn not_of_node(error: QueryError) -> QueryError {
    match error {
        QueryError::Unavailable(why) => QueryError::Storage(why),
        error => error,
    }
}

/// Of a store that is alone.
#[async_trait]
impl SpanSource for NodeBucket {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        if !self.is_in_use() {
            return self.engine.query(plan, context).await;
        }
        let extent = None;
        let parts = self.answer(&AskedPlan { plan, extent, context }).await?;
        let answer = |part| match part {
            NodePart::Part(answer) => Ok(answer),
            NodePart::Encoded(_) | NodePart::End { .. } => Err(QueryError::unexpected()),
        };
        Ok(parts.map(move |part| part.and_then(answer)).boxed())
    }
}
