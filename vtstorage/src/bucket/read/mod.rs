//! Queries over days in the bucket. Their blocks join the store's own in one view, and `leaf` runs over it as ever.
//!
//! A request takes as long as some megabytes do, and only requests have a price. So a block is read whole, by one request, and
//! while it is worked on the next ones are under way (`ahead`). What rules blocks out lies on the node's disk.

mod ahead;
mod bill;
mod caches;
mod keep;
mod visit;

use super::client::AT_ONCE;
use super::config::BucketConfig;
use super::error::BucketError;
use super::format::Run;
use super::{Bucket, EPOCH};
use crate::engine::store::{Engine, background};
use crate::leaf::{Leaf, OlderDays};
use bill::{Bill, Tariff};
use caches::{Caches, OpenRun};
use common::cluster::{Extent, NodeAnswers, NodePart, SlotSet};
use common::contract::{AnswerStream, QueryContext, QueryError};
use common::query::{Answer, Plan, Shape};
use common::schedule::WorkPool;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Semaphore;
use visit::Visit;

/// A look-up of so few traces runs on the store's own threads: most are of recent traces, and must not queue behind scans.
const FEW_TRACES: usize = 4;

/// A plan over days in the bucket and later ones of the store.
#[derive(Clone, Debug)]
pub struct Question {
    /// Of days before `first_local_day`. Those that the plan's tenant no longer sees are left out
    pub runs: Vec<Run>,
    /// The store is read from this day on; `u32::MAX` for not at all
    pub first_local_day: u32,
    pub plan: Plan,
    pub context: QueryContext,
}

/// What the queries of a node share.
pub(super) struct Reader {
    /// Replaced to forget everything: a query that still runs fills the old ones
    caches: Mutex<Arc<Caches>>,
    cache_bytes: u64,
    /// KiB that may be read ahead
    ahead: Arc<Semaphore>,
    /// Its threads can wait
    pool: Arc<WorkPool>,
    tariff: Tariff,
}

impl Reader {
    pub(super) fn new(config: &BucketConfig) -> Result<Self, BucketError> {
        let ahead = config.bucket_cache_size.bytes() / 4;
        let cache_bytes = config.bucket_cache_size.bytes() - ahead;
        let permits = u32::try_from(ahead >> 10).unwrap_or(u32::MAX);
        Ok(Self {
            caches: Mutex::new(Arc::new(Caches::new(cache_bytes))),
            cache_bytes,
            ahead: Arc::new(Semaphore::new(permits as usize)),
            pool: Arc::new(WorkPool::on_all_cpus("vt-bucket").map_err(background::no_thread)?),
            tariff: Tariff::new(config),
        })
    }

    fn caches(&self) -> Arc<Caches> {
        self.caches.lock().clone()
    }
}

impl Bucket {
    /// As [`Leaf::query_within`]; the store is looked at before this returns. Of the bucket, the slots are read that the extent has in
    /// [`EPOCH`]. A plan about usage sees the store alone.
    ///
    /// # Errors
    /// Those of `leaf`. And in the answer: [`QueryError::Storage`] when something in the bucket cannot be read, or is not what was
    /// written, and [`QueryError::Invalid`] when the query needs too many requests.
    pub fn query_within(&self, engine: &Engine, question: Question, extent: Extent) -> Result<NodeAnswers, QueryError> {
        let slots = extent.slots_at(EPOCH);
        let local = Leaf(engine).prepare_within(question.plan.clone(), extent, question.context.clone())?;
        let older = self.clone().older_days(as_seen(engine, question), Some(slots));
        let answers = async move {
            let (older, names) = older.await?;
            let names = stream::iter(names.map(|names| Ok(NodePart::Part(names))));
            Ok::<_, QueryError>(names.chain(local.and(older).start_for_node()?))
        };
        Ok(stream::once(answers).try_flatten().boxed())
    }

    /// As [`Self::query_within`], for a store that is alone.
    ///
    /// # Errors
    /// As there.
    pub async fn query(&self, engine: &Engine, question: Question) -> Result<AnswerStream, QueryError> {
        let local = Leaf(engine).prepare(question.plan.clone(), question.context.clone())?;
        let (older, names) = self.clone().older_days(as_seen(engine, question), None).await?;
        Ok(stream::iter(names.map(Ok)).chain(local.and(older).start()?).boxed())
    }

    /// What `leaf` needs of the bucket; and the bucket's part of the answer, where the plan asks for names.
    async fn older_days(
        self,
        question: Question,
        slots: Option<SlotSet>,
    ) -> Result<(OlderDays, Option<Answer>), QueryError> {
        let (plan, context, tenant) = (&question.plan, &question.context, question.plan.tenant);
        let (caches, bill) = (self.reader.caches(), Arc::new(Bill::new(self.reader.tariff, tenant)));
        let opened = tokio::time::timeout(context.remaining(), self.open_runs(&question.runs, &caches, &bill)).await;
        let opened = opened.map_err(|_| QueryError::DeadlineExceeded(context.timeout()))?;
        let mut runs = opened.map_err(|error| bill.failed(error))?;
        // The catalogue is not cut by slots.
        if let Some(slots) = slots.filter(|_| !matches!(plan.shape, Shape::Catalogue(_))) {
            runs.retain(|run| !run.slots.intersection(&slots).is_empty());
        }
        let is_light = runs.is_empty() || matches!(&plan.shape, Shape::TracesById(ids) if ids.len() <= FEW_TRACES);
        let visit = Arc::new(Visit::new(&self, caches, bill, &runs, &question, !is_light));
        let mut older = OlderDays {
            first_local_day: question.first_local_day,
            blocks: Vec::new(),
            index: Arc::new(visit.clone()),
            pool: (!is_light).then(|| self.reader.pool.clone()),
        };
        match &plan.shape {
            _ if runs.is_empty() => {}
            // The index gives their blocks.
            Shape::TracesById(_) => {}
            Shape::Catalogue(what) => {
                let what = what.clone();
                let answer = move || visit.names().map(|names| names.answer(tenant, &what));
                let names = self.reader.pool.done(tenant, context, answer).await??;
                older.pool = None;
                return Ok((older, Some(names)));
            }
            _ => {
                let range = plan.range;
                older.blocks = self
                    .reader
                    .pool
                    .done(tenant, context, move || visit.blocks(range))
                    .await?;
            }
        }
        Ok((older, None))
    }

    async fn open_runs(
        &self,
        runs: &[Run],
        caches: &Arc<Caches>,
        bill: &Arc<Bill>,
    ) -> Result<Vec<Arc<OpenRun>>, BucketError> {
        let (mut open, mut opening) = (Vec::new(), Vec::new());
        for run in runs {
            match caches.runs.get(&run.manifest) {
                Some(known) => open.push(known),
                None => opening.push(self.clone().open_run(run.clone(), caches.clone(), bill.clone())),
            }
        }
        let opened = stream::iter(opening).buffered(AT_ONCE).boxed();
        open.extend(opened.try_collect::<Vec<_>>().await?);
        Ok(open)
    }

    async fn open_run(self, run: Run, caches: Arc<Caches>, bill: Arc<Bill>) -> Result<Arc<OpenRun>, BucketError> {
        let copy = self.copies.of(&run);
        let (own_copy, own_run) = (copy.clone(), run.clone());
        let manifest = match self.client.blocking(move || own_copy.manifest(&own_run)).await? {
            Some(manifest) => manifest,
            None => {
                bill.charge(0)?;
                self.client.manifest(&run).await?
            }
        };
        Ok(caches.open(run.manifest, manifest, &copy))
    }
}

/// Without the runs that the plan does not see. The bin counts for who looks for what is to be erased.
fn as_seen(engine: &Engine, mut question: Question) -> Question {
    let first = match (&question.plan.shape, question.context.is_for_erasure()) {
        (Shape::Usage(_), _) => u32::MAX,
        (_, true) => 0,
        (_, false) => engine.first_day_of(question.plan.tenant),
    };
    let days = first..question.first_local_day;
    question.runs.retain(|run| run.spans > 0 && days.contains(&run.day));
    question
}
