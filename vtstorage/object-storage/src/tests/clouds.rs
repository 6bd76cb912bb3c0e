//! Tests the cloud clients against a mock server. Each client gets fake credentials and that server's address. Without
//! credentials, it would request some from the machine's cloud metadata service.

use super::flags::{config, open_error};
use super::runs::upload_test_run;
use super::server::{self, MockBucketFault, MockBucketServer};
use super::*;
use axum::http::StatusCode;
use common_plan::query::{
    CatalogQuery, Column, Predicate, QueryShape, RowOrder, RowProjection, RowsQuery, SpanFilter, TextMatch, TraceOrder,
};

pub(super) const S3_KEYS: &[(&str, &str)] = &[("AWS_ACCESS_KEY_ID", "made-up\n"), ("AWS_SECRET_ACCESS_KEY", "made up")];
pub(super) const GCS_KEYS: &[(&str, &str)] = &[(
    "GOOGLE_SERVICE_ACCOUNT_KEY",
    "{\n\"private_key\": \"\", \"private_key_id\": \"\", \"client_email\": \"\", \"disable_oauth\": true\n}",
)];
pub(super) const AZURE_KEYS: &[(&str, &str)] = &[
    ("AZURE_STORAGE_ACCOUNT_NAME", "madeup"),
    ("AZURE_STORAGE_ACCOUNT_KEY", "bWFkZSB1cA=="),
];

pub(super) struct CloudFixture {
    pub(super) fixture: BucketFixture,
    pub(super) server: MockBucketServer,
    flags: Vec<String>,
}

impl CloudFixture {
    async fn new(url: &str, secrets: &[(&str, &str)]) -> Self {
        let fixture = BucketFixture::new();
        let (server, address) = server::start(fixture.path("bucket")).await;
        std::fs::create_dir_all(fixture.path("secrets/..data")).unwrap();
        for (name, value) in secrets {
            std::fs::write(fixture.path("secrets").join(name), value).unwrap();
        }
        let flags = vec![
            format!("--bucket.url={url}"),
            format!("--bucket.endpoint={address}"),
            format!("--bucket.secretsDir={}", fixture.path("secrets").display()),
        ];
        Self { fixture, server, flags }
    }

    pub(super) async fn s3() -> Self {
        Self::new("s3://traces/of/vt", S3_KEYS).await
    }

    fn flags(&self) -> Vec<&str> {
        self.flags.iter().map(String::as_str).collect()
    }

    pub(super) fn open(&self, more: &[&str]) -> BucketStore {
        self.fixture.open(&config(&[&self.flags()[..], more].concat()))
    }

    /// Uploads `days` partitions up to today, with 40 spans each, and stores their indexes on the local disk.
    async fn upload_days(&self, days: u32) -> Vec<RunDescriptor> {
        let bucket = self.open(&[]);
        let mut runs = Vec::new();
        let spans = (0..days).flat_map(|ago| spans_on(TODAY - ago, u64::from(ago) * 40, 40));
        self.fixture.store(TenantId(0), "shop", spans).await;
        for ago in 0..days {
            runs.push(self.fixture.write(&bucket, TODAY - ago, 1).await);
        }
        bucket.sync_local_indexes(&runs, &runs).await.unwrap();
        self.take_request_count();
        runs
    }

    /// Returns the number of requests since the last call.
    fn take_request_count(&self) -> usize {
        std::mem::take(&mut self.server.lock().requests)
    }
}

fn search(number: &str) -> QueryPlan {
    QueryPlan {
        filter: SpanFilter::Test(
            Column::span("number"),
            Predicate::Text(TextMatch::Equals(number.into())),
        ),
        shape: QueryShape::Search {
            limit: 20,
            order: TraceOrder::Newest,
        },
        ..all_spans_query()
    }
}

#[tokio::test]
async fn ninety_days_take_few_requests() {
    let cloud = CloudFixture::s3().await;
    let runs = cloud.upload_days(90).await;
    let fixture = &cloud.fixture;
    let bucket = cloud.open(&[]);
    for (trace, spans, requests) in [(0, 4, 1), (899, 4, 1), (899, 4, 0), (900, 0, 0)] {
        assert_eq!(fixture.count(&bucket, &runs, by_id(trace)).await.unwrap(), spans);
        assert_eq!(cloud.take_request_count(), requests, "trace {trace}");
    }
    for query in [CatalogQuery::Services, CatalogQuery::AttributeNames] {
        let plan = QueryPlan::catalog(TenantId(0), query);
        assert_ne!(
            fixture.query(&bucket, &runs, plan.clone()).await.unwrap(),
            QueryResult::empty_for(&plan)
        );
    }
    assert_eq!(cloud.take_request_count(), 0);

    // Each day's block is read exactly once, even if the cache cannot hold any block.
    let uncached = cloud.open(&["--bucket.cacheSize=0"]);
    assert_eq!(fixture.count(&uncached, &runs, all_spans_query()).await.unwrap(), 3_600);
    assert_eq!(cloud.take_request_count(), 90);
    let bucket = cloud.open(&[]);
    assert_eq!(fixture.count(&bucket, &runs, all_spans_query()).await.unwrap(), 3_600);
    assert_eq!(fixture.count(&bucket, &runs, search("1234")).await.unwrap(), 4);
    assert_eq!(cloud.take_request_count(), 90);

    let limited = cloud.open(&["--bucket.maxRequestsPerQuery=50", "--bucket.pricePerMillionReads=1000"]);
    let error = fixture.count(&limited, &runs, all_spans_query()).await.unwrap_err();
    assert!(
        matches!(&error, QueryError::OverBucketLimit(message) if message.contains("50 requests to the bucket, which cost 0.0500"))
    );
    assert!(cloud.take_request_count() <= 50);

    // A node without local indexes returns the same result, after downloading the index of each day.
    let bucket = cloud.open(&[]);
    bucket.sync_local_indexes(&runs, &[]).await.unwrap();
    cloud.take_request_count();
    for (trace, requests) in [(450, 90 + 1), (460, 1)] {
        assert_eq!(fixture.count(&bucket, &runs, by_id(trace)).await.unwrap(), 4);
        assert_eq!(cloud.take_request_count(), requests);
    }
}

#[tokio::test]
async fn scan_reads_only_its_columns_and_a_repeated_scan_reads_nothing() {
    const BLOCKS: u64 = 24;
    const ROWS: u64 = 600;
    let cloud = CloudFixture::s3().await;
    let open = || BucketStore {
        sizes: BucketSizeLimits {
            max_gap: 1 << 10,
            max_whole_block_prefetch: 0,
            ..BucketSizeLimits::default()
        },
        ..cloud.open(&[])
    };
    let bucket = open();
    let fixture = &cloud.fixture;
    let runs = [upload_test_run(&bucket, 2, BLOCKS / 2, ROWS).await];
    bucket.sync_local_indexes(&runs, &runs).await.unwrap();
    let bytes_read = || std::mem::take(&mut cloud.server.lock().bytes_read) as u64;
    let column = |key: &str| QueryPlan {
        shape: QueryShape::Rows(RowsQuery {
            projection: RowProjection::Columns(vec![Column::span(key)]),
            order: RowOrder::Any,
            limit: None,
        }),
        ..all_spans_query()
    };
    let spans = (BLOCKS * ROWS) as usize;
    let mut read = Vec::new();
    bytes_read();
    for plan in [column("number"), column("number"), all_spans_query(), all_spans_query()] {
        assert_eq!(fixture.count(&bucket, &runs, plan).await.unwrap(), spans);
        read.push(bytes_read());
    }
    // On a large machine, each thread starts by reading a whole block.
    let whole = std::thread::available_parallelism().unwrap().get() as u64;
    assert!(
        read[0] < runs[0].bytes * (BLOCKS / 2 + whole) / BLOCKS,
        "{read:?} of {runs:?}"
    );
    assert!(read[1] == 0 && read[3] == 0, "{read:?}");

    // A search that finds its trace late needs more columns of that block, and then all of them.
    assert_eq!(fixture.count(&open(), &runs, search("77")).await.unwrap(), 1);
}

#[tokio::test]
async fn queries_fail_during_a_bucket_outage_and_succeed_afterwards() {
    let cloud = CloudFixture::s3().await;
    let runs = cloud.upload_days(2).await;
    let fixture = &cloud.fixture;
    let default_timeouts = cloud.open(&[]);
    let short_timeouts = cloud.open(&["--bucket.timeout=50ms", "--bucket.retryPeriod=0"]);
    for (bucket, fault, text) in [
        (
            &default_timeouts,
            MockBucketFault::Forbidden,
            "in the bucket: status 403",
        ),
        (&short_timeouts, MockBucketFault::ShortRead, "cannot read"),
        (&short_timeouts, MockBucketFault::Busy(usize::MAX), "cannot read"),
        (
            &short_timeouts,
            MockBucketFault::Unresponsive,
            "in the bucket: the request timed out",
        ),
    ] {
        cloud.server.lock().fault = fault;
        for plan in [by_id(3), all_spans_query(), search("5")] {
            let error = fixture.count(bucket, &runs[..1], plan).await.unwrap_err();
            let is_expected = |message: &str| message.contains(text) && !message.contains("operator");
            assert!(
                matches!(&error, QueryError::Storage(message) if is_expected(message)),
                "{fault:?}: {error}"
            );
        }
        assert_eq!(
            fixture.count(bucket, &runs, by_id(999)).await.unwrap(),
            0,
            "a lookup of an unknown trace needs no request"
        );
    }
    let unwritten = short_timeouts
        .write(&fixture.engine, TODAY, Extent::all(SLOTS), &writer(2))
        .await;
    assert!(unwritten.unwrap_err().to_string().contains("--bucket.timeout"));
    cloud.server.lock().fault = MockBucketFault::Busy(1);
    assert_eq!(
        fixture
            .count(&default_timeouts, &runs, all_spans_query())
            .await
            .unwrap(),
        80
    );
    fixture
        .files("bucket")
        .iter()
        .try_for_each(std::fs::remove_file)
        .unwrap();
    let lost = fixture
        .count(&cloud.open(&[]), &runs, all_spans_query())
        .await
        .unwrap_err();
    assert!(lost.to_string().contains("has no object"), "{lost}");
}

/// The HTTP client gives up after this many responses with status 503.
pub(super) const QUICK_ATTEMPTS: usize = 4;

#[tokio::test]
async fn uploads_and_queries_retry_on_a_busy_bucket_and_health_checks_do_not() {
    let cloud = CloudFixture::s3().await;
    let runs = cloud.upload_days(1).await;
    let bucket = cloud.open(&[]);
    let make_busy = || cloud.server.lock().fault = MockBucketFault::Busy(QUICK_ATTEMPTS);
    make_busy();
    cloud.fixture.write(&bucket, TODAY, 2).await;
    make_busy();
    assert_eq!(cloud.fixture.count(&bucket, &runs, by_id(3)).await.unwrap(), 4);
    make_busy();
    let error = bucket.get_versioned("note").await.unwrap_err();
    assert!(error.public_message().contains("status 503"), "{error}");
}

#[tokio::test]
async fn temporary_errors_are_retried_whatever_their_status() {
    let cloud = CloudFixture::s3().await;
    let bucket = cloud.open(&[]);
    let respond = |status, body, times| cloud.server.lock().fault = MockBucketFault::Response(status, body, times);
    let timeout = "<Error><Code>RequestTimeout</Code></Error>";
    respond(StatusCode::BAD_REQUEST, timeout, QUICK_ATTEMPTS);
    bucket.client.put("folder/object", "content".into()).await.unwrap();

    let conflict = "<Error><Code>ConditionalRequestConflict</Code></Error>";
    respond(StatusCode::CONFLICT, conflict, 1);
    assert!(bucket.put_if_unchanged("note", "a".into(), None).await.unwrap());

    // Without a retry, the first listing would be empty.
    for (status, body) in [
        (
            StatusCode::OK,
            "<?xml version=\"1.0\"?>\n<Error><Code>InternalError</Code></Error>",
        ),
        (StatusCode::OK, "<ListBucketResult><Contents><Ke"),
        (
            StatusCode::FORBIDDEN,
            r#"{"errors": [{"reason": "rateLimitExceeded"}]}"#,
        ),
    ] {
        respond(status, body, 1);
        assert_eq!(
            bucket.client.list_objects("folder").await.unwrap(),
            ["folder/object"],
            "{body}"
        );
    }

    respond(
        StatusCode::BAD_REQUEST,
        "<Error><Code>InvalidArgument</Code></Error>",
        1,
    );
    assert!(!bucket.client.list_objects("folder").await.unwrap_err().is_transient());
}

#[tokio::test]
async fn an_object_is_missing_only_if_the_store_says_so() {
    let cloud = CloudFixture::s3().await;
    let bucket = cloud.open(&["--bucket.retryPeriod=0"]);
    let client = &bucket.client;
    let respond = |body, times| {
        cloud.server.lock().fault = MockBucketFault::Response(StatusCode::NOT_FOUND, body, times);
    };
    client.put("folder/object", "content".into()).await.unwrap();
    for (body, times, is_transient) in [
        ("404 page not found", usize::MAX, true),
        // The store is back when the folder is listed.
        ("", 1, true),
        ("<Error><Code>NoSuchBucket</Code></Error>", usize::MAX, false),
    ] {
        respond(body, times);
        let read = client.get("folder/object", 0).await.unwrap_err();
        respond(body, times);
        let deletion = client.delete("folder/object".to_owned()).await.unwrap_err();
        for error in [read, deletion] {
            assert!(!error.is_loss() && error.is_transient() == is_transient, "{error}");
        }
    }

    // Some stores send no error code.
    respond("", 1);
    assert!(client.get("folder/other", 0).await.unwrap_err().is_loss());

    // It is no conflict with another writer either.
    let current = bucket.get_versioned("folder/object").await.unwrap();
    respond("", 2);
    let replaced = bucket.put_if_unchanged("folder/object", "new".into(), current.as_ref());
    assert!(replaced.await.unwrap());
}

#[tokio::test]
async fn garbage_collection_fails_while_deleted_objects_remain() {
    let cloud = CloudFixture::s3().await;
    let runs = cloud.upload_days(1).await;
    let bucket = cloud.open(&["--bucket.retryPeriod=0"]);
    cloud.fixture.write(&bucket, TODAY, 1).await;
    let writer = writer(1);
    for status in [StatusCode::NOT_FOUND, StatusCode::NO_CONTENT] {
        cloud.server.lock().fault = MockBucketFault::DroppedDeletions(status);
        assert!(bucket.commit_partition(&writer, TODAY, &runs, &[]).await.is_err());
        assert!(bucket.delete_partition(&writer, TODAY).await.is_err());
    }
    cloud.server.lock().fault = MockBucketFault::None;
    assert_eq!(bucket.commit_partition(&writer, TODAY, &runs, &[]).await.unwrap(), 2);
}

#[tokio::test]
async fn a_damaged_download_is_not_corruption() {
    let cloud = CloudFixture::s3().await;
    let runs = cloud.upload_days(1).await;
    let bucket = cloud.open(&[]);
    let damage_next_read = || cloud.server.lock().fault = MockBucketFault::DamagedRead;
    damage_next_read();
    assert_eq!(cloud.fixture.count(&bucket, &runs, by_id(3)).await.unwrap(), 4);
    assert_eq!(cloud.server.lock().fault, MockBucketFault::None);
    damage_next_read();
    bucket.digest(&runs[0], Default::default(), |_| true).await.unwrap();
}

#[tokio::test]
async fn retrying_upload_is_reported_and_stops_when_canceled() {
    let cloud = CloudFixture::s3().await;
    cloud.upload_days(1).await;
    let bucket = cloud.open(&["--bucket.retryPeriod=1h"]);
    cloud.server.lock().fault = MockBucketFault::Busy(usize::MAX);
    let until = async |is_reported: bool| {
        let changed = async {
            while bucket.failure().is_some_and(|failure| failure.contains("status 503")) != is_reported {
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(std::time::Duration::from_secs(120), changed)
            .await
            .unwrap();
    };
    tokio::select! {
        run = cloud.fixture.write(&bucket, TODAY, 2) => panic!("{run:?}"),
        () = until(true) => {}
    }
    until(false).await;
}

#[tokio::test]
async fn a_connection_error_names_its_cause() {
    let mut cloud = CloudFixture::s3().await;
    cloud.flags[1] = cloud.flags[1].replace("http://", "https://");
    let error = cloud.open(&[]).get_versioned("note").await.unwrap_err();
    assert!(
        error.is_transient() && error.to_string().contains("corrupt message"),
        "{error}"
    );

    // The port stays bound, so no other process can listen on it.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    cloud.flags[1] = format!("--bucket.endpoint=http://{}", closed.local_addr().unwrap());
    let error = cloud.open(&[]).get_versioned("note").await.unwrap_err();
    assert!(error.to_string().contains("Connection refused"), "{error}");
}

#[tokio::test]
async fn s3_partitions_are_committed_listed_and_deleted_under_the_prefix() {
    let cloud = CloudFixture::s3().await;
    let runs = cloud.upload_days(2).await;
    let bucket = cloud.open(&["--bucket.region=north-7"]);
    cloud.fixture.write(&bucket, TODAY, 1).await;
    assert_eq!(
        bucket
            .commit_partition(&writer(1), TODAY, &runs[..1], &[])
            .await
            .unwrap(),
        2
    );
    assert_eq!(bucket.list_owners().await.unwrap(), [OWNER]);
    assert_eq!(bucket.list_days(OWNER).await.unwrap(), [TODAY - 1, TODAY]);
    assert_eq!(bucket.recorded_runs(OWNER, TODAY).await.unwrap().unwrap(), runs[..1]);
    assert!(bucket.get_versioned("marker").await.unwrap().is_none());
    bucket.delete_partition(&writer(9), TODAY).await.unwrap();
    let server_state = cloud.server.lock();
    let manifest = format!("of/vt/{}", runs[1].manifest);
    assert!(server_state.names().len() == 2 && server_state.names().contains(&manifest));
    assert!(
        server_state.authorization.contains("Credential=made-up/")
            && server_state.authorization.contains("/north-7/s3/")
    );
}

#[tokio::test]
async fn gcs_and_azure_are_written_and_read() {
    for (url, secrets) in [("gs://traces", GCS_KEYS), ("az://traces/", AZURE_KEYS)] {
        let cloud = CloudFixture::new(url, secrets).await;
        let runs = cloud.upload_days(1).await;
        assert_eq!(cloud.fixture.count(&cloud.open(&[]), &runs, by_id(3)).await.unwrap(), 4);
        let server_state = cloud.server.lock();
        assert!(server_state.names().contains(&runs[0].manifest), "{url}");
        assert_eq!(
            server_state.authorization.starts_with("SharedKey madeup:"),
            url.starts_with("az")
        );
    }
}

#[tokio::test]
async fn invalid_secrets_are_rejected_without_a_request() {
    let with = |more| [S3_KEYS, &[more]].concat();
    for (secrets, text) in [
        (S3_KEYS[..1].to_vec(), "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"),
        (
            with(("AWS_SESION_TOKEN", "token")),
            "\"AWS_SESION_TOKEN\", which is not a setting",
        ),
        (with(("AWS_SESSION_TOKEN", "two\nlines")), "one line"),
    ] {
        let cloud = CloudFixture::new("s3://traces", &secrets).await;
        assert!(
            open_error(&cloud.flags()).contains(text),
            "{}",
            open_error(&cloud.flags())
        );
        assert_eq!(cloud.take_request_count(), 0);
    }
}
