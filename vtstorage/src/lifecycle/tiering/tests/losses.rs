//! Tests in which objects are lost, or a copy of the store writes to the same bucket.

use super::*;
use crate::lifecycle::tiering::inventory::ColdInventory;
use crate::lifecycle::tiering::marker::{FolderMarker, JobId};
use crate::lifecycle::tiering::repair::DiscardScope;
use futures::FutureExt as _;

fn flip_a_byte(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[20] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_copy_is_not_released_if_an_object_is_lost() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "1h").await;
    store
        .run_until(async |store| store.engine.cold_partitions().read_before == NEWEST_MOVED)
        .await;
    std::fs::remove_file(&store.objects(FIRST_DAY + 1)[0]).unwrap();
    store.close().await;

    let mut store = TieringFixture::open(root.path(), "store", "0s", FailpointConfig::default()).await;
    assert!(store.visible_spans().await.is_err());
    store.run_until_moved().await;
    store.run_until_downsampled(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inventory_with_outdated_metadata_does_not_report_a_replaced_run_as_lost() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    let manifest = store.files(start_day(2), "manifest").remove(0);
    let service = store.service.clone();
    let mut inventory = ColdInventory::default();
    let mut refresh = Box::pin(service.refresh_inventory(service.bucket.as_ref().unwrap(), &mut inventory));
    // The first poll takes the snapshot of the metadata.
    assert!(refresh.as_mut().now_or_never().is_none());

    store.erase(&[2]).await;
    store.run_until(TieringFixture::is_erased).await;
    assert!(!manifest.exists());
    refresh.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erasure_finishes_after_lost_objects_are_discarded() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_cold_partitions(root.path()).await;
    let missing = FIRST_DAY;
    let corrupt = FIRST_DAY + 1;
    std::fs::remove_file(&store.objects(missing)[0]).unwrap();
    flip_a_byte(&store.objects(corrupt)[0]);
    store.close().await;

    let mut store = TieringFixture::open(root.path(), "store", "0s", FailpointConfig::default()).await;
    store.erase(&[2]).await;
    assert!(store.run_round().await.unwrap_err().is_data_loss());
    assert!(!store.is_erased().await && store.visible_spans().await.is_err());
    let before = store.engine.cold_partitions();
    let spans = before.days[&missing].spans();
    let effect = store.service.repair(DiscardScope::Day(missing), true).await.unwrap();
    assert!(effect.starts_with(&format!("{spans} of the {spans}")) && effect.contains("100 %"));
    let effect = store.service.repair(DiscardScope::Nothing, false).await.unwrap();
    assert!(effect.contains(&format!("vtctl bucket discard {missing}")));
    let rejected = store.service.repair(DiscardScope::Day(TODAY), false).await;
    assert!(matches!(rejected, Err(TieringError::NotInBucket(_))));
    assert_eq!(store.engine.cold_partitions(), before);

    // The last two partitions have lost nothing, and the last one is still on disk.
    for day in [missing, corrupt, FIRST_DAY + 2, NEWEST_MOVED] {
        store.service.repair(DiscardScope::Day(day), false).await.unwrap();
    }
    let spans = (0..TRACE_COUNT).flat_map(|trace| (0..3).map(move |number| span(trace, number)));
    for lost in spans.filter(|span| span.start.day() <= corrupt) {
        store
            .removed_spans
            .extend(TENANTS.map(|tenant| (tenant, lost.trace_id, lost.span_id, 1)));
    }
    store.run_until(TieringFixture::is_erased).await;
    store
        .run_until(async |store| store.engine.cold_partitions().days.contains_key(&NEWEST_MOVED))
        .await;
    assert!(store.engine.cold_partitions().to_repair.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_variant_is_kept_if_the_downsampled_one_is_lost() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    store.submit(rules(5)).await;
    store.run_until_downsampled(&[FIRST_DAY]).await;
    flip_a_byte(&store.objects(FIRST_DAY)[0]);
    store.finalize_downsampling(FIRST_DAY).await;
    store.run_until_downsampled(&[FIRST_DAY]).await;
    store.submit(DownsamplingRequest::Undo { day: FIRST_DAY }).await;
    assert!(store.visible_spans().await.unwrap() == expected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_leaves_its_folder_if_a_clone_started_the_same_job() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    let tiering = store.engine.cold_partitions();
    let objects = store.objects(FIRST_DAY);
    let generation = tiering.generation;
    let token = tiering.token.wrapping_add(1);
    let bucket = store.service.bucket.clone().unwrap();
    let folder = &tiering.folder.as_ref().unwrap().name;
    let stored = FolderMarker::read(&bucket, folder).await.unwrap().unwrap();
    let marker = FolderMarker::new(JobId { generation, token });
    marker.write(&bucket, folder, Some(&stored.object)).await.unwrap();
    // Writing the same content again would count as a retry.
    let competing = FolderMarker::new(JobId::last(&tiering));
    let stale = competing.write(&bucket, folder, Some(&stored.object)).await;
    assert!(matches!(stale, Err(TieringError::MarkerChanged { .. })));

    store.erase(&[0]).await;
    assert!(store.run_round().await.is_err());
    store.run_until_erasure_needs_takeover().await;
    assert_ne!(store.engine.cold_partitions().folder, tiering.folder);
    assert!(objects.len() == 1 && objects[0].exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_marker_and_manifests_are_repaired_without_data_loss() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_cold_partitions(root.path()).await;
    store.run_round().await.unwrap();
    let marker = store.bucket.join(FolderMarker::object_name(&store.folder()));
    let manifests = [FIRST_DAY, FIRST_DAY + 1].map(|day| store.files(day, "manifest").remove(0));
    store.close().await;
    for lost in manifests.iter().chain([&marker]) {
        std::fs::remove_file(lost).unwrap();
    }

    let mut store = TieringFixture::open(root.path(), "store", "0s", FailpointConfig::default()).await;
    let error = store.run_round().await.unwrap_err().to_string();
    assert!(
        error.contains(".json") && error.contains("vtctl bucket repair"),
        "{error}"
    );
    let effect = store.service.repair(DiscardScope::Day(FIRST_DAY), false).await.unwrap();
    assert!(effect.contains("\n0 of the "), "{effect}");
    store.service.repair(DiscardScope::Nothing, false).await.unwrap();
    assert!(manifests.iter().all(|path| path.exists()));
    store.erase(&[0]).await;
    store.recover_until(TieringFixture::is_erased).await;
    store.assert_visible_spans().await;
}

/// Returns the spans of the partitions that exist only in the bucket.
fn spans_lost_with_the_bucket() -> VisibleSpans {
    let spans = (0..TRACE_COUNT).flat_map(|trace| (0..3).map(move |number| span(trace, number)));
    let lost = spans.filter(|span| span.start.day() < NEWEST_MOVED);
    lost.flat_map(|span| TENANTS.map(|tenant| (tenant, span.trace_id, span.span_id, 1)))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_move_again_after_an_emptied_bucket_is_abandoned() {
    let root = tempfile::tempdir().unwrap();
    let store = TieringFixture::with_cold_partitions(root.path()).await;
    let folder = store.folder();
    store.close().await;
    let elsewhere = root.path().join("unmounted");
    std::fs::rename(root.path().join("bucket"), &elsewhere).unwrap();

    let mut store = TieringFixture::open(root.path(), "store", "0s", FailpointConfig::default()).await;
    let rejected = store.service.repair(DiscardScope::Nothing, false).await.unwrap_err();
    assert!(rejected.to_string().contains("vtctl bucket discard all"));
    assert!(files_below(&store.bucket).is_empty());
    let effect = store.service.repair(DiscardScope::All, false).await.unwrap();
    assert!(effect.contains(&format!("--bucket.adopt={folder}")), "{effect}");
    assert_eq!(store.engine.standalone_state().losses.events.len(), 1);
    store.removed_spans = spans_lost_with_the_bucket();
    store.erase(&[4]).await;
    let has_moved_again =
        async |store: &TieringFixture| store.engine.cold_partitions().days.contains_key(&NEWEST_MOVED);
    store.recover_until(has_moved_again).await;
    store.recover_until(TieringFixture::is_erased).await;
    store.assert_visible_spans().await;
    let erased = store.removed_spans.split_off(spans_lost_with_the_bucket().len());
    store.close().await;

    // The bucket was only unmounted.
    std::fs::rename(elsewhere.join(&folder), root.path().join("bucket").join(&folder)).unwrap();
    let adopting = TieringConfig {
        bucket_adopt: Some(folder),
        ..flags(root.path(), "0s")
    };
    let mut store = TieringFixture::open_with_flags(root.path(), "store", &adopting, FailpointConfig::default()).await;
    store.removed_spans = erased;
    store.run_until_adopted().await;
    store.assert_visible_spans().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_without_bucket_url_abandons_its_bucket_and_deletes_nothing() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_cold_partitions(root.path()).await.close().await;
    let no_flags = TieringConfig::default();
    let mut store = TieringFixture::open_with_flags(root.path(), "store", &no_flags, FailpointConfig::default()).await;
    let objects = files_below(&store.bucket);
    store.erase(&[4]).await;
    store.run_round().await.unwrap();
    assert!(store.visible_spans().await.is_err() && !store.is_erased().await);

    store.service.repair(DiscardScope::All, false).await.unwrap();
    store.removed_spans.extend(spans_lost_with_the_bucket());
    store.recover_until(TieringFixture::is_erased).await;
    store.assert_visible_spans().await;
    assert_eq!(files_below(&store.bucket), objects);
    assert!(!root.path().join("store/bucket-index").exists());
}
