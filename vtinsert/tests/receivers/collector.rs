//! Requests like those of the OpenTelemetry Collector: with a timeout, in large batches, and retried.

use crate::support::client::{self, PROTOBUF};
use crate::support::{TestReceiverNode, body, request, span};
use common_base::config::{ByteSize, Period};
use prost::Message as _;
use std::collections::BTreeSet;
use vtinsert::InsertConfig;

/// Returns the gRPC status and message. Unlike a gRPC library, it does not enforce the timeout itself.
async fn export_with_timeout(node: &TestReceiverNode) -> (String, String) {
    let message = body(1);
    let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    let headers = [("Content-Type", "application/grpc"), ("grpc-timeout", "2S")];
    let path = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
    let response = client::send(node.grpc, "POST", path, &headers, &frame).await;
    assert!(
        response.header("grpc-status-details-bin").is_some(),
        "no retry delay: {response:?}"
    );
    let header = |name| response.header(name).unwrap().to_owned();
    (header("grpc-status"), header("grpc-message"))
}

#[tokio::test]
async fn grpc_timeout_ends_writes_and_waits_with_a_retry_delay() {
    let node = TestReceiverNode::with_config(InsertConfig {
        insert_max_concurrent: 1,
        insert_max_queue_duration: Period::from_days(1),
        ..InsertConfig::default()
    })
    .await;
    node.sink.hold().await;
    let (status, message) = export_with_timeout(&node).await;
    assert!(status == "8" && message.contains("timeout"), "{status} {message}");

    // This request gets the only permit, so the first one has released it.
    let addr = node.http;
    let blocked = tokio::spawn(async move { client::post(addr, &[PROTOBUF], &body(2)).await });
    node.sink.wait_for_started(2).await;
    assert_eq!(export_with_timeout(&node).await.0, "8");
    node.sink.release();
    assert_eq!(blocked.await.unwrap().status, 200);
    assert_eq!(node.sink.spans().len(), 2);
}

#[tokio::test]
async fn large_batch_is_stored_in_slices_whose_ids_a_retry_repeats() {
    let node = TestReceiverNode::with_config(InsertConfig {
        max_unsliced_size: ByteSize::mib(8),
        ..InsertConfig::default()
    })
    .await;
    let mut spans: Vec<_> = (1..=100).map(span).collect();
    spans.iter_mut().for_each(|span| span.name = "x".repeat(100_000));
    let body = request(spans.clone()).encode_to_vec();
    assert_eq!(client::post(node.http, &[PROTOBUF], &body).await.status, 200);
    assert!(node.sink.spans() == spans);

    assert_eq!(client::post(node.http, &[PROTOBUF], &body).await.status, 200);
    let ids: Vec<_> = node.sink.batches().iter().map(|batch| batch.request_id).collect();
    assert_eq!(ids[..3], ids[3..]);
    assert_eq!(BTreeSet::from_iter(ids).len(), 3);
}
