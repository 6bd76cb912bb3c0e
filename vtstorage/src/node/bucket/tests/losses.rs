//! Objects are lost, or a copy of the store writes to the same bucket.

use super::*;
use crate::node::bucket::home::{Note, write_note};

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
    let (spans, effect) = (before.days[&missing].spans(), store.node.repair(missing, true).await);
    assert!(effect.unwrap().unwrap().starts_with(&format!("{spans} of the {spans}")));
    assert_eq!(store.node.repair(TODAY, false).await.unwrap(), None);
    assert_eq!(store.engine.bucket_days(), before);

    // Of the last two nothing is lost, and the disk has the last one.
    for day in [missing, damaged, FIRST + 2, NEWEST_MOVED] {
        store.node.repair(day, false).await.unwrap().unwrap();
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
    write_note(&bucket, folder, Note { generation, token }).await.unwrap();

    store.erase(&[0]).await;
    assert!(store.round().await.is_err());
    store.until(Store::is_erased).await;
    assert_ne!(store.engine.bucket_days().home, days.home);
    assert!(objects.len() == 1 && objects[0].exists());
}
