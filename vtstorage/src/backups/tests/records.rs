//! Tests of what a backup records, and of how its record is stored.

use super::{BackupFixture, file_url};
use crate::backups::BackupConfig;
use crate::backups::error::BackupError;
use crate::backups::format::{BackupRecord, add_header};
use common_server::api::backups::{BackupDeleteRequest, BackupDeleteResult, BackupState};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use vtstorage_engine::store::UNLIMITED_RETENTION;
use vtstorage_engine::store::testing::{flip_bit, noon, quarantine_one_block};

pub(super) async fn keep_last(fixture: &BackupFixture) -> BackupDeleteResult {
    let request = BackupDeleteRequest {
        keep_last: Some(1),
        ..BackupDeleteRequest::default()
    };
    fixture.service.delete(&request).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_are_those_of_the_snapshot() {
    let fixture = BackupFixture::new();
    fixture.write(0, 100).await;
    fixture.service.begin("monday").await.unwrap();
    let (snapshot, _) = fixture.snapshot("monday").await;
    fixture.write(100, 100).await;
    let manifest = fixture.upload_snapshot("monday", &snapshot).await.unwrap();
    let backup = fixture.service.commit("monday", vec![manifest], false).await.unwrap();
    assert_eq!(backup.contents.spans, Some(100));
    assert_eq!(backup.contents.days[0].day, noon().day().to_string());
    assert_eq!(fixture.verify("latest").await.unwrap().contents, backup.contents);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_damaged_store_expires_nothing_until_the_loss_is_accepted() {
    let fixture = BackupFixture::new();
    // The store's clock is fixed, but backups are dated by the real one.
    fixture.service.engine.set_retention(UNLIMITED_RETENTION).await.unwrap();
    fixture.write(0, 100).await;
    fixture.back_up("monday").await;
    quarantine_one_block(&fixture.service.engine, noon().day()).await;
    let contents = fixture.back_up("tuesday").await.contents;
    assert_eq!(contents.damaged_days, [noon().day().to_string()]);
    assert!(contents.degraded.unwrap().starts_with("worse than backup monday"));
    let expiry = keep_last(&fixture).await;
    assert_eq!(expiry.deleted, [""; 0]);
    assert!(expiry.warnings[0].contains("Held back: monday."), "{expiry:?}");
    let latest = fixture.service.location().unwrap().find_committed("latest").await;
    assert!(matches!(latest, Err(BackupError::AmbiguousLatest { candidates, .. }) if candidates.len() == 2));

    let manifest = fixture.upload("wednesday").await;
    fixture.service.commit("wednesday", vec![manifest], true).await.unwrap();
    assert_eq!(keep_last(&fixture).await.deleted, ["monday", "tuesday"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_object_is_ever_replaced() {
    let fixture = BackupFixture::new();
    let mut inodes = BTreeMap::new();
    // A directory replaces an object by renaming another file.
    let mut assert_none_replaced = || {
        for path in fixture.objects() {
            let inode = path.metadata().unwrap().ino();
            assert_eq!(*inodes.entry(path.clone()).or_insert(inode), inode, "{path:?}");
        }
    };
    fixture.write(0, 2_000).await;
    fixture.upload("monday").await;
    assert_none_replaced();
    fixture.back_up("monday").await;
    assert_none_replaced();
    for expected in [BackupState::Damaged, BackupState::Complete, BackupState::Damaged] {
        flip_bit(&fixture.largest_object(), 0, 0);
        fixture.verify("monday").await.unwrap();
        assert_eq!(fixture.states().await, [expected]);
        assert_none_replaced();
    }
    fixture.back_up("tuesday").await;
    assert_none_replaced();
    fixture.assert_restores("tuesday", 2_000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_attempt_that_outlasts_the_commit_is_ignored_and_deleted_with_the_backup() {
    let fixture = BackupFixture::new();
    let manifest = fixture.upload("monday").await;
    assert_eq!(fixture.states().await, [BackupState::Incomplete]);
    let attempt = fixture
        .service
        .location()
        .unwrap()
        .read_record("monday")
        .await
        .unwrap()
        .unwrap();
    let path = fixture.location.path().join("backups").join(attempt.object);
    let content = fs::read(&path).unwrap();
    fixture.service.commit("monday", vec![manifest], false).await.unwrap();
    assert_eq!(fixture.states().await, [BackupState::Complete]);

    // A write-once bucket keeps the attempt.
    fs::write(&path, content).unwrap();
    assert_eq!(fixture.states().await, [BackupState::Complete]);
    fixture.delete(Some("monday")).await;
    assert!(!path.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_failed_in_the_first_format_is_repeated_verified_restored_and_expired() {
    let fixture = BackupFixture::new();
    fixture.write(0, 100).await;
    let record = BackupRecord {
        id: "1f".to_owned(),
        deployment: fixture.service.owned_deployment().await.unwrap(),
        created_unix_ms: 1_000,
        ..BackupRecord::default()
    };
    let records = fixture.location.path().join("backups");
    fs::create_dir_all(&records).unwrap();
    fs::write(records.join("old"), add_header(&serde_json::to_vec(&record).unwrap())).unwrap();
    assert_eq!(fixture.states().await, [BackupState::Incomplete]);
    fixture.service.begin("old").await.unwrap();
    let (snapshot, _) = fixture.snapshot("old").await;
    drop(fixture.service.snapshots.take_view(&snapshot.parse().unwrap()));
    let manifest = fixture.upload_snapshot("old", &snapshot).await.unwrap();
    let backup = fixture.service.commit("old", vec![manifest], false).await.unwrap();
    assert_eq!(backup.contents.spans, None);
    assert_eq!(fixture.verify("latest").await.unwrap().problems, [""; 0]);
    fixture.assert_restores("latest", 100).await;
    fixture.back_up("new").await;
    assert_eq!(keep_last(&fixture).await.deleted, ["old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_prefers_the_own_backups_and_falls_back_to_those_of_the_location() {
    let original = BackupFixture::new();
    original.back_up("monday").await;
    let config = BackupConfig {
        backup_url: Some(file_url(original.location.path())),
        ..BackupConfig::default()
    };
    let other = BackupFixture::with_config(tempfile::tempdir().unwrap(), &config);
    assert_eq!(other.verify("latest").await.unwrap().name, "monday");
    other.back_up("tuesday").await;
    assert_eq!(other.verify("latest").await.unwrap().name, "tuesday");
    assert_eq!(original.verify("latest").await.unwrap().name, "monday");
}
