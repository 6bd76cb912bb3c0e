//! Test fixture with a local store and a bucket. The contract suite checks that all kinds of queries return correct
//! results.

mod clouds;
mod combine;
mod conditional;
mod flags;
mod partitions;
mod runs;
mod server;

use super::*;
use common_cluster::Extent;
use common_model::date::Date;
use common_model::ids::{RequestId, TenantId};
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_plan::contract::{BatchWrite, QueryContext, QueryError, SpanSink as _};
use common_plan::query::{QueryPlan, QueryResult};
use futures::StreamExt as _;
use std::path::PathBuf;
use tempfile::TempDir;
use vtstorage_engine::store::Engine;
use vtstorage_engine::store::testing::{self, TODAY, TestSpan, all_spans_query, message, spans, trace_id};

const SLOTS: u16 = 16;
const OWNER: &str = "cluster";
const SPANS_PER_TRACE: u64 = 4;

fn writer(generation: u64) -> WriterIdentity {
    let owner = OWNER.into();
    WriterIdentity { owner, generation }
}

/// Returns spans on the given day, numbered from `first`.
fn spans_on(day: Date, first: u64, count: u64) -> impl Iterator<Item = TestSpan> {
    spans(first, count, SPANS_PER_TRACE).map(move |span| TestSpan {
        start: UnixNanos(span.start.0 - u64::from(TODAY.days_since(day)) * NANOS_PER_DAY),
        ..span
    })
}

fn by_id(trace: u64) -> QueryPlan {
    QueryPlan::traces_by_id(TenantId(0), vec![trace_id(trace)])
}

struct BucketFixture {
    engine: Arc<Engine>,
    dir: TempDir,
}

impl BucketFixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("bucket")).unwrap();
        let engine = testing::open(&dir.path().join("store"), &["--retentionPeriod=100d"]);
        Self { engine, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Opens the bucket with empty caches, as after a restart.
    fn open(&self, config: &BucketConfig) -> BucketStore {
        BucketStore::open(config, &self.path("indexes")).unwrap().unwrap()
    }

    fn open_directory_bucket(&self) -> BucketStore {
        self.open(&BucketConfig {
            bucket_url: Some(format!("file://{}", self.path("bucket").display())),
            ..BucketConfig::default()
        })
    }

    async fn store(&self, tenant: TenantId, service: &str, spans: impl IntoIterator<Item = TestSpan>) {
        let otlp = message(service, spans);
        let request_id = RequestId::from_body(tenant, &otlp);
        let batch = BatchWrite {
            tenant,
            request_id,
            otlp,
        };
        self.engine.write(batch).await.unwrap();
    }

    async fn write(&self, bucket: &BucketStore, day: Date, generation: u64) -> RunDescriptor {
        let writer = writer(generation);
        let run = bucket.write(&self.engine, day, Extent::all(SLOTS), &writer).await;
        run.unwrap()
    }

    /// Runs a query over the runs only, without the local store.
    async fn query(
        &self,
        bucket: &BucketStore,
        runs: &[RunDescriptor],
        plan: QueryPlan,
    ) -> Result<QueryResult, QueryError> {
        let mut result = QueryResult::empty_for(&plan);
        let query = BucketQuery {
            runs: runs.to_vec(),
            first_local_day: Date::MAX,
            plan: plan.clone(),
            context: QueryContext::unlimited(),
        };
        let mut parts = bucket.query(&self.engine, query).await?;
        while let Some(part) = parts.next().await {
            result.merge(part?);
        }
        result.finish(&plan);
        Ok(result)
    }

    /// Returns the number of spans that the query finds in the runs.
    async fn count(&self, bucket: &BucketStore, runs: &[RunDescriptor], plan: QueryPlan) -> Result<usize, QueryError> {
        Ok(match self.query(bucket, runs, plan).await? {
            QueryResult::Rows { parts, .. } => parts.iter().map(|part| part.len()).sum(),
            QueryResult::Traces { found, .. } => found.iter().map(|found| found.trace.spans.len()).sum(),
            other => panic!("{other:?}"),
        })
    }

    /// Lists all files under a directory, recursively.
    fn files(&self, folder: &str) -> Vec<PathBuf> {
        let mut files = Vec::new();
        let mut folders = vec![self.path(folder)];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    folders.push(path)
                } else {
                    files.push(path)
                }
            }
        }
        files.sort();
        files
    }
}
