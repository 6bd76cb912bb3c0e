//! Input that must never be stored, crash the node or exhaust its memory. Each case must get a clear status, and a
//! valid request must be accepted right afterwards.

use crate::support::client::{self, JSON, PATH, PROTOBUF, RawHttpResponse, post};
use crate::support::{Span, TestReceiverNode, attribute, body, request, span};
use common_base::config::{ByteSize, Period};
use common_base::rpc_status::RpcStatus;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use prost::Message;
use serde_json::json;
use std::io::Write;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use vtinsert::InsertConfig;

fn error_message(reply: &RawHttpResponse) -> String {
    RpcStatus::decode(&reply.body[..])
        .unwrap_or_else(|error| panic!("{error}: {reply:?}"))
        .message
}

/// Asserts that the node has stored nothing so far and still accepts valid spans.
async fn assert_still_healthy(node: &TestReceiverNode) {
    assert!(node.sink.batches().is_empty());
    assert_eq!(post(node.http, &[PROTOBUF], &body(1)).await.status, 200);
    assert_eq!(node.sink.spans().len(), 1);
}

#[tokio::test]
async fn truncated_and_non_otlp_bodies_are_rejected() {
    let node = TestReceiverNode::start().await;
    let whole = body(3);
    for len in [1, 2, 10, whole.len() / 2, whole.len() - 1] {
        let reply = post(node.http, &[PROTOBUF], &whole[..len]).await;
        assert_eq!(reply.status, 400);
        assert!(
            error_message(&reply).contains("truncated protobuf message at byte"),
            "{}",
            error_message(&reply)
        );
    }
    for non_otlp in [&b"hello world"[..], b"{\"resourceSpans\":[]}", &[0xff; 100]] {
        let reply = post(node.http, &[PROTOBUF], non_otlp).await;
        assert_eq!(reply.status, 400);
        assert!(
            error_message(&reply).starts_with("not an OTLP protobuf trace request"),
            "{}",
            error_message(&reply)
        );
    }
    let hint = error_message(&post(node.http, &[PROTOBUF], b"{}").await);
    assert!(
        hint.ends_with("the body is JSON: send it with the content type application/json"),
        "{hint}"
    );
    for non_otlp in [&whole[..], b"", b"{\"resourceSpans\":[", b"null", b"\xff"] {
        let reply = post(node.http, &[JSON], non_otlp).await;
        assert_eq!((reply.status, &reply.json()["code"]), (400, &json!(3)));
    }
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn decompression_bombs_are_rejected() {
    let node = TestReceiverNode::start().await;
    let zeros = vec![0; 65 << 20];
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&zeros).unwrap();
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    zlib.write_all(&zeros).unwrap();
    let bombs = [
        ("gzip", gzip.finish().unwrap()),
        ("deflate", zlib.finish().unwrap()),
        ("zstd", zstd::bulk::compress(&zeros, 1).unwrap()),
        ("snappy", snap::raw::Encoder::new().compress_vec(&zeros).unwrap()),
    ];
    drop(zeros);
    for (encoding, bomb) in bombs {
        let reply = post(node.http, &[PROTOBUF, ("Content-Encoding", encoding)], &bomb).await;
        assert_eq!(reply.status, 413, "{encoding}");
        let expected = "the decompressed body is larger than 64MiB (--opentelemetry.traces.maxRequestSize): send smaller \
            batches, as with send_batch_max_size in the Collector";
        assert_eq!(error_message(&reply), expected, "{encoding}");
    }
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn corrupt_compressed_bodies_are_rejected() {
    let node = TestReceiverNode::start().await;
    for encoding in ["gzip", "deflate", "zstd", "snappy"] {
        for body in [
            &b"no archive"[..],
            b"\x1f\x8b\x08\x00",
            b"\x28\xb5\x2f\xfd\x00",
            b"\xff\xff\xff\xff\xff",
        ] {
            let reply = post(node.http, &[PROTOBUF, ("Content-Encoding", encoding)], body).await;
            assert_eq!(reply.status, 400, "{encoding} {body:?}: {}", error_message(&reply));
            assert!(error_message(&reply).starts_with(&format!("cannot decompress the {encoding} body: ")));
        }
    }
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn oversized_body_is_rejected() {
    let node = TestReceiverNode::start().await;
    let expected = "the body is larger than 64MiB (--opentelemetry.traces.maxRequestSize): send smaller \
            batches, as with send_batch_max_size in the Collector";
    // The whole body is sent before the response is read.
    let reply = post(node.http, &[PROTOBUF], &vec![0; 100 << 20]).await;
    assert_eq!((reply.status, error_message(&reply).as_str()), (413, expected));
    // A client that sends `Expect: 100-continue` is rejected before it sends the body.
    let headers = [PROTOBUF, ("Content-Length", "104857600"), ("Expect", "100-continue")];
    let reply = client::read_response(client::open(node.http, "POST", PATH, &headers).await).await;
    assert_eq!((reply.status, error_message(&reply).as_str()), (413, expected));
    // Without a declared length, the limit is detected while reading.
    let mut stream = client::open(node.http, "POST", PATH, &[PROTOBUF, ("Transfer-Encoding", "chunked")]).await;
    let mut chunk = b"100000\r\n".to_vec();
    chunk.resize(chunk.len() + 0x10_0000, 0);
    chunk.extend(b"\r\n");
    for _ in 0..100 {
        stream.write_all(&chunk).await.unwrap();
    }
    stream.write_all(b"0\r\n\r\n").await.unwrap();
    let reply = client::read_response(stream).await;
    assert_eq!((reply.status, error_message(&reply).as_str()), (413, expected));
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn size_limit_is_configurable_and_exact() {
    let good = body(2);
    let config = |size: usize| InsertConfig {
        insert_max_request_size: ByteSize::new(size as u64),
        ..InsertConfig::default()
    };
    let node = TestReceiverNode::with_config(config(good.len())).await;
    assert_eq!(post(node.http, &[PROTOBUF], &good).await.status, 200);
    let node = TestReceiverNode::with_config(config(good.len() - 1)).await;
    assert_eq!(post(node.http, &[PROTOBUF], &good).await.status, 413);
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn spans_with_invalid_ids_or_start_times_are_rejected() {
    let node = TestReceiverNode::start().await;
    let day = 86_400_000_000_000;
    let broken: Vec<_> = (1..)
        .zip([
            |s: &mut Span| s.trace_id.clear(),
            |s: &mut Span| s.trace_id = vec![0; 16],
            |s: &mut Span| s.trace_id.push(1),
            |s: &mut Span| s.span_id.clear(),
            |s: &mut Span| s.span_id = vec![0; 8],
            |s: &mut Span| s.parent_span_id = vec![1; 16],
            |s: &mut Span| s.start_time_unix_nano = 0,
            |s: &mut Span| s.start_time_unix_nano -= 8 * 86_400_000_000_000,
            |s: &mut Span| s.start_time_unix_nano += 3 * 86_400_000_000_000,
            |s: &mut Span| s.start_time_unix_nano = u64::MAX,
        ])
        .map(|(id, corrupt)| {
            let mut span = span(id);
            corrupt(&mut span);
            span
        })
        .collect();
    let mut late = span(100);
    late.start_time_unix_nano -= 6 * day;
    late.end_time_unix_nano = u64::MAX;
    let mut backwards = span(101);
    backwards.end_time_unix_nano = 0;
    let kept = [late, backwards];
    let reply = post(
        node.http,
        &[PROTOBUF],
        &request([&broken[..], &kept].concat()).encode_to_vec(),
    )
    .await;
    assert_eq!(reply.status, 200);
    let text = reply.text();
    for reason in [
        "3 spans: trace id must be 16 bytes, not zero",
        "2 spans: span id must be 8 bytes, not zero",
        "1 span: parent span id must be 8 bytes or absent",
        "1 span: start time is older than --retentionPeriod",
        "1 span: start time is in 1970",
        "2 spans: start time is later than --futureRetention allows",
    ] {
        assert!(text.contains(reason), "{text}");
    }
    assert_eq!(node.sink.spans(), kept);
}

#[tokio::test]
async fn attribute_limit_is_exact() {
    let span_with_attributes = |count: u64| {
        let mut span = span(count);
        span.attributes = (0..count)
            .map(|i| attribute(&format!("key {i}"), Value::IntValue(1)))
            .collect();
        span
    };
    let node = TestReceiverNode::start().await;
    let at_limit = span_with_attributes(10_000);
    let over_limit = span_with_attributes(10_001);
    let reply = post(
        node.http,
        &[PROTOBUF],
        &request(vec![over_limit, at_limit.clone()]).encode_to_vec(),
    )
    .await;
    assert_eq!(reply.status, 200);
    assert!(
        reply
            .text()
            .contains("1 span: more attributes than --insert.maxAttributesPerSpan"),
        "{}",
        reply.text()
    );
    assert_eq!(node.sink.spans(), [at_limit]);
}

#[tokio::test]
async fn slow_body_times_out() {
    let config = InsertConfig {
        insert_read_timeout: Period::from_millis(500),
        ..InsertConfig::default()
    };
    let node = TestReceiverNode::with_config(config).await;
    let mut stream = client::open(node.http, "POST", PATH, &[PROTOBUF, ("Content-Length", "1000")]).await;
    stream.write_all(&body(1)[..10]).await.unwrap();
    let reply = client::read_response(stream).await;
    // Exporters retry after this status.
    assert_eq!(reply.status, 504);
    assert_eq!(
        error_message(&reply),
        "the request body was not received within 500ms (--insert.readTimeout)"
    );
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn slow_body_is_accepted_without_a_read_timeout() {
    let config = InsertConfig {
        insert_read_timeout: Period::from_millis(0),
        ..InsertConfig::default()
    };
    let node = TestReceiverNode::with_config(config).await;
    let body = body(1);
    let headers = [PROTOBUF, ("Transfer-Encoding", "chunked")];
    let mut stream = client::open(node.http, "POST", PATH, &headers).await;
    tokio::time::sleep(Duration::from_millis(100)).await;
    let chunk = [format!("{:x}\r\n", body.len()).as_bytes(), &body, b"\r\n0\r\n\r\n"].concat();
    stream.write_all(&chunk).await.unwrap();
    assert_eq!(client::read_response(stream).await.status, 200);
}

#[tokio::test]
async fn client_disconnect_stores_nothing() {
    let node = TestReceiverNode::start().await;
    let mut stream = client::open(node.http, "POST", PATH, &[PROTOBUF, ("Content-Length", "1000")]).await;
    stream.write_all(&body(1)[..10]).await.unwrap();
    stream.shutdown().await.unwrap();
    // The response, if any, does not matter as long as the connection is closed.
    let mut rest = Vec::new();
    let _ = stream.read_to_end(&mut rest).await;
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn many_empty_resources_and_spans_are_handled() {
    let node = TestReceiverNode::start().await;
    let groups = request(vec![]).encode_to_vec().repeat(100_000);
    assert_eq!(post(node.http, &[PROTOBUF], &groups).await.status, 200);
    let empty_spans = b"\x12\x00".repeat(500_000);
    let mut scope = Vec::new();
    prost::encoding::bytes::encode(2, &empty_spans, &mut scope);
    let mut body = Vec::new();
    prost::encoding::bytes::encode(1, &scope, &mut body);
    let reply = post(node.http, &[PROTOBUF], &body).await;
    assert!(
        reply
            .text()
            .contains("500000 spans: trace id must be 16 bytes, not zero"),
        "{}",
        reply.text()
    );
    let json = format!(
        r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}{{}}]}}]}}]}}"#,
        "{},".repeat(500_000)
    );
    let reply = post(node.http, &[JSON], json.as_bytes()).await;
    assert_eq!(reply.json()["partialSuccess"]["rejectedSpans"], json!("500001"));
    assert_still_healthy(&node).await;
}

#[tokio::test]
async fn unknown_fields_are_reported_and_rejected_if_there_are_no_spans() {
    let node = TestReceiverNode::start().await;
    let mut request = serde_json::to_value(request(vec![span(1)])).unwrap();
    request["resourceSpans"][0]["scopeSpans"][0]["spans"][0]["tags"] = json!({"a": 1});
    let reply = post(node.http, &[JSON], request.to_string().as_bytes()).await;
    let warning = "left out: resourceSpans[0].scopeSpans[0].spans[0]: unknown field \"tags\"";
    let expected = json!({ "partialSuccess": { "rejectedSpans": "0", "errorMessage": warning } });
    assert_eq!((reply.status, reply.json()), (200, expected));
    assert_eq!(node.sink.spans().len(), 1);
    let json = post(node.http, &[JSON], br#"{"spans":[{"traceId":"1"}]}"#).await;
    assert_eq!(json.status, 400);
    assert!(
        json.text().contains("it contains no spans; unknown field"),
        "{}",
        json.text()
    );
    let protobuf = post(node.http, &[PROTOBUF], b"\x12\x02\x08\x01").await;
    assert_eq!(protobuf.status, 400);
    assert!(
        protobuf.text().contains("it contains no spans; unknown field 2"),
        "{}",
        protobuf.text()
    );
    for empty in [
        &b"{}"[..],
        br#"{"resourceSpans":[]}"#,
        br#"{"resourceSpans":[{"scopeSpans":[{}]}]}"#,
    ] {
        let reply = post(node.http, &[JSON], empty).await;
        assert_eq!((reply.status, reply.text().as_str()), (200, "{}"));
    }
}
