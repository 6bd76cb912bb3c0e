//! Tests ownership against a mock of S3 that responds with 403 to every replacement and deletion.

use super::{SHORT_LEASE, TestNode, start_configured};
use crate::backups::BackupConfig;
use axum::extract::{Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;
use tempfile::tempdir;

#[derive(Default)]
struct WriteOnceBucket {
    objects: BTreeMap<String, Bytes>,
    is_read_only: bool,
}

impl WriteOnceBucket {
    fn list(&self, prefix: &str) -> String {
        let mut entries = Vec::new();
        for (key, content) in self.objects.iter().filter(|(key, _)| key.starts_with(prefix)) {
            entries.push(format!(
                "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-12-20T12:00:00Z</LastModified></Contents>",
                content.len()
            ));
        }
        format!("<ListBucketResult>{}</ListBucketResult>", entries.concat())
    }
}

async fn serve(
    State(bucket): State<Arc<Mutex<WriteOnceBucket>>>,
    Query(query): Query<BTreeMap<String, String>>,
    method: Method,
    uri: Uri,
    body: Bytes,
) -> Response {
    let mut bucket = bucket.lock();
    if let Some(prefix) = query.get("prefix") {
        return bucket.list(prefix).into_response();
    }
    let key = uri.path().trim_start_matches("/traces/");
    let headers = [("etag", "\"1\""), ("last-modified", "Sun, 20 Dec 2026 12:00:00 GMT")];
    match (method, bucket.objects.get(key).cloned()) {
        (Method::GET, Some(content)) => (headers, content).into_response(),
        (Method::GET, None) => (StatusCode::NOT_FOUND, "<Code>NoSuchKey</Code>").into_response(),
        (Method::PUT, None) if !bucket.is_read_only => {
            bucket.objects.insert(key.to_owned(), body);
            headers.into_response()
        }
        _ => StatusCode::FORBIDDEN.into_response(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_once_bucket_allows_backups_and_takeovers_and_a_read_only_one_dry_runs() {
    let secrets = tempdir().unwrap();
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
        fs::write(secrets.path().join(name), "made-up").unwrap();
    }
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = BackupConfig {
        backup_url: Some("s3://traces/vt".to_owned()),
        backup_endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
        backup_secrets_dir: Some(secrets.path().to_owned()),
        ..BackupConfig::default()
    };
    let bucket = Arc::new(Mutex::new(WriteOnceBucket::default()));
    let routes: axum::Router = axum::Router::new().fallback(serve).with_state(bucket.clone());
    tokio::spawn(axum::serve(listener, routes).into_future());
    let unused_location = tempdir().unwrap();
    let connect = |mut node: TestNode| {
        node.service = start_configured(&config, node.data.path(), node.service.engine.clone(), SHORT_LEASE);
        node
    };

    let original = connect(TestNode::new(&unused_location, SHORT_LEASE).await);
    original.back_up("a").await;
    let id = original.id().await;
    // With these, the next expiry also tries to delete versions of the marker.
    for _ in 0..8 {
        original.service.start_job().await.unwrap();
    }
    assert_eq!(original.back_up("b").await, "");

    bucket.lock().is_read_only = true;
    let clone = connect(original.cloned(&unused_location).await);
    assert!(clone.service.owned_deployment().await.unwrap_err().is_refusal());
    let restored = connect(original.restored(&unused_location).await);
    assert_eq!(restored.service.list().await.unwrap().backups.len(), 2);
    restored.take_over(None, true).await.unwrap();
    assert!(restored.take_over(None, false).await.unwrap_err().is_refusal());

    bucket.lock().is_read_only = false;
    restored.take_over(None, false).await.unwrap();
    assert_eq!(restored.marker(&id).await.successor, Some(restored.id().await));
}
