//! Queries over days in the bucket. Their blocks join the store's own in one view, and `leaf` runs over it as ever.
//!
//! Requests take long and have a price, so what rules blocks out lies on the node's disk, and many are under way at a time.
//!
//! | File | What it does |
//! |---|---|
//! | `visit`, `objects` | What `leaf` sees of the bucket in one query |
//! | `columns`, `ahead` | Which columns of which blocks it asks for, and when |
//! | `requests`, `bill` | Its requests, their limit and their price |
//! | `caches`, `keep` | What a node keeps in memory and on its disk |
//! | `failures` | The runs that queries could not read |

mod ahead;
mod bill;
mod caches;
mod columns;
mod failures;
mod keep;
mod objects;
mod requests;
mod visit;

use super::client::{AT_ONCE, Retries};
use super::config::BucketConfig;
use super::error::BucketError;
use super::format::Run;
use super::pace::Pace;
use super::{Bucket, EPOCH};
use crate::engine::store::{Engine, background};
use crate::leaf::{Leaf, OlderDays};
use bill::{Bill, Tariff};
use caches::{Caches, OpenRun};
use common::cluster::{Extent, NodeAnswers, NodePart, SlotSet};
use common::contract::{AnswerStream, QueryContext, QueryError};
use common::query::{Answer, Plan, Shape};
use common::schedule::WorkPool;
use failures::FailedReads;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use objects::Objects;
use parking_lot::Mutex;
use requests::Requests;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use visit::Visit;

/// A look-up of so few traces counts as a recent query: most are of traces that a search has just found.
const FEW_TRACES: usize = 1_024;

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

impl Question {
    /// Whether it is about days in the bucket, and so can wait. Others only look into indexes, mostly: they run on the store's own threads.
    fn is_cold(&self) -> bool {
        let days = self.plan.range.start.day()..=self.plan.range.end.day();
        match &self.plan.shape {
            Shape::TracesById(ids) => ids.len() > FEW_TRACES && !self.runs.is_empty(),
            Shape::Catalogue(_) => false,
            _ => self.runs.iter().any(|run| days.contains(&run.day)),
        }
    }
}

/// What the queries of a node share.
pub(super) struct Reader {
    /// Replaced to forget everything: a query that still runs fills the old ones
    caches: Mutex<Arc<Caches>>,
    cache_bytes: u64,
    /// KiB that may be read ahead
    room: Arc<Semaphore>,
    pub(super) pace: Arc<Pace>,
    /// Its threads go at that pace
    pool: Arc<WorkPool>,
    tariff: Tariff,
    failed_reads: Arc<FailedReads>,
    /// Its queries are part of a transfer, and retry like one
    is_for_transfer: bool,
}

impl Reader {
    pub(super) fn new(config: &BucketConfig) -> Result<Self, BucketError> {
        let ahead = config.bucket_cache_size.bytes() / 4;
        let cache_bytes = config.bucket_cache_size.bytes() - ahead;
        let permits = u32::try_from(ahead >> 10).unwrap_or(u32::MAX);
        let pace = Arc::<Pace>::default();
        Ok(Self {
            caches: Mutex::new(Arc::new(Caches::new(cache_bytes))),
            cache_bytes,
            room: Arc::new(Semaphore::new(permits as usize)),
            pool: Arc::new(WorkPool::restrained("vt-bucket", pace.clone()).map_err(background::no_thread)?),
            pace,
            tariff: Tariff::new(config),
            failed_reads: Arc::default(),
            is_for_transfer: false,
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

    /// A query of the store alone has begun: work on the bucket leaves it the CPUs.
    pub fn note_recent_query(&self) {
        self.reader.pace.note_recent_query(Instant::now());
    }

    /// The same bucket for queries that a job makes: they have no limit, and caches of their own that end with the job.
    pub(super) fn apart(&self) -> Self {
        let cache_bytes = self.reader.cache_bytes / 2;
        let reader = Reader {
            caches: Mutex::new(Arc::new(Caches::new(cache_bytes))),
            cache_bytes,
            room: self.reader.room.clone(),
            pace: self.reader.pace.clone(),
            pool: self.reader.pool.clone(),
            tariff: self.reader.tariff.without_limit(),
            failed_reads: Arc::default(),
            is_for_transfer: true,
        };
        Self {
            reader: reader.into(),
            ..self.clone()
        }
    }

    /// The same bucket for reads that retry for at most `limit`, unless they are part of a transfer.
    fn retrying_for(&self, limit: Duration) -> Self {
        if self.reader.is_for_transfer {
            return self.clone();
        }
        Self {
            client: Arc::new(self.client.with_retries(Retries::Query(limit))),
            ..self.clone()
        }
    }

    /// What `leaf` needs of the bucket; and the bucket's part of the answer, where the plan asks for names.
    pub(super) async fn older_days(
        self,
        question: Question,
        slots: Option<SlotSet>,
    ) -> Result<(OlderDays, Option<Answer>), QueryError> {
        let (plan, is_cold) = (&question.plan, question.is_cold());
        // The query keeps enough time to ask another replica, and to report the cause instead of its own time limit.
        let bucket = self.retrying_for(question.context.remaining() / 3);
        let visit = bucket.visit(&question, slots).await?;
        let mut older = OlderDays {
            first_local_day: question.first_local_day,
            blocks: Vec::new(),
            index: Arc::new(visit.clone()),
            pool: is_cold.then(|| self.reader.pool.clone()),
        };
        // With many traces, these look for their other spans in all blocks, and not in the index.
        let reads_all = matches!(
            plan.shape,
            Shape::Summaries(_) | Shape::SpanGroups(_) | Shape::Calls | Shape::ServiceGraph(_)
        );
        match &plan.shape {
            // The index gives their blocks.
            Shape::TracesById(_) => {}
            _ if question.runs.is_empty() => {}
            Shape::Catalogue(what) => {
                let names = match visit.known_names() {
                    Some(names) => names,
                    None => {
                        (self
                            .reader
                            .pool
                            .done(plan.tenant, &question.context, move || visit.names()))
                        .await??
                    }
                };
                return Ok((older, Some(names.answer(plan.tenant, what))));
            }
            _ if is_cold || reads_all => {
                let range = plan.range;
                older.blocks = self.client.blocking(move || visit.blocks(range, reads_all)).await?;
            }
            _ => {}
        }
        Ok((older, None))
    }

    async fn visit(&self, question: &Question, slots: Option<SlotSet>) -> Result<Arc<Visit>, QueryError> {
        let (plan, context, caches) = (&question.plan, &question.context, self.reader.caches());
        let cold = question.is_cold().then(|| self.reader.pace.begin());
        if cold.is_none() {
            self.note_recent_query();
        }
        let bill = Arc::new(Bill::new(self.reader.tariff, plan.tenant, context.cost().clone()));
        let opened = tokio::time::timeout(context.remaining(), self.open_runs(&question.runs, &caches, &bill)).await;
        let opened = opened.map_err(|_| QueryError::DeadlineExceeded(context.timeout()))?;
        let mut runs = opened.map_err(|error| {
            if let Some(manifest) = error.object() {
                self.reader.failed_reads.record(manifest, &error);
            }
            bill.failed(error)
        })?;
        // The catalogue is not cut by slots.
        if let Some(slots) = slots.filter(|_| !matches!(plan.shape, Shape::Catalogue(_))) {
            runs.retain(|run| !run.slots.intersection(&slots).is_empty());
        }
        let objects = Objects::new(&runs, plan);
        let requests = Requests {
            runs,
            failed_reads: self.reader.failed_reads.clone(),
            client: self.client.clone(),
            caches,
            bill,
            context: context.clone(),
            sizes: self.sizes,
        };
        Ok(Visit::new(&self.reader, requests, objects, cold))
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
