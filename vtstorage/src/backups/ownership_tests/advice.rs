//! What a deployment says about the backups of others.

use super::{SHORT_LEASE, TestNode};
use crate::lifecycle::ErasureArchive as _;
use common_server::api::backups::{BackupDeleteRequest, BackupTakeOverRequest};
use tempfile::tempdir;

/// Counts the warnings of an expiry and of an erasure that suggest a takeover.
async fn count_suggestions(node: &TestNode) -> usize {
    let request = BackupDeleteRequest {
        keep_last: Some(1),
        dry_run: true,
        ..BackupDeleteRequest::default()
    };
    let mut warnings = Box::pin(node.service.delete(&request)).await.unwrap().warnings;
    warnings.extend(node.service.report_backups(None).await.warnings);
    warnings.iter().filter(|warning| warning.contains("take-over")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_test_is_never_suggested() {
    let directory = tempdir().unwrap();
    let original = TestNode::new(&directory, SHORT_LEASE).await;
    original.back_up("a").await;
    let original_id = original.id().await;
    original.restored(&directory).await.back_up("test").await;
    assert_eq!(count_suggestions(&original).await, 0);
    let error = original.take_over(None, true).await.unwrap_err().to_string();
    assert!(error.starts_with("found no backups of a predecessor"), "{error}");

    let replacement = original.restored(&directory).await;
    assert_eq!(count_suggestions(&replacement).await, 2);
    let service = &replacement.service;
    let finished = service.take_over(&BackupTakeOverRequest::default()).await.unwrap();
    assert!(finished.effect.contains("has taken over the backups"), "{finished:?}");
    assert_eq!(count_suggestions(&replacement).await, 0);
    let repeated = service.take_over(&BackupTakeOverRequest::default()).await.unwrap();
    assert!(repeated.effect.ends_with("nothing to take over."));
    assert!(repeated.changes_nothing);
    let taken_over = service.list().await.unwrap().taken_over;
    assert_eq!(taken_over, [original_id]);

    let location = service.location().unwrap();
    let first = location.find_committed("a").await.unwrap();
    assert!(location.find_newer(&first).await.unwrap().is_none());
    replacement.back_up("b").await;
    assert_eq!(location.find_newer(&first).await.unwrap().unwrap().name, "b");
}
