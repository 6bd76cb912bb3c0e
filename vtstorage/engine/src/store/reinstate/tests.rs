//! Tests of damage that ends: a bit is flipped, and later flipped back. `tests/e2e/python/test_read_errors.py` has real
//! I/O errors.

use crate::store::disk::corruption_record::CorruptPart;
use crate::store::disk::partition::Partition;
use crate::store::engine::Engine;
use crate::store::testing::faults::{NO_SCRUB, family_file, preserves_corrupt_files, query_all_spans, wait_until};
use crate::store::testing::*;
use common_cluster::{ErasureId, ErasureRequest};
use common_model::erasure::{ErasureList, ErasureTarget, ListedSpan, sha256};
use common_model::ids::TenantId;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::{PlanOptions, QueryContext, collect};
use common_plan::query::{QueryPlan, QueryShape, SpanFilter};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::BlockId;

/// A flipped bit in the first data block of a file.
struct Fault(PathBuf);

impl Fault {
    fn begin(file: PathBuf) -> Self {
        flip_bit(&file, 40, 0);
        Self(file)
    }

    fn end(self, engine: &Engine) {
        // Meanwhile, the file is truncated for a moment.
        let _no_retries = engine.inner.blocks.corruption().retry_lock.lock();
        flip_bit(&self.0, 40, 0);
    }
}

fn whole_spans() -> Vec<Span> {
    sorted_spans((0..400).map(|number| parts_and_whole(number)[2].clone()).collect())
}

fn block_ids(engine: &Engine) -> Vec<BlockId> {
    engine.view().blocks().map(|block| block.id).collect()
}

/// Returns a store whose only block has [`whole_spans`] and is hidden.
async fn store_with_hidden_block(dir: &Path) -> (Arc<Engine>, Fault) {
    let engine = open(dir, &[NO_SCRUB]);
    write_spans(&engine, &whole_spans()).await;
    engine.force_flush().await.unwrap();
    let fault = Fault::begin(family_file(&engine, &Partition::new(TODAY).chunks));
    engine.inner.scrubber().check_block(TODAY, block_ids(&engine)[0]);
    assert_eq!((engine.corrupt_part_count(), block_ids(&engine).len()), (1, 0));
    (engine, fault)
}

fn restart(engine: Arc<Engine>, dir: &Path) -> Arc<Engine> {
    drop(engine);
    open(dir, &[NO_SCRUB])
}

async fn assert_served_after_retry(engine: Arc<Engine>, dir: &Path, expected: &[Span]) {
    engine.retry_corrupt_parts().await.unwrap();
    assert_eq!(engine.corrupt_parts(), []);
    assert_eq!(visible_spans(&engine.view()), expected);
    let engine = restart(engine, dir);
    assert_eq!(engine.corrupt_parts(), []);
    assert_eq!(visible_spans(&engine.view()), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn block_returns_by_itself_also_after_a_restart_or_an_accepted_loss() {
    for (restarts, accepts) in [(false, false), (true, false), (true, true)] {
        let dir = tempfile::tempdir().unwrap();
        let (mut engine, fault) = store_with_hidden_block(dir.path()).await;
        let id = engine.corrupt_parts()[0].block.map(BlockId).unwrap();
        if accepts {
            engine.accept_loss(engine.corrupt_parts()).await.unwrap();
        }
        if restarts {
            engine = restart(engine, dir.path());
        }
        engine.retry_corrupt_parts().await.unwrap();
        let (found, is_partial) = query_all_spans(&engine, true).await.unwrap();
        assert_eq!((found.len(), is_partial), (0, !accepts));

        fault.end(&engine);
        wait_until("compactions resume", async || !preserves_corrupt_files(&engine, TODAY)).await;
        assert_eq!(block_ids(&engine), [id], "the block must not be rewritten");
        // A retry is recognized as one.
        write_spans(&engine, &whole_spans()[..10]).await;
        assert_served_after_retry(engine, dir.path(), &whole_spans()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_that_were_stored_again_meanwhile_count_once() {
    for flushes in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (engine, fault) = store_with_hidden_block(dir.path()).await;
        write_spans(&engine, &whole_spans()[100..250]).await;
        if flushes {
            engine.force_flush().await.unwrap();
        }
        fault.end(&engine);
        assert_served_after_retry(engine, dir.path(), &whole_spans()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_that_were_erased_meanwhile_do_not_return() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, fault) = store_with_hidden_block(dir.path()).await;
    let mut expected = whole_spans();
    let erased = expected.remove(7);
    let mut list = ErasureList::new(TenantId(0), ErasureTarget::Spans);
    list.add(erased.trace_id, ListedSpan::from_span(&erased));
    let text = list.to_text();
    let request = ErasureRequest {
        id: ErasureId(1),
        tenant: list.tenant(),
        target: list.target().clone(),
        user: None,
        requested_at: 0,
        reason: String::new(),
        filter_sha256: String::new(),
        list_sha256: sha256(text.as_bytes()),
        entries: 1,
        traces: 1,
        spans: 1,
        // The hidden block has kept its day from being counted.
        days: [].into(),
        unsearched: [].into(),
    };
    engine.store_erasure_list(request.id, text.into()).await.unwrap();
    engine.hide_erased(vec![request]).await.unwrap();
    engine.purge_erased().await.unwrap();
    assert!(engine.may_hide_erased_data(ErasureId(1)));
    fault.end(&engine);
    engine.retry_corrupt_parts().await.unwrap();
    assert!(!engine.may_hide_erased_data(ErasureId(1)));
    assert_served_after_retry(engine, dir.path(), &expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_filter_of_an_erasure_reports_a_hidden_block_whose_loss_was_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, fault) = store_with_hidden_block(dir.path()).await;
    engine.accept_loss(engine.corrupt_parts()).await.unwrap();
    let missing_data = async |range| {
        let context = QueryContext::new(Duration::from_secs(60), 64 << 20).with_options(PlanOptions {
            for_erasure: true,
            ..PlanOptions::default()
        });
        let plan = QueryPlan {
            tenant: TenantId(0),
            range,
            filter: SpanFilter::All,
            shape: QueryShape::Columns,
        };
        collect(&*engine, plan, context.clone()).await.unwrap();
        context.caveats().missing_data_cause()
    };
    assert!(missing_data(TimeRange::ALL).await.unwrap().contains("damaged data"));
    assert_eq!(missing_data((TODAY - 1).time_range()).await, None);
    fault.end(&engine);
    engine.retry_corrupt_parts().await.unwrap();
    assert_eq!(missing_data(TimeRange::ALL).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn names_that_were_removed_meanwhile_are_listed_again() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, fault) = store_with_hidden_block(dir.path()).await;
    let services = || engine.inner.blocks.partitions()[&TODAY].catalog.services(TenantId(0));
    let before = services();
    engine.inner.blocks.remove_unused_names(TODAY, TenantId(0)).unwrap();
    assert_ne!(services(), before);
    fault.end(&engine);
    engine.retry_corrupt_parts().await.unwrap();
    engine.force_flush().await.unwrap();
    assert_eq!(services(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_that_ends_too_late_deletes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, fault) = store_with_hidden_block(dir.path()).await;
    let parts = engine.corrupt_parts();
    fault.end(&engine);
    engine.retry_corrupt_parts().await.unwrap();
    engine.mark_repaired(parts).await.unwrap();

    let error = StorageError::Io("rocksdb: IO error: Input/output error".into());
    engine.inner.blocks.record_index_corruption(TODAY, &error);
    let dropped = engine.drop_partition_for_repair(TODAY).await;
    assert!(matches!(dropped, Err(StorageError::ReadableAgain)), "{dropped:?}");
    assert_served_after_retry(engine, dir.path(), &whole_spans()).await;
}

/// Returns a store whose index was unreadable when it started. One row of its first block is superseded.
async fn store_without_index(dir: &Path) -> (Arc<Engine>, Fault) {
    let engine = open(dir, &[NO_SCRUB]);
    stop_merges(&engine);
    let mut spans = whole_spans();
    spans[7] = parts_and_whole(7)[0].clone();
    for spans in [&spans[..], &whole_spans()[7..8]] {
        write_spans(&engine, spans).await;
        engine.force_flush().await.unwrap();
    }
    let index = Partition::new(TODAY).index;
    engine.inner.rocks.reclaim(&index).unwrap();
    let file = family_file(&engine, &index);
    drop(engine);
    let fault = Fault::begin(file);
    let engine = open(dir, &[NO_SCRUB]);
    assert!(engine.corrupt_parts().iter().any(CorruptPart::is_index));
    assert_ne!(visible_spans(&engine.view()), whole_spans());
    (engine, fault)
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_that_was_unreadable_at_startup_is_loaded_later() {
    for accepts in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (engine, fault) = store_without_index(dir.path()).await;
        if accepts {
            engine.accept_loss(engine.corrupt_parts()).await.unwrap();
            assert!(!engine.has_corruption_in(TimeRange::ALL, None));
        }
        fault.end(&engine);
        engine.retry_corrupt_parts().await.unwrap();
        assert_eq!(
            engine.inner.blocks.partitions()[&TODAY]
                .catalog
                .services(TenantId(0))
                .len(),
            1
        );
        assert_served_after_retry(engine, dir.path(), &whole_spans()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_that_is_being_fetched_again_stays_incomplete() {
    let dir = tempfile::tempdir().unwrap();
    let (engine, _fault) = store_without_index(dir.path()).await;
    engine.drop_partition_for_repair(TODAY).await.unwrap();
    write_spans(&engine, &whole_spans()[..10]).await;
    engine.force_flush().await.unwrap();
    let engine = restart(engine, dir.path());
    engine.retry_corrupt_parts().await.unwrap();
    assert!(engine.has_corruption_in(TimeRange::ALL, None));
}
