//! Objects are lost, or a copy of the store writes to the same bucket.

use super::*;
use crate::node::bucket::marker::{JobId, Marker};
use crate::node::bucket::repair::Discard;

fn flip_a_byte(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[20] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_does_not_let_go_of_a_day_whose_object_is_lost() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::filled(root.path(), "1h").await;
    store
        .until(async |store| store.engine.bucket_days().read_before == NEWEST_MOVED)
        .await;
    std::fs::remove_file(&store.objects(FIRST + 1)[0]).unwrap();
    store.close().await;

    let mut store = Store::open(root.path(), "store", "0s", Failpoints::default()).await;
    assert!(store.seen().await.is_err());
    store.until_moved().await;
    store.until_thinned(&[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_ends_once_an_operator_has_given_up_lost_objects() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::moved(root.path()).await;
    let (missing, damaged) = (FIRST, FIRST + 1);
    std::fs::remove_file(&store.objects(missing)[0]).unwrap();
    flip_a_byte(&store.objects(damaged)[0]);
    store.close().await;

    let mut store = Store::open(root.path(), "store", "0s", Failpoints::default()).await;
    store.erase(&[2]).await;
    assert!(store.round().await.unwrap_err().is_loss());
    assert!(!store.is_erased().await && store.seen().await.is_err());
    let before = store.engine.bucket_days();
    let spans = before.days[&missing].spans();
    let effect = store.node.repair(Discard::Day(missing), true).await.unwrap();
    assert!(effect.starts_with(&format!("{spans} of the {spans}")) && effect.contains("100 %"));
    let effect = store.node.repair(Discard::Nothing, false).await.unwrap();
    assert!(effect.contains(&format!("vtctl bucket discard {}", Date(missing))));
    let refused = store.node.repair(Discard::Day(TODAY), false).await;
    assert!(matches!(refused, Err(Trouble::NotInBucket(_))));
    assert_eq!(store.engine.bucket_days(), before);

    // Of the last two nothing is lost, and the disk has the last one.
    for day in [missing, damaged, FIRST + 2, NEWEST_MOVED] {
        store.node.repair(Discard::Day(day), false).await.unwrap();
    }
    let spans = (0..TRACES).flat_map(|trace| (0..3).map(move |number| span(trace, number)));
    for lost in spans.filter(|span| span.start.day() <= damaged) {
        store
            .gone
            .extend(TENANTS.map(|of| (of, lost.trace_id, lost.span_id, 1)));
    }
    store.until(Store::is_erased).await;
    store
        .until(async |store| store.engine.bucket_days().days.contains_key(&NEWEST_MOVED))
        .await;
    assert!(store.engine.bucket_days().to_repair.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_whole_edition_stays_when_the_thinned_one_is_lost() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::moved(root.path()).await;
    store.order(rules(5)).await;
    store.until_thinned(&[FIRST]).await;
    flip_a_byte(&store.objects(FIRST)[0]);
    store.finish(FIRST).await;
    store.until_thinned(&[FIRST]).await;
    store.order(KeepOrder::Undo { day: FIRST }).await;
    assert!(store.seen().await.unwrap() == expected(&[]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_leaves_its_folder_to_a_copy_that_has_begun_the_same_job() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::moved(root.path()).await;
    let (days, objects) = (store.engine.bucket_days(), store.objects(FIRST));
    let (generation, token) = (days.generation, days.token.wrapping_add(1));
    let (bucket, folder) = (store.node.bucket.clone().unwrap(), &days.home.as_ref().unwrap().folder);
    let stored = Marker::read(&bucket, folder).await.unwrap().unwrap();
    let marker = Marker::new(JobId { generation, token });
    marker.write(&bucket, folder, Some(&stored.object)).await.unwrap();
    let stale = marker.write(&bucket, folder, Some(&stored.object)).await;
    assert!(matches!(stale, Err(Trouble::MarkerChanged { .. })));

    store.erase(&[0]).await;
    assert!(store.round().await.is_err());
    store.until_erasure_needs_takeover().await;
    assert_ne!(store.engine.bucket_days().home, days.home);
    assert!(objects.len() == 1 && objects[0].exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_marker_and_lost_manifests_cost_no_span() {
    let root = tempfile::tempdir().unwrap();
    let mut store = Store::moved(root.path()).await;
    store.round().await.unwrap();
    let marker = store.bucket.join(Marker::name(&store.folder()));
    let manifests = [FIRST, FIRST + 1].map(|day| store.files(day, "manifest").remove(0));
    store.close().await;
    for lost in manifests.iter().chain([&marker]) {
        std::fs::remove_file(lost).unwrap();
    }

    let mut store = Store::open(root.path(), "store", "0s", Failpoints::default()).await;
    let error = store.round().await.unwrap_err().to_string();
    assert!(
        error.contains(".json") && error.contains("vtctl bucket repair"),
        "{error}"
    );
    let effect = store.node.repair(Discard::Day(FIRST), false).await.unwrap();
    assert!(effect.contains("\n0 of the "), "{effect}");
    store.node.repair(Discard::Nothing, false).await.unwrap();
    assert!(manifests.iter().all(|path| path.exists()));
    store.erase(&[0]).await;
    store.recover_until(Store::is_erased).await;
    store.check().await;
}

/// Of the days that only the bucket has.
fn spans_lost_with_the_bucket() -> Seen {
    let spans = (0..TRACES).flat_map(|trace| (0..3).map(move |number| span(trace, number)));
    let lost = spans.filter(|span| span.start.day() < NEWEST_MOVED);
    lost.flat_map(|span| TENANTS.map(|tenant| (tenant, span.trace_id, span.span_id, 1)))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn days_move_again_after_an_emptied_bucket_is_given_up() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::moved(root.path()).await;
    let folder = store.folder();
    store.close().await;
    let elsewhere = root.path().join("unmounted");
    std::fs::rename(root.path().join("bucket"), &elsewhere).unwrap();

    let mut store = Store::open(root.path(), "store", "0s", Failpoints::default()).await;
    let refused = store.node.repair(Discard::Nothing, false).await.unwrap_err();
    assert!(refused.to_string().contains("vtctl bucket discard all"));
    assert!(files_below(&store.bucket).is_empty());
    let effect = store.node.repair(Discard::All, false).await.unwrap();
    assert!(effect.contains(&format!("--bucket.adopt={folder}")), "{effect}");
    store.gone = spans_lost_with_the_bucket();
    store.erase(&[4]).await;
    let has_moved_again = async |store: &Store| store.engine.bucket_days().days.contains_key(&NEWEST_MOVED);
    store.recover_until(has_moved_again).await;
    store.recover_until(Store::is_erased).await;
    store.check().await;
    let erased = store.gone.split_off(spans_lost_with_the_bucket().len());
    store.close().await;

    // It was only unmounted.
    std::fs::rename(elsewhere.join(&folder), root.path().join("bucket").join(&folder)).unwrap();
    let adopting = OldDaysConfig {
        bucket_adopt: Some(folder),
        ..flags(root.path(), "0s")
    };
    let mut store = Store::open_with_flags(root.path(), "store", &adopting, Failpoints::default()).await;
    store.gone = erased;
    store.until_adopted().await;
    store.check().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_without_the_flag_gives_up_its_bucket_and_deletes_nothing() {
    let root = tempfile::tempdir().unwrap();
    Store::moved(root.path()).await.close().await;
    let no_flags = OldDaysConfig::default();
    let mut store = Store::open_with_flags(root.path(), "store", &no_flags, Failpoints::default()).await;
    let objects = files_below(&store.bucket);
    store.erase(&[4]).await;
    store.round().await.unwrap();
    assert!(store.seen().await.is_err() && !store.is_erased().await);

    store.node.repair(Discard::All, false).await.unwrap();
    store.gone.extend(spans_lost_with_the_bucket());
    store.recover_until(Store::is_erased).await;
    store.check().await;
    assert_eq!(files_below(&store.bucket), objects);
    assert!(!root.path().join("store/bucket-index").exists());
}
