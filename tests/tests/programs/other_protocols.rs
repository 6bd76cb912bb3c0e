//! Jaeger's and Zipkin's ports of the real program, as their clients meet them.

use crate::spans_of;
use common::otlp::write::MessageWriter;
use prost::Message;
use serde_json::{Value, json};
use std::cell::Cell;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Instant;
use tests::cluster::Layout;
use tests::process::{Options, PATIENCE, Server};
use tests::sample;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

/// Sends a body to one of the server's ports; answers with status and text.
pub(crate) fn post(server: &Server, listener: &str, path: &str, content_type: &str, body: &[u8]) -> (u16, String) {
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .build()
        .new_agent();
    let url = format!("http://{}{path}", server.listener(listener));
    let mut answer = agent.post(url).header("Content-Type", content_type).send(body).unwrap();
    (answer.status().as_u16(), answer.body_mut().read_to_string().unwrap())
}

/// Calls a method whose request has nothing but one field, the first: a text, or a message as bytes.
pub(crate) fn call<T: Message + Default + 'static>(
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
        let answer = client.unary(Request::new(request), method, ProstCodec::default()).await;
        answer.map(tonic::Response::into_inner)
    })
}

pub(crate) fn now_micros() -> u64 {
    let now = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap();
    u64::try_from(now.as_micros()).unwrap()
}

/// A batch of Jaeger in Thrift's binary form: a process without tags, and one span.
fn thrift_batch(trace: i64, name: &str) -> Vec<u8> {
    thrift_batch_with(trace, name, Vec::new())
}

/// A field in Thrift's binary form.
pub(crate) fn number(id: u8, number: i64) -> Vec<u8> {
    [&[10, 0, id][..], &number.to_be_bytes()].concat()
}

pub(crate) fn text(id: u8, text: &str) -> Vec<u8> {
    [&[11, 0, id, 0, 0, 0, text.len() as u8][..], text.as_bytes()].concat()
}

/// [`thrift_batch`] with more fields of the span.
pub(crate) fn thrift_batch_with(trace: i64, name: &str, more: Vec<u8>) -> Vec<u8> {
    let process = [&[12, 0, 1][..], &text(1, "shop"), &[0]].concat();
    let span = [
        number(1, trace),
        number(2, 0),
        number(3, 7),
        text(5, name),
        number(8, i64::try_from(now_micros()).unwrap()),
        number(9, 10),
        more,
        vec![0],
    ]
    .concat();
    [&process[..], &[15, 0, 2, 12, 0, 0, 0, 1], &span, &[0]].concat()
}

#[test]
fn jaegers_thrift_is_taken_over_http() {
    let server = Options::default().flag("--jaeger.httpListenAddr=127.0.0.1:0").start();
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
        assert_eq!(spans_of(&server, trace), 1, "{trace}");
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

/// A span of a trace, with the fields that `write` adds.
fn span_in_protobuf(trace: u8, write: impl FnOnce(&mut MessageWriter)) -> Vec<u8> {
    let mut out = MessageWriter::default();
    out.bytes(1, &u128::from(trace).to_be_bytes());
    write(&mut out);
    out.finish()
}

#[test]
fn calls_of_jaegers_and_zipkins_clients_are_answered() {
    let server = Options::default()
        .flag("--jaeger.grpcListenAddr=127.0.0.1:0")
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .start();
    let jaeger = span_in_protobuf(0x1d, |out| {
        out.bytes(2, &[7; 8]);
        let time = out.open(6);
        out.varint(1, now_micros() / 1_000_000);
        out.close(time);
    });
    let mut batch = MessageWriter::default();
    batch.bytes(1, &jaeger);
    let post_spans = |batch: Vec<u8>| {
        let method = "/jaeger.api_v2.CollectorService/PostSpans";
        call::<()>(&server, "jaeger-grpc", method, batch)
    };
    post_spans(batch.finish()).unwrap();
    assert_eq!(spans_of(&server, "1d"), 1);
    let refused = post_spans(b"\xff".to_vec()).unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");

    let zipkin = span_in_protobuf(0x1e, |out| {
        out.bytes(3, &[7; 8]);
        out.fixed64(6, now_micros());
    });
    call::<()>(&server, "zipkin", "/zipkin.proto3.SpanService/Report", zipkin).unwrap();
    assert_eq!(spans_of(&server, "1e"), 1);
}

pub(crate) fn until(server: &Server, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "{}", server.log());
        std::thread::yield_now();
    }
}

/// A call to an agent in Thrift's binary form.
fn packet(trace: i64) -> Vec<u8> {
    packet_named(trace, "GET /")
}

pub(crate) fn packet_named(trace: i64, name: &str) -> Vec<u8> {
    [
        &b"\x80\x01\0\x04\0\0\0\x09emitBatch\0\0\0\0\x0c\0\x01"[..],
        &thrift_batch(trace, name),
        &[0],
    ]
    .concat()
}

#[test]
fn jaegers_packets_are_taken() {
    let server = Options::default().flag("--jaeger.binaryListenAddr=127.0.0.1:0").start();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.send_to(&packet(0x1c), server.listener("jaeger-agent")).unwrap();
    until(&server, || spans_of(&server, "1c") > 0);
}

#[test]
fn packets_that_came_before_the_end_are_stored() {
    const PACKETS: i64 = 100;
    let mut server = Options::default().flag("--jaeger.binaryListenAddr=127.0.0.1:0").start();
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let agent = server.listener("jaeger-agent");
    let packets: Vec<Vec<u8>> = (1..=PACKETS).map(packet).collect();
    for packet in &packets {
        socket.send_to(packet, agent).unwrap();
    }
    let status = server.stop();
    assert!(status.success(), "{status}:\n{}", server.log());
    server.start_again();
    let missing = (1..=PACKETS).filter(|trace| spans_of(&server, &format!("{trace:x}")) == 0);
    assert_eq!(missing.collect::<Vec<_>>(), [0; 0]);
}

#[test]
fn zipkins_clients_are_answered_as_by_zipkin() {
    let server = Options::default().flag("--zipkin.listenAddr=127.0.0.1:0").start();
    let send = |path, body: Value| post(&server, "zipkin", path, "application/json", body.to_string().as_bytes());
    let span = |id: &str| json!({ "traceId": "2a", "id": id, "name": "get", "timestamp": now_micros(), "duration": 5 });
    assert_eq!(
        send("/api/v2/spans", json!([span("1"), span("2")])),
        (202, String::new())
    );
    assert_eq!(send("/api/v1/spans", json!([span("3")])).0, 202);
    assert_eq!(send("/api/v2/spans", json!([])).0, 202);
    assert_eq!(post(&server, "zipkin", "/", "", b""), (202, String::new()));
    // The good one is kept, the other is told of.
    let (status, text) = send("/api/v2/spans", json!([span("4"), span("x")]));
    assert!(status == 202 && text.contains("got \"x\""), "{status}: {text}");
    assert_eq!(spans_of(&server, "2a"), 4);
    let (status, text) = send("/api/v2/spans", json!([span("0")]));
    assert!(status == 400 && text.contains("span id"), "{status}: {text}");
}

#[test]
fn pages_of_named_sites_may_send_to_zipkins_port() {
    let server = Options::default()
        .flag("--zipkin.listenAddr=127.0.0.1:0")
        .flag("--http.corsOrigins=https://shop.example")
        .start();
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .build()
        .new_agent();
    for (site, is_allowed) in [("https://shop.example", true), ("https://other.example", false)] {
        // So browsers ask before they send JSON.
        let request = ureq::http::Request::builder()
            .method("OPTIONS")
            .uri(format!("http://{}/api/v2/spans", server.listener("zipkin")))
            .header("origin", site)
            .header("access-control-request-method", "POST")
            .header("access-control-request-headers", "content-type");
        let answer = agent.run(request.body("{}").unwrap()).unwrap();
        let allowed = answer.headers().get("access-control-allow-origin");
        assert_eq!(allowed.is_some(), is_allowed, "{site}");
    }
}

/// Asks as SDKs do, over HTTP.
fn ask(server: &Server, query: &str) -> (u16, String) {
    get(server, "sampling", &format!("/sampling{query}"))
}

fn get(server: &Server, listener: &str, path: &str) -> (u16, String) {
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .build()
        .new_agent();
    let url = format!("http://{}{path}", server.listener(listener));
    let mut answer = agent.get(url).call().unwrap();
    (answer.status().as_u16(), answer.body_mut().read_to_string().unwrap())
}

/// `SamplingStrategyResponse`, as far as it is needed.
#[derive(Clone, PartialEq, Message)]
struct Told {
    #[prost(message, optional, tag = "2")]
    probabilistic: Option<Probabilistic>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Probabilistic {
    #[prost(double, tag = "1")]
    rate: f64,
}

#[test]
fn sdks_are_told_how_much_to_sample_and_of_changes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("strategies.json");
    let strategy = |rate: f64| json!({ "default_strategy": { "type": "probabilistic", "param": rate } }).to_string();
    std::fs::write(&file, strategy(0.25)).unwrap();
    let server = Options::default()
        .flag("--sampling.listenAddr=127.0.0.1:0")
        .flag("--jaeger.grpcListenAddr=127.0.0.1:0")
        .flag("--jaeger.httpListenAddr=127.0.0.1:0")
        .flag(format!("--sampling.strategiesFile={}", file.display()))
        .start();
    let told = |rate: f64| {
        let answer = json!({ "strategyType": "PROBABILISTIC", "probabilisticSampling": { "samplingRate": rate } });
        (200, answer.to_string())
    };
    assert_eq!(ask(&server, "?service=shop"), told(0.25));
    // Older clients ask the collector.
    assert_eq!(get(&server, "jaeger-http", "/api/sampling?service=shop"), told(0.25));
    let method = "/jaeger.api_v2.SamplingManager/GetSamplingStrategy";
    let over_grpc: Told = call(&server, "jaeger-grpc", method, "shop".to_owned()).unwrap();
    assert_eq!(over_grpc.probabilistic, Some(Probabilistic { rate: 0.25 }));
    for bad in ["", "?service=a&service=b"] {
        let expected = (400, "'service' parameter must be provided once\n".to_owned());
        assert_eq!(ask(&server, bad), expected);
    }
    std::fs::write(&file, strategy(0.5)).unwrap();
    server.wait_for_log("reloaded the sampling strategies");
    assert_eq!(ask(&server, "?service=shop"), told(0.5));
}

/// What the first operation of a service is told, if it is known.
fn adapted(server: &Server) -> Option<f64> {
    let (status, text) = ask(server, "?service=shop");
    assert_eq!(status, 200, "{text}");
    let answer: Value = serde_json::from_str(&text).unwrap();
    let operations = &answer["operationSampling"];
    assert_eq!(operations["defaultSamplingProbability"], 0.25, "{text}");
    let first = &operations["perOperationStrategies"][0];
    assert!(first.is_null() || first["operation"] == "operation-0", "{text}");
    first["probabilisticSampling"]["samplingRate"].as_f64()
}

/// Sends traces until all of them are to be kept, as there may be more, and restarts the server.
fn follows_its_traces(mut server: Server, kept: &Path) {
    assert_eq!(adapted(&server), None);
    let traces = Cell::new(0_u32);
    until(&server, || {
        traces.set(traces.get() + 1);
        server.send_otlp_json(&sample::trace(&format!("{:032x}", traces.get()), "shop", 2));
        adapted(&server) == Some(1.0)
    });
    until(&server, || {
        std::fs::read_to_string(kept).is_ok_and(|kept| kept.contains("\"probability\":1.0"))
    });
    server.stop();
    server.start_again();
    assert_eq!(adapted(&server), Some(1.0));
}

/// Flags for a server that adapts probabilities each other second, by a file in `folder`.
fn adapting(folder: &Path) -> Vec<String> {
    let adaptive = json!({ "adaptive": {
        "target_samples_per_second": 1_000_000, "initial_sampling_probability": 0.25, "calculation_interval": "1s",
    }});
    let file = folder.join("strategies.json");
    std::fs::write(&file, adaptive.to_string()).unwrap();
    let file = format!("--sampling.strategiesFile={}", file.display());
    vec!["--sampling.listenAddr=127.0.0.1:0".to_owned(), file]
}

#[test]
fn insert_nodes_adapt_to_traces_that_others_took() {
    let folder = tempfile::tempdir().unwrap();
    let layout = Layout {
        storage: 1,
        insert: 2,
        insert_flags: adapting(folder.path()),
        ..Layout::default()
    };
    let cluster = layout.replication_factor(1).start();
    let [asked, sent_to] = cluster.insert.as_slice() else {
        panic!("two insert nodes")
    };
    let traces = Cell::new(0_u32);
    until(asked, || {
        traces.set(traces.get() + 1);
        sent_to.send_otlp_json(&sample::trace(&format!("{:032x}", traces.get()), "shop", 2));
        adapted(asked) == Some(1.0)
    });
}

#[test]
fn probabilities_follow_the_stored_traces_and_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let flags = |kept: &Path| {
        let mut flags = adapting(folder.path());
        flags.push(format!("--sampling.probabilitiesFile={}", kept.display()));
        flags
    };
    let kept = path("single.json");
    let single = flags(&kept).iter().fold(Options::default(), Options::flag);
    follows_its_traces(single.start(), &kept);

    let kept = path("cluster.json");
    let layout = Layout {
        storage: 1,
        insert_flags: flags(&kept),
        ..Layout::default()
    };
    let mut cluster = layout.replication_factor(1).start();
    follows_its_traces(cluster.insert.remove(0), &kept);
}
