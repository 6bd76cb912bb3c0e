//! Tests backups in a mock bucket that refuses to replace or delete objects.

#[allow(dead_code, reason = "the tests of object storage use the rest")]
#[path = "../../../object-storage/src/tests/server.rs"]
mod server;

use super::BackupFixture;
use super::records::keep_last;
use crate::backups::BackupConfig;
use common_server::api::backups::{BackupDeleteRequest, BackupState};
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn refused_deletions_leave_backups_intact_and_are_retried() {
    let location = tempfile::tempdir().unwrap();
    let (bucket, endpoint) = server::start(location.path().to_owned()).await;
    bucket.lock().write_once_prefix = Some("");
    let secrets = tempfile::tempdir().unwrap();
    for key in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
        fs::write(secrets.path().join(key), "made-up").unwrap();
    }
    let config = BackupConfig {
        backup_url: Some("s3://bucket/vt".to_owned()),
        backup_endpoint: Some(endpoint),
        backup_secrets_dir: Some(secrets.path().to_owned()),
        ..BackupConfig::default()
    };
    let fixture = BackupFixture::with_config(location, &config);
    fixture.write(0, 100).await;
    fixture.back_up("monday").await;
    fixture.back_up("tuesday").await;

    // The old objects leave the bucket's retention before the record that needs them.
    for prefix in ["", "vt/backups/monday"] {
        bucket.lock().write_once_prefix = Some(prefix);
        let expiry = keep_last(&fixture).await;
        assert_eq!((expiry.deleted.len(), expiry.freed_bytes), (0, 0));
        assert!(
            expiry.warnings.concat().contains("refuses to delete backup monday"),
            "{expiry:?}"
        );
        assert_eq!(fixture.states().await, [BackupState::Complete; 2]);
        assert_eq!(fixture.verify("monday").await.unwrap().problems, [""; 0]);
    }
    let by_name = BackupDeleteRequest {
        name: Some("monday".to_owned()),
        ..BackupDeleteRequest::default()
    };
    assert!(fixture.service.delete(&by_name).await.unwrap_err().is_refusal());

    bucket.lock().write_once_prefix = Some("vt/objects/");
    let expiry = keep_last(&fixture).await;
    assert_eq!(expiry.deleted, ["monday"]);
    assert!(expiry.warnings.concat().contains("unused objects"), "{expiry:?}");

    bucket.lock().write_once_prefix = None;
    assert!(keep_last(&fixture).await.freed_bytes > 0);
    assert_eq!(fixture.verify("tuesday").await.unwrap().problems, [""; 0]);
}
