//! The entrance: a [`SpanSource`] over the nodes of a cluster.

use super::answer_buffer::{KEEP_ROWS, Out, Piece, WAITING};
use super::health::Health;
use super::plans::Plans;
use super::reading::{Asker, ExtentReading};
use super::search::{search, slots_of};
use super::span_groups;
use super::summaries;
use super::usage;
use async_trait::async_trait;
use common::cluster::{ClusterView, Extent};
use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource};
use common::query::{Answer, Plan, Shape};
use futures::stream;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Answers queries by asking the storage nodes of a cluster. Each span is read from one node; what cannot be read makes
/// the answer [partial](QueryContext::is_partial), if that is allowed, or [unavailable](QueryError::Unavailable).
pub struct ClusterSource {
    view: Arc<dyn ClusterView>,
    health: Arc<Health>,
    plans: Arc<Plans>,
    pub(super) keep_rows: usize,
}

impl ClusterSource {
    pub fn new(view: Arc<dyn ClusterView>) -> Self {
        metrics::describe_counter!(
            "vt_select_failovers_total",
            "query failures on storage nodes whose part of the query was retried on other replicas"
        );
        let health = Health::new(view.clone());
        Self {
            view,
            health,
            plans: Arc::default(),
            keep_rows: KEEP_ROWS,
        }
    }
}

#[async_trait]
impl SpanSource for ClusterSource {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        context.check()?;
        plan.check()?;
        let (sender, receiver) = mpsc::channel(WAITING);
        let asker = Asker {
            view: self.view.clone(),
            health: self.health.clone(),
            plans: self.plans.clone(),
            out: Out {
                sender,
                context,
                keep_rows: self.keep_rows,
            },
        };
        let state = asker.first_state().await?;
        asker.out.context.begin_under(state.version);
        let extent = asked(&plan, state.settings.slots);
        let extent = super::tiered::skip_lost_epochs(&state, &plan, &asker.out.context, extent);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let out = asker.out.clone();
            if let Err(error) = answer(asker, plan, extent).await {
                // Nobody need listen any more.
                let _ = out.send(Err(error), None).await;
            }
        });
        Ok(Box::pin(stream::unfold((receiver, task), next)))
    }
}

/// The next part. Dropping the task with the stream ends the query.
async fn next<T>((mut receiver, task): Inlet<T>) -> Option<(Result<Answer, QueryError>, Inlet<T>)> {
    let Piece { answer, reserved } = receiver.recv().await?;
    drop(reserved);
    Some((answer, (receiver, task)))
}

type Inlet<T> = (mpsc::Receiver<Piece>, T);

/// The slots that can have an answer.
fn asked(plan: &Plan, slots: u16) -> Extent {
    match &plan.shape {
        Shape::TracesById(ids) => Extent::of(slots, slots_of(ids, slots)),
        _ => Extent::all(slots),
    }
}

async fn answer(asker: Asker, plan: Plan, extent: Extent) -> Result<(), QueryError> {
    match &plan.shape {
        Shape::Search { limit, order } => {
            let (limit, order) = (*limit, *order);
            search(asker, plan, limit, order, extent).await
        }
        Shape::Summaries(query) => {
            let query = query.clone();
            summaries::answer(asker, plan, query, extent).await
        }
        Shape::SpanGroups(query) => {
            let query = query.clone();
            span_groups::answer(asker, plan, query, extent).await
        }
        Shape::Usage(_) => usage::answer(asker, plan).await,
        _ => ExtentReading::run(asker, Arc::new(plan), extent).await,
    }
}
