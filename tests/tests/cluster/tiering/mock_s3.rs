//! Tiering in a cluster against an in-process mock S3 server with dummy credentials.

use super::server::{self, MockBucketFault};
use super::*;
use crate::{node_join, under_load};
use tokio::runtime::Runtime;

/// A mock S3 server backed by the bucket directory of a [`TieringFixture`].
pub(super) struct S3 {
    server_state: server::MockBucketServer,
    address: String,
    secrets: TempDir,
    _runtime: Runtime,
}

impl S3 {
    pub(super) fn start(fixture: &TieringFixture) -> Self {
        let runtime = Runtime::new().unwrap();
        let secrets = tempfile::tempdir().unwrap();
        let (server_state, address) = runtime.block_on(server::start(fixture.bucket.path().into()));
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
            std::fs::write(secrets.path().join(name), "made-up").unwrap();
        }
        Self {
            server_state,
            address,
            secrets,
            _runtime: runtime,
        }
    }

    /// Returns the bucket flags. The cache is off, so that every query of cold partitions reads from the bucket.
    pub(super) fn flags(&self) -> Vec<String> {
        let flags = [
            "url=s3://traces",
            &format!("endpoint={}", self.address),
            &format!("secretsDir={}", self.secrets.path().display()),
            "after=2d",
            "localCopyPeriod=0s",
            "cacheSize=0",
            "timeout=2s",
            "pricePerMillionReads=1000000",
        ];
        flags.map(|flag| format!("--bucket.{flag}")).into()
    }

    pub(super) fn set_fault(&self, fault: MockBucketFault) {
        self.server_state.lock().fault = fault;
    }

    pub(super) fn is_hanging(&self) -> bool {
        self.server_state.lock().fault == MockBucketFault::Unresponsive
    }
}

/// Returns the number of bucket requests and their price from the response headers, if present.
fn query_cost(select: &Client, path: &str) -> Result<Option<(f64, f64)>, String> {
    let response = tests::http::get_ok(&select.url(path)).map_err(|error| error.to_string())?;
    let number = |name: &str| response.headers().get(name)?.to_str().ok()?.parse::<f64>().ok();
    Ok(number("x-bucket-requests").zip(number("x-bucket-price")))
}

/// Asserts that while the bucket hangs, queries of recent partitions work normally, and no query of cold partitions
/// claims to be complete.
pub(super) fn assert_only_cold_queries_fail(fixture: &TieringFixture, s3: &S3, select: &Client) {
    let is_free = |path: &String| ensure(query_cost(select, path)?.is_none(), path);
    eventually(|| fixture.query_paths(2).iter().try_for_each(is_free));
    let recent = eventually(|| fixture.query_all(select, 2));
    s3.set_fault(MockBucketFault::Unresponsive);
    let by_id = format!("/select/jaeger/api/traces/{:032x}", LEAKY_TRACE + 1);
    let rows = "/select/logsql/query?query=*";
    std::thread::scope(|threads| {
        for path in [
            format!("{by_id}?{NO_PARTIAL_RESPONSE}"),
            format!("{rows}&{NO_PARTIAL_RESPONSE}"),
        ] {
            // Rows from disk may already have been sent, in which case the response is aborted.
            threads.spawn(move || match select.try_get(&path) {
                Some((status, body)) => assert!(status >= 500 && body.contains("bucket"), "{path}: {status}: {body}"),
                None => assert!(path.starts_with(rows), "no response for {path}"),
            });
        }
        threads.spawn(|| assert!(select.is_partial(&format!("{rows}&allow_partial_response=1"))));
        assert_eq!(eventually(|| fixture.query_all(select, 2)), recent);
    });
    s3.set_fault(MockBucketFault::None);
}

#[test]
fn cold_queries_return_the_same_results_with_a_cost_and_only_they_fail_if_the_bucket_hangs() {
    let _turn = under_load::acquire_cluster_permit();
    let fixture = TieringFixture::new();
    let mut layout = node_join::fast_rebalancing_layout();
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    let s3 = S3::start(&fixture);
    let mut cluster = layout.start();
    fixture.send(&cluster.insert[0], &AGES);
    let baseline = fixture.baseline_responses(&cluster.select[0]);
    // If the flags were set from the start, the old partitions could become read-only before their spans arrive.
    for node in &mut cluster.storage {
        assert!(node.stop().success());
        node.start_again_with_flags(&s3.flags());
    }
    fixture.wait_until_tiered(&cluster, &baseline);

    let select = &cluster.select[0];
    let by_id = format!("/select/jaeger/api/traces/{:032x}", LEAKY_TRACE + 1);
    eventually(|| {
        ensure(
            query_cost(select, &by_id)? == Some((1.0, 1.0)),
            query_cost(select, &by_id),
        )
    });
    assert_only_cold_queries_fail(&fixture, &s3, select);
    eventually(|| fixture.check(select, &baseline));
}
