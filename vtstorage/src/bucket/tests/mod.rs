//! A store and a bucket beside it. Whether all kinds of plans get the right answers is for the contract suite.

#[cfg(feature = "clouds")]
mod clouds;
mod days;
mod flags;
mod runs;
#[cfg(feature = "clouds")]
mod server;

use super::*;
use crate::engine::store::Engine;
use crate::engine::store::testing::{self, TODAY, TestSpan, all_spans, message, spans, trace_id};
use common::cluster::Extent;
use common::contract::{BatchWrite, QueryContext, QueryError, SpanSink as _};
use common::ids::{RequestId, TenantId};
use common::query::{Answer, Plan};
use common::time::{NANOS_PER_DAY, UnixNanos};
use futures::StreamExt as _;
use std::path::PathBuf;
use tempfile::TempDir;

const SLOTS: u16 = 16;
const OWNER: &str = "cluster";
const PER_TRACE: u64 = 4;

fn writer(generation: u64) -> Writer {
    let owner = OWNER.into();
    Writer { owner, generation }
}

/// Spans with numbers from `first` on a day.
fn spans_on(day: u32, first: u64, count: u64) -> impl Iterator<Item = TestSpan> {
    spans(first, count, PER_TRACE).map(move |span| TestSpan {
        start: UnixNanos(span.start.0 - u64::from(TODAY - day) * NANOS_PER_DAY),
        ..span
    })
}

fn by_id(trace: u64) -> Plan {
    Plan::traces_by_id(TenantId(0), vec![trace_id(trace)])
}

struct World {
    engine: Arc<Engine>,
    dir: TempDir,
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("bucket")).unwrap();
        let engine = testing::open(&dir.path().join("store"), &["--retentionPeriod=100d"]);
        Self { engine, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// With empty caches, as after a start.
    fn open(&self, config: &BucketConfig) -> Bucket {
        Bucket::open(config, &self.path("indexes")).unwrap().unwrap()
    }

    fn folder(&self) -> Bucket {
        self.open(&BucketConfig {
            bucket_url: Some(format!("file://{}", self.path("bucket").display())),
            ..BucketConfig::default()
        })
    }

    async fn store(&self, tenant: TenantId, service: &str, spans: impl IntoIterator<Item = TestSpan>) {
        let otlp = message(service, spans);
        let request_id = RequestId::of(tenant, &otlp);
        let batch = BatchWrite {
            tenant,
            request_id,
            otlp,
        };
        self.engine.write(batch).await.unwrap();
    }

    async fn write(&self, bucket: &Bucket, day: u32, generation: u64) -> Run {
        let writer = writer(generation);
        let run = bucket.write(&self.engine, day, Extent::all(SLOTS), &writer).await;
        run.unwrap()
    }

    /// The answer of the runs alone.
    async fn ask(&self, bucket: &Bucket, runs: &[Run], plan: Plan) -> Result<Answer, QueryError> {
        let mut whole = Answer::empty_for(&plan);
        let question = Question {
            runs: runs.to_vec(),
            first_local_day: u32::MAX,
            plan: plan.clone(),
            context: QueryContext::unlimited(),
        };
        let mut parts = bucket.query(&self.engine, question).await?;
        while let Some(part) = parts.next().await {
            whole.merge(part?);
        }
        whole.finish(&plan);
        Ok(whole)
    }

    /// How many spans they give.
    async fn count(&self, bucket: &Bucket, runs: &[Run], plan: Plan) -> Result<usize, QueryError> {
        Ok(match self.ask(bucket, runs, plan).await? {
            Answer::Rows { parts, .. } => parts.iter().map(|part| part.len()).sum(),
            Answer::Traces { found, .. } => found.iter().map(|found| found.trace.spans.len()).sum(),
            other => panic!("{other:?}"),
        })
    }

    /// All files under a folder.
    fn files(&self, folder: &str) -> Vec<PathBuf> {
        let (mut files, mut folders) = (Vec::new(), vec![self.path(folder)]);
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                match path.is_dir() {
                    true => folders.push(path),
                    false => files.push(path),
                }
            }
        }
        files.sort();
        files
    }
}
