//! Runs the contract suite on cold partitions in object storage, and compares them with the in-memory reference
//! implementation.

use crate::open_engine;
use common_cluster::{Extent, Slot};
use common_macros::boxed_async;
use common_model::date::Date;
use common_plan::contract::{
    BatchWrite, QueryContext, QueryError, QueryResultStream, SpanSink, SpanSource, WriteError,
};
use common_plan::query::QueryPlan;
use parking_lot::Mutex;
use std::sync::Arc;
use tempfile::TempDir;
use tests::contract_suite::{self, FlushMode, StoreUnderTest};
use tests::seaweedfs::SeaweedFs;
use vtstorage_engine::store::Engine;
use vtstorage_object_storage::{BucketConfig, BucketQuery, BucketStore, RunDescriptor, WriterIdentity};

/// An engine whose partitions are read from object storage, from the time it settles until the next write.
struct TieredTestStore {
    engine: Arc<Engine>,
    bucket: BucketStore,
    runs: Mutex<Vec<RunDescriptor>>,
    /// Blocks writes while partitions are being uploaded.
    write_gate: tokio::sync::RwLock<()>,
}

impl TieredTestStore {
    /// Uploads each partition as two runs. If there are several partitions, the newest stays local, so that traces are
    /// on both tiers.
    async fn settle(&self) {
        let _writes_blocked = self.write_gate.write().await;
        self.engine.force_flush().await.expect("a flush");
        let view = self.engine.stored_view();
        let mut days: Vec<Date> = view.partitions().map(|partition| partition.day).collect();
        days.truncate(days.len().saturating_sub(1).max(1));
        let writer = WriterIdentity {
            owner: "test".into(),
            generation: 1,
        };
        let mut runs = Vec::new();
        for (day, half) in days.into_iter().flat_map(|day| [(day, 0), (day, 1)]) {
            let extent = Extent::for_slots(2, [Slot(half)].into_iter().collect());
            runs.push(
                self.bucket
                    .write(&self.engine, day, extent, &writer)
                    .await
                    .expect("a run"),
            );
        }
        // Half of the indexes are read from local disk, and half from the bucket.
        self.bucket
            .sync_local_indexes(&runs, &runs[..runs.len() / 2])
            .await
            .expect("indexes");
        *self.runs.lock() = runs;
    }
}

#[boxed_async]
impl SpanSink for TieredTestStore {
    async fn write(&self, batch: BatchWrite) -> Result<(), WriteError> {
        let _write_guard = self.write_gate.read().await;
        self.runs.lock().clear();
        self.engine.write(batch).await
    }
}

#[boxed_async]
impl SpanSource for TieredTestStore {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let runs = self.runs.lock().clone();
        let query = BucketQuery {
            first_local_day: runs.last().map_or(Date::MIN, |run| run.day + 1),
            runs,
            plan,
            context,
        };
        self.bucket.query(&self.engine, query).await
    }
}

async fn store() -> StoreUnderTest {
    let directory = tempfile::tempdir().expect("a directory");
    let config = BucketConfig {
        bucket_url: Some(format!("file://{}", directory.path().display())),
        ..BucketConfig::default()
    };
    store_with(&config, directory)
}

async fn store_on_s3(s3: Arc<SeaweedFs>) -> StoreUnderTest {
    let directory = tempfile::tempdir().expect("a directory");
    // Each store of the suite gets its own prefix.
    let name = directory.path().file_name().expect("a name").to_string_lossy();
    let config = BucketConfig {
        bucket_url: Some(SeaweedFs::url(name.trim_start_matches('.'))),
        bucket_endpoint: Some(s3.endpoint()),
        bucket_secrets_dir: Some(s3.secrets_dir()),
        ..BucketConfig::default()
    };
    store_with(&config, directory)
}

fn store_with(config: &BucketConfig, directory: TempDir) -> StoreUnderTest {
    let bucket = BucketStore::open(config, &directory.path().join("indexes"));
    let tiered = Arc::new(TieredTestStore {
        engine: open_engine(&directory.path().join("store"), &[]),
        bucket: bucket.expect("a folder").expect("a URL"),
        runs: Mutex::default(),
        write_gate: tokio::sync::RwLock::new(()),
    });
    let settled = tiered.clone();
    let settle = move || {
        let tiered = settled.clone();
        async move { tiered.settle().await }
    };
    StoreUnderTest::new(tiered.clone(), tiered)
        .with_flush(settle)
        .keep_alive(directory)
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn cold_partitions_keep_the_contract() {
        contract_suite::run_in(&[FlushMode::OneBlock], store).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn cold_partitions_on_a_real_s3_server_keep_the_contract() {
        let Some(s3) = SeaweedFs::start().map(Arc::new) else {
            return;
        };
        contract_suite::run_in(&[FlushMode::OneBlock], move || store_on_s3(s3.clone())).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn cold_partitions_agree_with_the_memory_store() {
        contract_suite::differential(store, 3_001, 1).await;
    }
}
