//! Tests of what a restored store reports before it has adopted the original's partitions.

use super::restores::{back_up, open, set_up_predecessor};
use super::unreadable::search;
use super::*;
use crate::snapshots::{DATA_DIR, RestoreRecord};

fn warnings(store: &TieringFixture) -> String {
    let snapshot = store.service.metadata.snapshot().unwrap();
    store.service.warnings(&snapshot).concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_that_the_original_has_replaced_do_not_fail_the_tiering_job() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_cold_partitions(root.path()).await.close().await;
    back_up(root.path(), "store", "restored");
    let mut original = open(root.path(), "store").await;
    original.erase(&[0]).await;
    original.recover_until(TieringFixture::is_erased).await;

    let mut store = open(root.path(), "restored").await;
    let error = store.visible_spans().await.unwrap_err().to_string();
    assert!(error.contains("not yet adopted"), "{error}");
    for _ in 0..4 {
        store.run_round().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_store_does_not_look_complete_before_its_first_listing() {
    let root = tempfile::tempdir().unwrap();
    set_up_predecessor(root.path(), |_, _| false).await.close().await;
    let mut store = open(root.path(), "restored").await;
    assert!(warnings(&store).contains("not yet adopted"));
    assert!(search(&store).await.1.unwrap().contains("not yet adopted"));
    assert!(store.caveats().await.contains("not yet adopted"));

    // A start in the future keeps the wait from ending on a slow machine.
    let service = store.service.clone();
    service.started_at.set(Instant::now() + TIMEOUT).unwrap();
    let query = async {
        let results = service.query(all_spans_query(), QueryContext::unlimited()).await;
        assert!(results.is_ok());
        assert!(service.engine.cold_partitions().days.contains_key(&NEWEST_MOVED));
    };
    tokio::join!(Box::pin(query), Box::pin(store.run_until_adopted()));
    assert!(!warnings(&store).contains("not yet adopted"));
    assert_eq!(store.caveats().await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_from_before_tiering_warns_of_its_own_folder_and_names_that_of_the_original() {
    let root = tempfile::tempdir().unwrap();
    TieringFixture::with_spans(root.path(), "0s").await.close().await;
    back_up(root.path(), "store", "restored");
    let mut original = open(root.path(), "store").await;
    original.run_until_moved().await;
    assert!(!warnings(&original).contains("restored backup"));
    let path = root.path().join("restored");
    std::fs::create_dir_all(path.join(DATA_DIR)).unwrap();
    RestoreRecord::default().write(&path).unwrap();

    let mut store = open(root.path(), "restored").await;
    store.run_until_moved().await;
    store.service.list_folders_after_restore().await;
    let advice = format!("--bucket.adopt=FOLDER (the bucket has {})", original.folder());
    for text in [warnings(&store), store.service.take_over(true).await.unwrap()] {
        assert!(text.contains("after a restore test, delete it"), "{text}");
        assert!(text.contains(&advice), "{text}");
    }
}
