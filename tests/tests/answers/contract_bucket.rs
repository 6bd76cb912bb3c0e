//! The contract suite on days in a bucket, and these against the in-memory reference implementation.

use crate::engine;
use async_trait::async_trait;
use common::cluster::{Extent, Slot};
use common::contract::{AnswerStream, BatchWrite, QueryContext, QueryError, SpanSink, SpanSource, WriteError};
use common::query::Plan;
use parking_lot::Mutex;
use std::sync::Arc;
use tempfile::TempDir;
use tests::contract_suite::{self, Mode, Store};
use tests::seaweedfs::SeaweedFs;
use vtstorage::Engine;
use vtstorage::bucket::{Bucket, BucketConfig, Question, Run, Writer};

/// An engine whose days are read from a bucket, from when it settles until the next write.
struct Moved {
    engine: Arc<Engine>,
    bucket: Bucket,
    runs: Mutex<Vec<Run>>,
    /// A day takes no spans while it is written to the bucket
    open: tokio::sync::RwLock<()>,
}

impl Moved {
    /// Each day becomes two runs. Of several days the newest stays, so that traces lie on both sides.
    async fn settle(&self) {
        let _closed = self.open.write().await;
        self.engine.force_flush().await.expect("a flush");
        let view = self.engine.stored_view();
        let mut days: Vec<u32> = view.partitions().map(|partition| partition.day).collect();
        days.truncate(days.len().saturating_sub(1).max(1));
        let writer = Writer {
            owner: "test".into(),
            generation: 1,
        };
        let mut runs = Vec::new();
        for (day, half) in days.into_iter().flat_map(|day| [(day, 0), (day, 1)]) {
            let extent = Extent::of(2, [Slot(half)].into_iter().collect());
            runs.push(
                self.bucket
                    .write(&self.engine, day, extent, &writer)
                    .await
                    .expect("a run"),
            );
        }
        // Half of the indexes are read from the disk, and half from the bucket.
        self.bucket.keep(&runs, &runs[..runs.len() / 2]).await.expect("indexes");
        *self.runs.lock() = runs;
    }
}

#[async_trait]
impl SpanSink for Moved {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let _open = self.open.read().await;
        self.runs.lock().clear();
        self.engine.write(batch).await
    }
}

#[async_trait]
impl SpanSource for Moved {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        let runs = self.runs.lock().clone();
        let question = Question {
            first_local_day: runs.last().map_or(0, |run| run.day + 1),
            runs,
            plan,
            context,
        };
        self.bucket.query(&self.engine, question).await
    }
}

async fn store() -> Store {
    let directory = tempfile::tempdir().expect("a directory");
    let config = BucketConfig {
        bucket_url: Some(format!("file://{}", directory.path().display())),
        ..BucketConfig::default()
    };
    store_with(&config, directory)
}

async fn store_on_s3(s3: Arc<SeaweedFs>) -> Store {
    let directory = tempfile::tempdir().expect("a directory");
    // Each store of the suite has a prefix of its own.
    let name = directory.path().file_name().expect("a name").to_string_lossy();
    let config = BucketConfig {
        bucket_url: Some(SeaweedFs::url(name.trim_start_matches('.'))),
        bucket_endpoint: Some(s3.endpoint()),
        bucket_secrets_dir: Some(s3.secrets_dir()),
        ..BucketConfig::default()
    };
    store_with(&config, directory)
}

fn store_with(config: &BucketConfig, directory: TempDir) -> Store {
    let bucket = Bucket::open(config, &directory.path().join("indexes"));
    let moved = Arc::new(Moved {
        engine: engine(&directory.path().join("store"), &[]),
        bucket: bucket.expect("a folder").expect("a URL"),
        runs: Mutex::default(),
        open: tokio::sync::RwLock::new(()),
    });
    let settled = moved.clone();
    let settle = move || {
        let moved = settled.clone();
        async move { moved.settle().await }
    };
    Store::new(moved.clone(), moved).settle_with(settle).keep(directory)
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn days_in_a_bucket_keep_the_contract() {
        contract_suite::run_in(&[Mode::OneBlock], store).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn days_on_a_real_s3_server_keep_the_contract() {
        let Some(s3) = SeaweedFs::start().map(Arc::new) else {
            return;
        };
        contract_suite::run_in(&[Mode::OneBlock], move || store_on_s3(s3.clone())).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn days_in_a_bucket_agree_with_the_memory_store() {
        contract_suite::differential(store, 3_001, 1).await;
    }
}
