//! Concurrent small requests share a WAL record, and each keeps its own outcome.
//!
//! The tests run on one thread, so all requests of a `join_all` are queued before their group is committed.

use super::Engine;
use crate::store::disk::families;
use crate::store::setup::environment::StoreEnvironment;
use crate::store::setup::failpoint::{Failpoint, FailpointConfig};
use crate::store::testing::*;
use bytes::Bytes;
use common_model::ids::{RequestId, TenantId};
use common_model::otlp::encode::protobuf;
use common_model::time::UnixNanos;
use common_plan::contract::{BatchWrite, SpanSink as _, WriteError};
use futures::FutureExt as _;
use futures::future::join_all;

/// Returns `count` requests of three spans each, which together contain the spans `0..3 * count`.
fn small_requests(count: u64) -> Vec<Bytes> {
    let request = |number| message("shop", spans(number * 3, 3, 2));
    (0..count).map(request).collect()
}

async fn write_concurrently(engine: &Engine, requests: &[Bytes]) -> Vec<Result<(), WriteError>> {
    join_all(requests.iter().map(|otlp| write(engine, otlp.clone()))).await
}

fn wal_records(engine: &Engine) -> usize {
    entries(engine, families::WAL).len()
}

#[tokio::test]
async fn concurrent_requests_share_one_record_and_are_deduplicated_after_a_restart() {
    for flags in [&[][..], &["--storage.walSync=interval"]] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), flags);
        let requests = small_requests(20);
        assert!(write_concurrently(&engine, &requests).await.iter().all(Result::is_ok));
        assert_eq!(wal_records(&engine), 1);
        assert_eq!(engine.stats().seen_requests, 20);
        assert_contains_exactly(&engine.view(), spans(0, 60, 2));
        drop(engine);

        let engine = open(dir.path(), flags);
        assert!(write_concurrently(&engine, &requests).await.iter().all(Result::is_ok));
        assert_eq!(engine.inner.context.counters.repeated_requests.get(), 20);
        assert_contains_exactly(&engine.view(), spans(0, 60, 2));
    }
}

#[tokio::test]
async fn invalid_request_does_not_fail_its_group() {
    let expired = spans(100, 1, 1).map(|span| TestSpan {
        start: UnixNanos(1),
        ..span
    });
    let requests = small_requests(2);
    // Its length prefix claims the next request, so the concatenation would be a valid message without that request's
    // spans.
    let mut truncated = vec![0x12_u8];
    prost::encoding::encode_varint(requests[1].len() as u64, &mut truncated);
    for bad in [
        message("shop", expired),
        Bytes::from_static(&[0x0a, 1, 0xff]),
        truncated.into(),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        let results = write_concurrently(&engine, &[requests[0].clone(), bad, requests[1].clone()]).await;
        assert!(
            matches!(results[..], [Ok(()), Err(WriteError::Invalid(_)), Ok(())]),
            "{results:?}"
        );
        assert_eq!(engine.stats().seen_requests, 2);
        assert_contains_exactly(&engine.view(), spans(0, 6, 2));
    }
}

#[tokio::test]
async fn tenants_get_separate_records() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let writes = (0..).zip(small_requests(5)).map(|(number, otlp)| {
        let tenant = TenantId(number % 2);
        engine.write(BatchWrite {
            tenant,
            request_id: RequestId::from_body(tenant, &otlp),
            otlp,
        })
    });
    assert!(join_all(writes).await.iter().all(Result::is_ok));
    let view = engine.view();
    let batches = view.batches().map(|head| (head.batch.tenant, head.batch.rows.len()));
    assert_eq!(batches.collect::<Vec<_>>(), [(TenantId(0), 9), (TenantId(1), 6)]);
}

#[tokio::test]
async fn retries_and_partial_spans_in_one_group_are_stored_once() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let [first, second, whole] = parts_and_whole(0);
    let requests = [&first, &second, &first].map(|part| Bytes::from(protobuf([part])));
    assert!(write_concurrently(&engine, &requests).await.iter().all(Result::is_ok));
    assert_eq!(engine.inner.context.counters.repeated_requests.get(), 1);
    assert_eq!(visible_spans(&engine.view()), [whole]);
}

#[tokio::test]
async fn a_group_is_committed_although_its_first_client_disconnects() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &[]);
    let requests = small_requests(2);
    assert!(write(&engine, requests[0].clone()).now_or_never().is_none());
    write(&engine, requests[1].clone()).await.unwrap();
    assert_eq!(engine.stats().seen_requests, 2);
    assert_contains_exactly(&engine.view(), spans(0, 6, 2));
}

#[tokio::test]
async fn a_crash_leaves_all_requests_of_a_group_or_none() {
    for (failpoint, stored) in [(Failpoint::BeforeWal, 0), (Failpoint::AfterWal, 4)] {
        let dir = tempfile::tempdir().unwrap();
        let failing = StoreEnvironment {
            failpoints: FailpointConfig::failing(failpoint, 1),
            ..environment()
        };
        let engine = open_with(dir.path(), &[], failing);
        let requests = small_requests(4);
        assert!(write_concurrently(&engine, &requests).await.iter().all(Result::is_err));
        drop(engine);

        let engine = open(dir.path(), &[]);
        assert_contains_exactly(&engine.view(), spans(0, stored * 3, 2));
        assert!(write_concurrently(&engine, &requests).await.iter().all(Result::is_ok));
        assert_eq!(engine.inner.context.counters.repeated_requests.get(), stored);
        assert_contains_exactly(&engine.view(), spans(0, 12, 2));
    }
}
