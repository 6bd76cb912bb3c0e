//! Tests conditional writes against a mock that holds one object and has the quirks of real stores.

use super::clouds::{AZURE_KEYS, GCS_KEYS, QUICK_ATTEMPTS, S3_KEYS};
use crate::error::BucketRequestFailure;
use crate::{BucketConfig, BucketError, BucketStore, VersionedObject};
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use tempfile::TempDir;

const NAME: &str = "marker";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum StoreQuirk {
    #[default]
    None,
    RejectsQuotedETags,
    /// The same, and another writer replaces the object just before a write with an unquoted ETag.
    RacesUnquotedWrite,
    IgnoresUnquotedETags,
    LacksConditions,
    /// Responds with 429 to this many writes.
    Throttles(usize),
    /// Stores the object, but responds with 503.
    LosesResponse,
    /// Refuses to change an existing object, with this response.
    WriteOnce(StatusCode, &'static str),
    ReadOnly,
}

#[derive(Default)]
struct MockObject {
    content: Bytes,
    /// Zero while the object does not exist.
    version: u64,
    quirk: StoreQuirk,
}

impl MockObject {
    fn headers(&self) -> [(&'static str, String); 3] {
        [
            ("etag", format!("\"{}\"", self.version)),
            ("x-goog-generation", self.version.to_string()),
            ("last-modified", "Sun, 20 Dec 2026 12:00:00 GMT".to_owned()),
        ]
    }

    fn store(&mut self, content: Bytes) {
        self.content = content;
        self.version += 1;
    }

    fn write(&mut self, headers: &HeaderMap, content: Bytes) -> Response {
        let header = |name: &str| headers.get(name).map(|value| value.to_str().unwrap());
        let mut condition = header("if-match")
            .or(header("x-goog-if-generation-match"))
            .or(header("if-none-match").and(Some("0")));
        let is_quoted = header("if-match").map(|e_tag| e_tag.starts_with('"'));
        match (self.quirk, is_quoted) {
            (StoreQuirk::RejectsQuotedETags | StoreQuirk::RacesUnquotedWrite, Some(true)) => {
                return StatusCode::PRECONDITION_FAILED.into_response();
            }
            (StoreQuirk::RacesUnquotedWrite, Some(false)) => self.store("other".into()),
            (StoreQuirk::IgnoresUnquotedETags, Some(false)) => condition = None,
            (StoreQuirk::LacksConditions, _) if condition.is_some() => {
                return StatusCode::NOT_IMPLEMENTED.into_response();
            }
            (StoreQuirk::Throttles(remaining @ 1..), _) => {
                self.quirk = StoreQuirk::Throttles(remaining - 1);
                return StatusCode::TOO_MANY_REQUESTS.into_response();
            }
            (StoreQuirk::WriteOnce(status, body), _) if self.version > 0 => return (status, body).into_response(),
            (StoreQuirk::ReadOnly, _) => return StatusCode::FORBIDDEN.into_response(),
            _ => {}
        }
        if condition.is_some_and(|version| version.trim_matches('"').parse::<u64>() != Ok(self.version)) {
            return StatusCode::PRECONDITION_FAILED.into_response();
        }
        self.store(content);
        if self.quirk == StoreQuirk::LosesResponse {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        }
        self.headers().into_response()
    }
}

async fn serve(
    State(object): State<Arc<Mutex<MockObject>>>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut object = object.lock();
    if method != Method::GET {
        object.write(&headers, body)
    } else if object.version == 0 {
        (StatusCode::NOT_FOUND, "<Error><Code>NoSuchKey</Code></Error>").into_response()
    } else {
        (object.headers(), object.content.clone()).into_response()
    }
}

struct ConditionalFixture {
    bucket: BucketStore,
    _dir: TempDir,
}

impl ConditionalFixture {
    async fn new(scheme: &str, keys: &[(&str, &str)], quirk: StoreQuirk) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (name, value) in keys {
            std::fs::write(dir.path().join(name), value).unwrap();
        }
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let config = BucketConfig {
            bucket_url: Some(format!("{scheme}://traces")),
            bucket_endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            bucket_secrets_dir: Some(dir.path().to_owned()),
            ..BucketConfig::default()
        };
        let object = Arc::new(Mutex::new(MockObject {
            quirk,
            ..MockObject::default()
        }));
        let routes: axum::Router = axum::Router::new().fallback(serve).with_state(object);
        tokio::spawn(axum::serve(listener, routes).into_future());
        Self::open(&config, dir)
    }

    fn open(config: &BucketConfig, dir: TempDir) -> Self {
        let bucket = BucketStore::open(config, &dir.path().join(".indexes"))
            .unwrap()
            .unwrap();
        Self { bucket, _dir: dir }
    }

    async fn read(&self) -> VersionedObject {
        self.bucket.get_versioned(NAME).await.unwrap().unwrap()
    }

    async fn write(&self, content: &'static str, expected: Option<&VersionedObject>) -> Result<bool, BucketError> {
        self.bucket.put_if_unchanged(NAME, content.into(), expected).await
    }
}

#[tokio::test]
async fn only_the_writer_of_the_current_version_succeeds() {
    let quirks = [
        StoreQuirk::None,
        StoreQuirk::RejectsQuotedETags,
        StoreQuirk::IgnoresUnquotedETags,
        StoreQuirk::LacksConditions,
        StoreQuirk::Throttles(QUICK_ATTEMPTS),
        StoreQuirk::LosesResponse,
    ];
    let checks = quirks.map(|quirk| async move {
        let store = ConditionalFixture::new("s3", S3_KEYS, quirk).await;
        assert!(store.write("first", None).await.unwrap(), "{quirk:?}");
        assert!(!store.write("late", None).await.unwrap(), "{quirk:?}");
        let first = store.read().await;
        assert!(store.write("second", Some(&first)).await.unwrap(), "{quirk:?}");
        assert!(!store.write("stale", Some(&first)).await.unwrap(), "{quirk:?}");
        assert_eq!(store.read().await.bytes, "second", "{quirk:?}");
    });
    futures::future::join_all(checks).await;
}

#[tokio::test]
async fn the_write_with_an_unquoted_etag_is_still_conditional() {
    let store = ConditionalFixture::new("s3", S3_KEYS, StoreQuirk::RacesUnquotedWrite).await;
    assert!(store.write("first", None).await.unwrap());
    let first = store.read().await;
    assert!(!store.write("second", Some(&first)).await.unwrap());
    assert_eq!(store.read().await.bytes, "other");
}

#[tokio::test]
async fn a_write_once_refusal_differs_from_a_conflict() {
    for (scheme, keys, status, body) in [
        ("gs", GCS_KEYS, StatusCode::FORBIDDEN, "RetentionPolicyNotMet"),
        ("az", AZURE_KEYS, StatusCode::CONFLICT, "BlobImmutableDueToPolicy"),
        ("s3", S3_KEYS, StatusCode::BAD_REQUEST, "Object is WORM protected"),
        ("s3", S3_KEYS, StatusCode::FORBIDDEN, "AccessDenied"),
    ] {
        let store = ConditionalFixture::new(scheme, keys, StoreQuirk::WriteOnce(status, body)).await;
        let client = &store.bucket.client;
        assert!(store.write("first", None).await.unwrap(), "{body}");
        assert!(!store.write("late", None).await.unwrap(), "{body}");
        // Repeating a write is not a change.
        assert!(store.write("first", None).await.unwrap(), "{body}");
        client.put(NAME, "first".into()).await.unwrap();

        let first = store.read().await;
        for error in [
            store.write("second", Some(&first)).await.unwrap_err(),
            client.put(NAME, "second".into()).await.unwrap_err(),
            client.delete(NAME.to_owned()).await.unwrap_err(),
        ] {
            assert!(error.is_denied(), "{error}");
            assert_eq!(error.is_write_once(), body != "AccessDenied", "{error}");
        }
    }
}

#[test]
fn a_failure_within_an_azure_batch_has_its_own_status() {
    let message = "Bulk delete request failed for key a: The server is busy. (code: 503)";
    assert_eq!(
        BucketRequestFailure::from_message(message),
        BucketRequestFailure::Status(StatusCode::SERVICE_UNAVAILABLE)
    );
}

#[test]
fn a_refusal_within_an_azure_batch_is_recognized_by_its_message() {
    let message = "This operation is not permitted as the blob is immutable due to a policy. (code: 409)";
    assert_eq!(
        BucketRequestFailure::from_message(message),
        BucketRequestFailure::WriteOnce
    );
}

#[tokio::test]
async fn a_forbidden_creation_is_not_a_conflict() {
    let store = ConditionalFixture::new("s3", S3_KEYS, StoreQuirk::ReadOnly).await;
    assert!(store.write("first", None).await.unwrap_err().is_denied());
}

#[tokio::test]
async fn one_of_several_concurrent_creations_succeeds_in_a_directory() {
    let dir = tempfile::tempdir().unwrap();
    let config = BucketConfig {
        bucket_url: Some(format!("file://{}", dir.path().display())),
        ..BucketConfig::default()
    };
    let store = ConditionalFixture::open(&config, dir);
    let writes = ["a", "b", "c", "d"].map(|content| store.write(content, None));
    let outcomes = futures::future::try_join_all(writes).await.unwrap();
    assert_eq!(outcomes.into_iter().filter(|is_written| *is_written).count(), 1);
}
