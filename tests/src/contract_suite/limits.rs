//! Invalid and empty writes, and canceled or expired queries.

use super::harness::{StoreHarness, TENANT, encode, search};
use super::spans::{noon, span, trace_id};
use bytes::Bytes;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, QueryError, WriteError};
use common_plan::query::{SpanFilter, TraceOrder};

pub async fn undecodable_request_is_rejected_entirely(harness: &StoreHarness) {
    let whole = encode(&[span(1, 1, noon()), span(2, 1, noon())]);
    for broken in [
        whole.slice(..whole.len() - 3),
        Bytes::from_static(b"\x0a\xff\xff"),
        Bytes::from_static(b"{}"),
    ] {
        let error = harness.send(TENANT, broken).await.unwrap_err();
        assert!(matches!(error, WriteError::Invalid(_)), "{error}");
    }
    assert_eq!(harness.by_id(&[trace_id(1), trace_id(2)]).await, []);
    harness.write(&[span(1, 1, noon())]).await;
    assert_eq!(harness.by_id(&[trace_id(1)]).await.len(), 1);
}

pub async fn empty_request_is_accepted(harness: &StoreHarness) {
    harness.send(TENANT, Bytes::new()).await.unwrap();
    harness.write(&[]).await;
    assert_eq!(harness.find(SpanFilter::All).await, Vec::<u128>::new());
}

pub async fn canceled_or_expired_query_fails(harness: &StoreHarness) {
    harness.write(&[span(1, 1, noon())]).await;
    let plan = || search(SpanFilter::All, TimeRange::ALL, 10, TraceOrder::Newest);
    let context = QueryContext::unlimited();
    context.cancel();
    let error = harness.try_query(plan(), context).await.unwrap_err();
    assert!(matches!(error, QueryError::Cancelled), "{error}");
    let expired = QueryContext::new(std::time::Duration::ZERO, usize::MAX);
    let error = harness.try_query(plan(), expired).await.unwrap_err();
    assert!(matches!(error, QueryError::DeadlineExceeded(_)), "{error}");
    assert_eq!(harness.traces(plan()).await.len(), 1);
}
