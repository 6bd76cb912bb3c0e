//! Tests of OTLP/gRPC over real sockets, using tonic's client and manually built frames.

use crate::support::{self, TestReceiverNode, body, request, span};
use common_base::config::{ByteSize, Period};
use common_base::rpc_status::{RetryInfo, RpcStatus};
use common_model::ids::TenantId;
use common_plan::contract::WriteError;
use http_body_util::{BodyExt, Full};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use prost::Message;
use std::time::Duration;
use tonic::codec::CompressionEncoding;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use vtinsert::InsertConfig;

async fn channel(node: &TestReceiverNode) -> Channel {
    Endpoint::from_shared(format!("http://{}", node.grpc))
        .unwrap()
        .connect()
        .await
        .unwrap()
}

async fn client(node: &TestReceiverNode) -> TraceServiceClient<Channel> {
    TraceServiceClient::new(channel(node).await)
}

#[tokio::test]
async fn spans_reach_the_sink_unchanged_with_any_compression() {
    let node = TestReceiverNode::start().await;
    let request = request((1..500).map(span).collect());
    let client = client(&node).await;
    for mut client in [
        client.clone(),
        client.clone().send_compressed(CompressionEncoding::Gzip),
        client.send_compressed(CompressionEncoding::Zstd),
    ] {
        assert_eq!(
            client
                .export(request.clone())
                .await
                .unwrap()
                .into_inner()
                .partial_success,
            None
        );
    }
    let batches = node.sink.batches();
    assert_eq!(batches.len(), 3);
    assert!(
        batches
            .iter()
            .all(|batch| batch.otlp == request.encode_to_vec() && batch.tenant == TenantId::default())
    );
    assert_eq!(batches[0].request_id, batches[1].request_id);
}

#[tokio::test]
async fn tenants_come_from_metadata() {
    let node = TestReceiverNode::start().await;
    let mut request = Request::new(request(vec![span(1)]));
    request.metadata_mut().insert("accountid", "3".parse().unwrap());
    request.metadata_mut().insert("projectid", "4".parse().unwrap());
    client(&node).await.export(request).await.unwrap();
    assert_eq!(node.sink.batches()[0].tenant, TenantId::new(3, 4));
    let mut bad = Request::new(support::request(vec![]));
    bad.metadata_mut().insert("accountid", "x".parse().unwrap());
    assert_eq!(
        client(&node).await.export(bad).await.unwrap_err().code(),
        Code::InvalidArgument
    );
}

#[tokio::test]
async fn bad_spans_are_counted_and_the_others_stored() {
    let node = TestReceiverNode::start().await;
    let mut bad = span(1);
    bad.trace_id.pop();
    let response = client(&node)
        .await
        .export(request(vec![bad, span(2)]))
        .await
        .unwrap()
        .into_inner();
    let partial = response.partial_success.unwrap();
    assert_eq!(partial.rejected_spans, 1);
    assert_eq!(partial.error_message, "1 span: trace id must be 16 bytes, not zero");
    assert_eq!(node.sink.spans().len(), 1);
}

/// Returns the retry delay from the details of a status.
fn retry_delay(status: &Status) -> Option<Duration> {
    let details = RpcStatus::decode(status.details()).unwrap();
    let info = RetryInfo::decode(&details.details.first()?.value[..])
        .unwrap()
        .retry_delay
        .unwrap();
    Some(Duration::new(info.seconds.unsigned_abs(), info.nanos.unsigned_abs()))
}

#[tokio::test]
async fn storage_errors_indicate_whether_and_when_to_retry() {
    let wait = Duration::from_millis(1200);
    let second = Some(Duration::from_secs(1));
    let cases = [
        (
            WriteError::Overloaded {
                reason: "r".into(),
                retry_after: wait,
            },
            Code::ResourceExhausted,
            Some(wait),
        ),
        (
            WriteError::ReadOnly {
                reason: "r".into(),
                retry_after: wait,
            },
            Code::ResourceExhausted,
            Some(wait),
        ),
        (WriteError::Unavailable("r".into()), Code::Unavailable, second),
        (WriteError::Storage("r".into()), Code::Unavailable, second),
        (WriteError::Invalid("r".into()), Code::InvalidArgument, None),
    ];
    let node = TestReceiverNode::start().await;
    let mut client = client(&node).await;
    for (error, code, retry) in cases {
        node.sink.fail(error.clone());
        let status = client.export(request(vec![span(1)])).await.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, error.to_string().as_str()));
        assert_eq!(retry_delay(&status), retry, "{error}");
    }
}

#[tokio::test]
async fn overload_returns_resource_exhausted_with_a_delay() {
    let node = TestReceiverNode::with_config(InsertConfig {
        insert_max_concurrent: 1,
        insert_max_queue_duration: Period::from_millis(20),
        ..InsertConfig::default()
    })
    .await;
    node.sink.hold().await;
    let mut one = client(&node).await;
    let mut two = client(&node).await;
    let sends = [&mut one, &mut two].map(|client| Box::pin(client.export(request(vec![span(1)]))));
    let (rejected, _, mut others) = futures::future::select_all(sends).await;
    let rejected = rejected.unwrap_err();
    assert_eq!(
        (rejected.code(), retry_delay(&rejected)),
        (Code::ResourceExhausted, Some(Duration::from_secs(1)))
    );
    node.sink.release();
    others.remove(0).await.unwrap();
}

#[tokio::test]
async fn health_check_reports_serving() {
    let node = TestReceiverNode::start().await;
    let mut health = HealthClient::new(channel(&node).await);
    for service in ["", "opentelemetry.proto.collector.trace.v1.TraceService"] {
        let response = health
            .check(HealthCheckRequest {
                service: service.into(),
            })
            .await
            .unwrap();
        assert_eq!(response.into_inner().status(), ServingStatus::Serving);
    }
    let unknown = health
        .check(HealthCheckRequest {
            service: "other".into(),
        })
        .await
        .unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
}

/// The response to a manually built call.
struct RawGrpcResponse {
    http: u16,
    code: Code,
    message: String,
    accept_encoding: Option<String>,
}

/// Sends `frame` as the body of a call.
async fn call(node: &TestReceiverNode, path: &str, headers: &[(&str, &str)], frame: Vec<u8>) -> RawGrpcResponse {
    let mut builder = axum::http::Request::post(format!("http://{}{path}", node.grpc));
    for (name, value) in headers {
        builder = builder.header(*name, *value);
    }
    let body = Full::from(frame).map_err(|never| match never {});
    let request = builder.body(tonic::body::Body::new(body)).unwrap();
    let mut channel = channel(node).await;
    let service = tower::ServiceExt::ready(&mut channel).await.unwrap();
    let response = tower::Service::call(service, request).await.unwrap();
    let (head, body) = response.into_parts();
    let collected = body.collect().await.unwrap();
    let trailers = collected.trailers().cloned().unwrap_or_default();
    let status = Status::from_header_map(&head.headers)
        .or_else(|| Status::from_header_map(&trailers))
        .unwrap_or_else(|| Status::unknown("no status"));
    RawGrpcResponse {
        http: head.status.as_u16(),
        code: status.code(),
        message: status.message().to_owned(),
        accept_encoding: head
            .headers
            .get("grpc-accept-encoding")
            .map(|value| value.to_str().unwrap().to_owned()),
    }
}

const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const GRPC: (&str, &str) = ("content-type", "application/grpc");

fn frame(flag: u8, message: &[u8]) -> Vec<u8> {
    let mut frame = vec![flag];
    frame.extend(u32::try_from(message.len()).unwrap().to_be_bytes());
    frame.extend(message);
    frame
}

#[tokio::test]
async fn bad_data_is_an_invalid_argument_and_never_internal() {
    let node = TestReceiverNode::with_config(InsertConfig {
        insert_max_request_size: ByteSize::mib(1),
        ..InsertConfig::default()
    })
    .await;
    let bomb = zstd::bulk::compress(&vec![0; 2 << 20], 1).unwrap();
    let whole = frame(0, &body(2));
    let cases = [
        (
            "not protobuf",
            "identity",
            frame(0, b"hello"),
            "not an OTLP protobuf trace request",
        ),
        ("cut message", "identity", frame(0, &body(2)[..50]), "truncated"),
        ("cut frame", "identity", whole[..50].to_vec(), "invalid gRPC frame"),
        ("no frame", "identity", vec![], "invalid gRPC frame"),
        (
            "two messages",
            "identity",
            [whole.clone(), whole].concat(),
            "invalid gRPC frame",
        ),
        (
            "corrupt gzip",
            "gzip",
            frame(1, b"\x1f\x8b\x08rest"),
            "cannot decompress the gzip body",
        ),
        (
            "corrupt zstd",
            "zstd",
            frame(1, b"hello"),
            "cannot decompress the zstd body",
        ),
        (
            "bomb",
            "zstd",
            frame(1, &bomb),
            "the decompressed body is larger than 1MiB",
        ),
        (
            "too large",
            "identity",
            frame(0, &vec![0; (1 << 20) + 1]),
            "the body is larger than 1MiB",
        ),
    ];
    for (name, encoding, frame, message) in cases {
        let response = call(&node, EXPORT, &[GRPC, ("grpc-encoding", encoding)], frame).await;
        assert_eq!(
            (response.http, response.code),
            (200, Code::InvalidArgument),
            "{name}: {}",
            response.message
        );
        assert!(response.message.contains(message), "{name}: {}", response.message);
    }
    assert!(node.sink.batches().is_empty());
}

#[tokio::test]
async fn other_signals_get_advice_on_disabling_the_exporter() {
    let node = TestReceiverNode::start().await;
    for (service, advice) in [
        ("metrics.v1.MetricsService", "set OTEL_METRICS_EXPORTER=none"),
        ("logs.v1.LogsService", "set OTEL_LOGS_EXPORTER=none"),
    ] {
        let path = format!("/opentelemetry.proto.collector.{service}/Export");
        let response = call(&node, &path, &[GRPC], frame(0, b"")).await;
        assert_eq!(response.code, Code::Unimplemented);
        assert!(response.message.contains(advice), "{}", response.message);
    }
}

#[tokio::test]
async fn logs_service_accepts_genai_events() {
    let node = TestReceiverNode::start().await;
    let path = "/opentelemetry.proto.collector.logs.v1.LogsService/Export";
    let response = call(&node, path, &[GRPC], frame(0, &crate::logs::protobuf_logs_request())).await;
    assert_eq!(response.code, Code::Ok, "{}", response.message);
    assert_eq!(node.sink.spans()[0].events[0].name, "gen_ai.choice");
}

#[tokio::test]
async fn load_balancer_health_check_gets_unimplemented() {
    let node = TestReceiverNode::start().await;
    let response = call(&node, "/AWS.ALB/healthcheck", &[GRPC], vec![]).await;
    assert_eq!((response.http, response.code), (200, Code::Unimplemented));
}

#[tokio::test]
async fn unknown_methods_content_types_and_encodings_are_rejected() {
    let node = TestReceiverNode::start().await;
    let good = frame(0, &body(1));
    let method = call(&node, &EXPORT.replace("Export", "Import"), &[GRPC], good.clone()).await;
    assert_eq!(method.code, Code::Unimplemented);
    let encoding = call(&node, EXPORT, &[GRPC, ("grpc-encoding", "br")], good.clone()).await;
    assert_eq!(encoding.code, Code::Unimplemented);
    let accepted = "gzip,zstd,snappy,deflate,identity,lz4,zlib";
    assert_eq!(encoding.accept_encoding.as_deref(), Some(accepted));
    let not_grpc = call(&node, EXPORT, &[("content-type", "application/json")], good.clone()).await;
    assert_eq!(not_grpc.http, 415);
    let proto = call(&node, EXPORT, &[("content-type", "application/grpc+proto")], good).await;
    assert_eq!(proto.code, Code::Ok);
    assert_eq!(node.sink.spans().len(), 1);
}
