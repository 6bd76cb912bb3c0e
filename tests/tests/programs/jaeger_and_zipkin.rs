//! The Jaeger, Zipkin and remote sampling ports of the real binary, as their clients use them.

use crate::trace_span_count;
use common_model::otlp::write::MessageWriter;
use prost::Message;
use serde_json::{Value, json};
use std::cell::Cell;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Instant;
use tests::cluster::ClusterLayout;
use tests::process::{Server, ServerOptions, TEST_TIMEOUT};
use tests::sample;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

/// Posts a body to one of the server's listeners. Returns the status and the response body.
pub(crate) fn post(server: &Server, listener: &str, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
    let client = tests::http::client();
    let url = format!("http://{}{path}", server.listener(listener));
    let response = client
        .post(url)
        .header("Content-Type", content_type)
        .body(body.to_vec())
        .send()
        .unwrap();
    (response.status().as_u16(), response.text().unwrap())
}

/// Calls a gRPC method whose request has only field 1: a string, or a message as bytes.
pub(crate) fn call_grpc<T: Message + Default + 'static>(
    server: &Server,
    listener: &str,
    method: &'static str,
    request: impl Message + 'static,
) -> Result<T, Status> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", server.listener(listener))).unwrap();
    runtime.block_on(async {
        let mut client = Grpc::new(endpoint.connect().await.unwrap());
        client.ready().await.unwrap();
        let method = PathAndQuery::from_static(method);
        let response = client.unary(Request::new(request), method, ProstCodec::default()).await;
        response.map(tonic::Response::into_inner)
    })
}

pub(crate) fn now_micros() -> u64 {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap();
    u64::try_from(now.as_micros()).unwrap()
}

/// Returns a Jaeger batch in Thrift binary encoding, with a process without tags and one span.
fn thrift_batch(trace: i64, name: &str) -> Vec<u8> {
    thrift_batch_with(trace, name, Vec::new())
}

/// Encodes an `i64` field in Thrift binary encoding.
pub(crate) fn thrift_i64_field(id: u8, number: i64) -> Vec<u8> {
    [&[10, 0, id][..], &number.to_be_bytes()].concat()
}

pub(crate) fn thrift_string_field(id: u8, text: &str) -> Vec<u8> {
    [&[11, 0, id, 0, 0, 0, text.len() as u8][..], text.as_bytes()].concat()
}

/// Like [`thrift_batch`], with additional span fields.
pub(crate) fn thrift_batch_with(trace: i64, name: &str, extra_fields: Vec<u8>) -> Vec<u8> {
    let process = [&[12, 0, 1][..], &thrift_string_field(1, "shop"), &[0]].concat();
    let span = [
        thrift_i64_field(1, trace),
        thrift_i64_field(2, 0),
        thrift_i64_field(3, 7),
        thrift_string_field(5, name),
        thrift_i64_field(8, i64::try_from(now_micros()).unwrap()),
        thrift_i64_field(9, 10),
        extra_fields,
        vec![0],
    ]
    .concat();
    [&process[..], &[15, 0, 2, 12, 0, 0, 0, 1], &span, &[0]].concat()
}

#[test]
fn jaeger_thrift_is_accepted_over_http() {
    let server = ServerOptions::default()
        .flag("--jaeger.httpListenAddr=127.0.0.1:0")
        .start();
    let send = |content_type, body: &[u8]| post(&server, "jaeger-http", "/api/traces", content_type, body);
    assert_eq!(
        send("application/x-thrift", &thrift_batch(0x1a, "GET /")),
        (202, String::new())
    );
    assert_eq!(
        send("application/vnd.apache.thrift.binary", &thrift_batch(0x1b, "GET /")).0,
        202
    );
    for trace in ["1a", "1b"] {
        assert_eq!(trace_span_count(&server, trace), 1, "{trace}");
    }
    for other in ["application/json", ""] {
        let (status, text) = send(other, b"{}");
        assert!(
            status == 400 && text.contains("application/x-thrift"),
            "{status}: {text}"
        );
    }
    let (status, text) = send("application/x-thrift", b"{}");
    assert!(
        status == 400 && text.contains("not a Jaeger Thrift batch"),
        "{status}: {text}"
    );
}

/// Encodes a protobuf span with this trace id and the fields that `write` adds.
fn protobuf_span(trace: u8, write: impl FnOnce(&mut MessageWriter)) -> Vec<u8> {
    let mut out = MessageWriter::default();
    out.bytes(1, &u128::from(trace).to_be_bytes());
    write(&mut out);
    out.finish()
}

#[test]
fn jaeger_and_zipkin_spans_are_accepted_over_grpc() {
    let server = ServerOptions::default()
        .flag("--jaeger.grpcListenAddr=127.0.0.1:0")
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .start();
    let jaeger = protobuf_span(0x1d, |out| {
        out.bytes(2, &[7; 8]);
        let time = out.open(6);
        out.varint(1, now_micros() / 1_000_000);
        out.close(time);
    });
    let mut batch = MessageWriter::default();
    batch.bytes(1, &jaeger);
    let post_spans = |batch: Vec<u8>| {
        let method = "/jaeger.api_v2.CollectorService/PostSpans";
        call_grpc::<()>(&server, "jaeger-grpc", method, batch)
    };
    post_spans(batch.finish()).unwrap();
    assert_eq!(trace_span_count(&server, "1d"), 1);
    let error = post_spans(b"\xff".to_vec()).unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument, "{error}");

    let zipkin = protobuf_span(0x1e, |out| {
        out.bytes(3, &[7; 8]);
        out.fixed64(6, now_micros());
    });
    call_grpc::<()>(&server, "zipkin", "/zipkin.proto3.SpanService/Report", zipkin).unwrap();
    assert_eq!(trace_span_count(&server, "1e"), 1);
}

pub(crate) fn wait_until(server: &Server, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "{}", server.log());
        std::thread::yield_now();
    }
}

/// Returns an `emitBatch` call to a Jaeger agent, in Thrift binary encoding.
fn agent_packet(trace: i64) -> Vec<u8> {
    agent_packet_with_name(trace, "GET /")
}

pub(crate) fn agent_packet_with_name(trace: i64, name: &str) -> Vec<u8> {
    [
        &b"\x80\x01\0\x04\0\0\0\x09emitBatch\0\0\0\0\x0c\0\x01"[..],
        &thrift_batch(trace, name),
        &[0],
    ]
    .concat()
}

#[test]
fn jaeger_udp_packets_are_accepted() {
    let server = ServerOptions::default()
        .flag("--jaeger.binaryListenAddr=127.0.0.1:0")
        .start();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket
        .send_to(&agent_packet(0x1c), server.listener("jaeger-agent"))
        .unwrap();
    wait_until(&server, || trace_span_count(&server, "1c") > 0);
}

#[test]
fn udp_packets_received_before_shutdown_are_stored() {
    const PACKETS: i64 = 100;
    let mut server = ServerOptions::default()
        .flag("--jaeger.binaryListenAddr=127.0.0.1:0")
        .start();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let agent = server.listener("jaeger-agent");
    let packets: Vec<Vec<u8>> = (1..=PACKETS).map(agent_packet).collect();
    for packet in &packets {
        socket.send_to(packet, agent).unwrap();
    }
    let status = server.stop();
    assert!(status.success(), "{status}:\n{}", server.log());
    server.start_again();
    let missing = (1..=PACKETS).filter(|trace| trace_span_count(&server, &format!("{trace:x}")) == 0);
    assert_eq!(missing.collect::<Vec<_>>(), [0; 0]);
}

#[test]
fn zipkin_clients_get_the_same_responses_as_from_zipkin() {
    let server = ServerOptions::default().flag("--zipkin.listenAddr=127.0.0.1:0").start();
    let send = |path, body: Value| post(&server, "zipkin", path, "application/json", body.to_string().as_bytes());
    let span = |id: &str| json!({ "traceId": "2a", "id": id, "name": "get", "timestamp": now_micros(), "duration": 5 });
    assert_eq!(
        send("/api/v2/spans", json!([span("1"), span("2")])),
        (202, String::new())
    );
    assert_eq!(send("/api/v1/spans", json!([span("3")])).0, 202);
    assert_eq!(send("/api/v2/spans", json!([])).0, 202);
    assert_eq!(post(&server, "zipkin", "/", "", b""), (202, String::new()));
    // The valid span is stored, and the invalid one is reported.
    let (status, text) = send("/api/v2/spans", json!([span("4"), span("x")]));
    assert!(status == 202 && text.contains("got \"x\""), "{status}: {text}");
    assert_eq!(trace_span_count(&server, "2a"), 4);
    let (status, text) = send("/api/v2/spans", json!([span("0")]));
    assert!(status == 400 && text.contains("span id"), "{status}: {text}");
}

#[test]
fn the_zipkin_port_allows_configured_cors_origins() {
    let server = ServerOptions::default()
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .flag("--http.corsOrigins=https://shop.example")
        .start();
    let client = tests::http::client();
    for (site, is_allowed) in [("https://shop.example", true), ("https://other.example", false)] {
        // Browsers send this preflight request before they post JSON.
        let request = client
            .request(
                reqwest::Method::OPTIONS,
                format!("http://{}/api/v2/spans", server.listener("zipkin")),
            )
            .header("origin", site)
            .header("access-control-request-method", "POST")
            .header("access-control-request-headers", "content-type");
        let response = request.body("{}").send().unwrap();
        let allowed = response.headers().get("access-control-allow-origin");
        assert_eq!(allowed.is_some(), is_allowed, "{site}");
    }
}

/// Requests a sampling strategy over HTTP, as SDKs do.
fn get_strategy(server: &Server, query: &str) -> (u16, String) {
    get(server, "sampling", &format!("/sampling{query}"))
}

fn get(server: &Server, listener: &str, path: &str) -> (u16, String) {
    let client = tests::http::client();
    let url = format!("http://{}{path}", server.listener(listener));
    let response = client.get(url).send().unwrap();
    (response.status().as_u16(), response.text().unwrap())
}

/// The fields of `SamplingStrategyResponse` that the tests need.
#[derive(Clone, PartialEq, Message)]
struct StrategyResponse {
    #[prost(message, optional, tag = "2")]
    probabilistic: Option<ProbabilisticStrategy>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct ProbabilisticStrategy {
    #[prost(double, tag = "1")]
    rate: f64,
}

#[test]
fn sampling_strategies_are_served_and_reloaded() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("strategies.json");
    let strategy = |rate: f64| json!({ "default_strategy": { "type": "probabilistic", "param": rate } }).to_string();
    std::fs::write(&file, strategy(0.25)).unwrap();
    let server = ServerOptions::default()
        .flag("--sampling.listenAddr=127.0.0.1:0")
        .flag("--jaeger.grpcListenAddr=127.0.0.1:0")
        .flag("--jaeger.httpListenAddr=127.0.0.1:0")
        .flag(format!("--sampling.strategiesFile={}", file.display()))
        .start();
    let expected_response = |rate: f64| {
        let response = json!({ "strategyType": "PROBABILISTIC", "probabilisticSampling": { "samplingRate": rate } });
        (200, response.to_string())
    };
    assert_eq!(get_strategy(&server, "?service=shop"), expected_response(0.25));
    // Older clients request the strategy from the collector port.
    assert_eq!(
        get(&server, "jaeger-http", "/api/sampling?service=shop"),
        expected_response(0.25)
    );
    let method = "/jaeger.api_v2.SamplingManager/GetSamplingStrategy";
    let over_grpc: StrategyResponse = call_grpc(&server, "jaeger-grpc", method, "shop".to_owned()).unwrap();
    assert_eq!(over_grpc.probabilistic, Some(ProbabilisticStrategy { rate: 0.25 }));
    for bad in ["", "?service=a&service=b"] {
        let expected = (400, "'service' parameter must be provided once\n".to_owned());
        assert_eq!(get_strategy(&server, bad), expected);
    }
    std::fs::write(&file, strategy(0.5)).unwrap();
    server.wait_for_log("reloaded the sampling strategies");
    assert_eq!(get_strategy(&server, "?service=shop"), expected_response(0.5));
}

/// Returns the adaptive sampling probability of the service's first operation, if the server knows the operation.
fn adaptive_probability(server: &Server) -> Option<f64> {
    let (status, text) = get_strategy(server, "?service=shop");
    assert_eq!(status, 200, "{text}");
    let response: Value = serde_json::from_str(&text).unwrap();
    let operations = &response["operationSampling"];
    assert_eq!(operations["defaultSamplingProbability"], 0.25, "{text}");
    let first = &operations["perOperationStrategies"][0];
    assert!(first.is_null() || first["operation"] == "operation-0", "{text}");
    first["probabilisticSampling"]["samplingRate"].as_f64()
}

/// Sends traces until the probability reaches 1, because the rate is below the target. Then checks that the probability
/// survives a restart.
fn check_adaptive_sampling(mut server: Server, contents: &Path) {
    assert_eq!(adaptive_probability(&server), None);
    let traces = Cell::new(0_u32);
    wait_until(&server, || {
        traces.set(traces.get() + 1);
        server.send_otlp_json(&sample::trace(&format!("{:032x}", traces.get()), "shop", 2));
        adaptive_probability(&server) == Some(1.0)
    });
    wait_until(&server, || {
        std::fs::read_to_string(contents).is_ok_and(|contents| contents.contains("\"probability\":1.0"))
    });
    server.stop();
    server.start_again();
    assert_eq!(adaptive_probability(&server), Some(1.0));
}

/// Writes a strategies file to `folder`, and returns the flags for a server that recalculates the probabilities every
/// second.
fn adaptive_sampling_flags(folder: &Path) -> Vec<String> {
    let adaptive = json!({ "adaptive": {
        "target_samples_per_second": 1_000_000, "initial_sampling_probability": 0.25, "calculation_interval": "1s",
    }});
    let file = folder.join("strategies.json");
    std::fs::write(&file, adaptive.to_string()).unwrap();
    let file = format!("--sampling.strategiesFile={}", file.display());
    vec!["--sampling.listenAddr=127.0.0.1:0".to_owned(), file]
}

#[test]
fn adaptive_sampling_counts_traces_received_by_other_insert_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let layout = ClusterLayout {
        storage: 1,
        insert: 2,
        insert_flags: adaptive_sampling_flags(folder.path()),
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(1).start();
    let [queried_node, receiving_node] = cluster.insert.as_slice() else {
        panic!("two insert nodes")
    };
    let traces = Cell::new(0_u32);
    wait_until(queried_node, || {
        traces.set(traces.get() + 1);
        receiving_node.send_otlp_json(&sample::trace(&format!("{:032x}", traces.get()), "shop", 2));
        adaptive_probability(queried_node) == Some(1.0)
    });
}

#[test]
fn probabilities_follow_the_stored_traces_and_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let flags = |probabilities_file: &Path| {
        let mut flags = adaptive_sampling_flags(folder.path());
        flags.push(format!("--sampling.probabilitiesFile={}", probabilities_file.display()));
        flags
    };
    let probabilities_file = path("single.json");
    let single = flags(&probabilities_file)
        .iter()
        .fold(ServerOptions::default(), ServerOptions::flag);
    check_adaptive_sampling(single.start(), &probabilities_file);

    let probabilities_file = path("cluster.json");
    let layout = ClusterLayout {
        storage: 1,
        insert_flags: flags(&probabilities_file),
        ..ClusterLayout::default()
    };
    let mut cluster = layout.replication_factor(1).start();
    check_adaptive_sampling(cluster.insert.remove(0), &probabilities_file);
}
