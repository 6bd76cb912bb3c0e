//! Requests that the real binary must reject and survive. Every case gets a clear status, memory stays bounded, nothing
//! panics, and valid spans are stored.

use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use std::io::Write;
use tests::load::{self, Random, attribute, request_for_service};
use tests::process::Server;

pub(super) const PROTOBUF: &str = "application/x-protobuf";
pub(super) const JSON: &str = "application/json";
pub(super) const MIB: usize = 1 << 20;
/// Far below the memory that the invalid requests in these tests would need if they were processed without limits.
const MAX_MEMORY_KIB: u64 = 600 << 10;
pub(super) const DAY: u64 = 86_400_000_000_000;

pub(super) struct ExportReply {
    pub(super) status: u16,
    retry_after: Option<String>,
    /// The body, decoded lossily. It contains the message of a `google.rpc.Status` or a partial success, whether that
    /// is protobuf or JSON.
    text: String,
}

/// The body is chunked, unless `headers` declare its length.
fn send(server: &Server, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> ExportReply {
    let mut request = tests::http::client().post(server.url("/v1/traces"));
    if headers.iter().all(|(name, _)| *name != "Content-Length") {
        request = request.header("Transfer-Encoding", "chunked");
    }
    let request = headers
        .iter()
        .fold(request, |request, (name, value)| request.header(*name, *value));
    let response = request.body(body.into()).send().expect("a response");
    let retry_after = response.headers().get("retry-after");
    ExportReply {
        status: response.status().as_u16(),
        retry_after: retry_after.map(|value| value.to_str().expect("text").to_owned()),
        text: response.text().expect("a body"),
    }
}

pub(super) fn post(server: &Server, content_type: &str, body: &[u8]) -> ExportReply {
    send(server, &[("Content-Type", content_type)], body)
}

/// Posts spans, some of which may be invalid, and asserts that the response lists these rejections.
pub(super) fn post_spans(server: &Server, spans: &[Span], rejections: &[&str]) {
    let reply = post(
        server,
        PROTOBUF,
        &request_for_service("bad-input", spans.to_vec()).encode_to_vec(),
    );
    assert_eq!(reply.status, 200, "{}", reply.text);
    for rejection in rejections {
        assert!(
            reply.text.contains(rejection),
            "the response lacks {rejection:?}: {:?}",
            reply.text
        );
    }
    assert_eq!(reply.text.is_empty(), rejections.is_empty(), "{}", reply.text);
}

pub(super) fn assert_reply(reply: &ExportReply, status: u16, text: &str) {
    assert_eq!(reply.status, status, "{}", reply.text);
    assert!(
        reply.text.contains(text),
        "the response lacks {text:?}: {:?}",
        reply.text
    );
}

/// Returns a valid span that is the only one in its trace.
pub(super) fn span(id: u64) -> Span {
    Span {
        trace_id: u128::from(id).to_be_bytes().into(),
        span_id: id.to_be_bytes().into(),
        name: "good".into(),
        start_time_unix_nano: load::now(),
        end_time_unix_nano: load::now() + 1_000_000,
        ..Span::default()
    }
}

/// Returns the stored spans of the trace of `span(id)`.
pub(super) fn stored_spans(server: &Server, id: u64) -> Vec<serde_json::Value> {
    let (status, body) = server.get(&format!("/select/jaeger/api/traces/{id:032x}"));
    match status {
        404 => Vec::new(),
        200 => {
            let response: serde_json::Value = serde_json::from_str(&body).expect("JSON");
            response["data"][0]["spans"].as_array().expect("spans").clone()
        }
        _ => panic!("status {status}: {body}"),
    }
}

/// Asserts that the service has exactly the spans with these ids: in heads, in blocks and after a crash. Also asserts
/// that the server still accepts valid spans, has used little memory and has logged no errors.
pub(super) fn assert_healthy(mut server: Server, ids: &[u64]) {
    post_spans(&server, &[span(u64::MAX)], &[]);
    let all = [ids, &[u64::MAX]].concat();
    assert_stored(&server, &all);
    let (status, body) = server.post("/internal/force_flush", "", b"");
    assert_eq!(status, 200, "{body}");
    assert_stored(&server, &all);
    assert_eq!(server.get("/health").0, 200);
    let peak = peak_memory_kib(&server);
    println!("peak memory: {peak} KiB");
    assert!(peak < MAX_MEMORY_KIB, "{peak} KiB of memory");
    assert_log_is_clean(&server);
    server.kill();
    server.start_again();
    assert_stored(&server, &all);
    assert_log_is_clean(&server);
}

fn assert_stored(server: &Server, ids: &[u64]) {
    for id in ids {
        assert_eq!(stored_spans(server, *id).len(), 1, "span {id:x}");
    }
    let end = (load::now() + 3 * DAY) / 1_000;
    let path = format!("/select/jaeger/api/traces?service=bad-input&start=0&end={end}&limit=10000");
    let found = server.get_json(&path)["data"].as_array().expect("traces").len();
    assert_eq!(found, ids.len(), "traces by search");
}

pub(super) fn assert_log_is_clean(server: &Server) {
    let log = server.log();
    let line = log
        .lines()
        .find(|line| line.contains("ERROR") || line.contains("panicked"));
    assert_eq!(line, None, "unexpected log line");
}

fn peak_memory_kib(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("status of the process");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|rest| rest.trim().strip_suffix(" kB")).expect("VmHWM");
    kib.trim().parse().expect("a number")
}

#[test]
fn truncated_and_non_otlp_bodies_are_rejected() {
    let server = Server::new();
    let valid_body = request_for_service("bad-input", (100..130).map(span).collect()).encode_to_vec();
    for cut in (1..valid_body.len()).step_by(97) {
        assert_reply(
            &post(&server, PROTOBUF, &valid_body[..cut]),
            400,
            "truncated protobuf message at byte",
        );
    }
    for body in [&b"hello world"[..], b"{\"resourceSpans\":[]}", &[0xff; 100]] {
        assert_reply(
            &post(&server, PROTOBUF, body),
            400,
            "not an OTLP protobuf trace request",
        );
    }
    for body in [&valid_body[..], b"", b"{\"resourceSpans\":[", b"null", b"[]", b"\xff"] {
        assert_reply(&post(&server, JSON, body), 400, "not an OTLP JSON trace request");
    }
    assert_reply(
        &post(&server, "text/plain", &valid_body),
        415,
        "unsupported content type \\\"text/plain\\\"",
    );
    // The response also reaches a client that sends its whole body before it reads.
    assert_reply(
        &post(&server, "text/plain", &vec![0; 20 * MIB]),
        415,
        "unsupported content type",
    );
    let brotli = [("Content-Type", PROTOBUF), ("Content-Encoding", "br")];
    assert_reply(
        &send(&server, &brotli, &valid_body[..]),
        415,
        "unsupported content encoding \"br\"",
    );
    for encoding in ["gzip", "zstd", "snappy", "deflate", "lz4"] {
        let headers = [("Content-Type", PROTOBUF), ("Content-Encoding", encoding)];
        let reply = send(&server, &headers, "no archive");
        assert_reply(&reply, 400, &format!("cannot decompress the {encoding} body"));
    }
    assert_eq!(
        post(&server, PROTOBUF, b"").status,
        200,
        "an empty body is an empty request"
    );
    assert_healthy(server, &[]);
}

/// Changes random bytes of a valid request. The request is either accepted or rejected, and stored either as a whole or
/// not at all.
#[test]
fn corrupt_bodies_are_accepted_or_rejected_cleanly() {
    let server = Server::new();
    let seed = load::now();
    println!("seed {seed}");
    let mut random = Random::new(seed);
    let mut rich = span(7);
    rich.attributes = vec![
        attribute("text", Value::StringValue("x".repeat(200))),
        attribute("number", Value::IntValue(-1)),
        nested_attribute(5),
    ];
    let valid_body = request_for_service("damaged", vec![rich; 3]).encode_to_vec();
    for _ in 0..400 {
        let mut corrupt = valid_body.clone();
        for _ in 0..=random.below(3) {
            let offset = random.below(corrupt.len() as u64) as usize;
            corrupt[offset] = random.below(256) as u8;
        }
        let reply = post(&server, PROTOBUF, &corrupt);
        assert!([200, 400].contains(&reply.status), "{}: {}", reply.status, reply.text);
    }
    // Queries must work, whatever span and service names resulted.
    let end = (load::now() + 3 * DAY) / 1_000;
    for path in ["services", &format!("traces?start=0&end={end}&limit=10000")] {
        server.get_json(&format!("/select/jaeger/api/{path}"));
    }
    assert_healthy(server, &[]);
}

fn compression_bombs() -> Vec<(&'static str, Vec<u8>)> {
    let zeros = vec![0; 64 * MIB];
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&zeros).expect("gzip");
    let mut zlib = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut framed = snap::write::FrameEncoder::new(Vec::new());
    for _ in 0..2 {
        zlib.write_all(&zeros).expect("zlib");
        framed.write_all(&zeros).expect("snappy");
    }
    // A block that claims to be 4 GiB.
    let claim = b"\xff\xff\xff\xff\x0f\x00\x00".to_vec();
    // 1 GiB each, made of gzip members or zstd frames that are individually within the limit.
    let gzip = gzip.finish().expect("gzip").repeat(16);
    let zstd = zstd::bulk::compress(&zeros, 1).expect("zstd").repeat(16);
    let framed = framed.into_inner().expect("snappy");
    vec![
        ("gzip", gzip),
        ("zstd", zstd),
        ("deflate", zlib.finish().expect("zlib")),
        ("snappy", framed),
        ("snappy", claim),
    ]
}

#[test]
fn compression_bombs_are_rejected() {
    let server = Server::new();
    let bombs = compression_bombs();
    let send_bomb = |encoding: &str, bomb: &[u8]| {
        let headers = [("Content-Type", PROTOBUF), ("Content-Encoding", encoding)];
        send(&server, &headers, bomb)
    };
    let too_large = "the decompressed body is larger than 64MiB (--opentelemetry.traces.maxRequestSize)";
    for (encoding, bomb) in &bombs {
        assert_reply(&send_bomb(encoding, bomb), 413, too_large);
    }
    std::thread::scope(|scope| {
        for (encoding, bomb) in bombs.iter().cycle().take(20) {
            scope.spawn(|| {
                let reply = send_bomb(encoding, bomb);
                if reply.status == 429 {
                    assert_reply(
                        &reply,
                        429,
                        "in-flight requests use too much memory (--insert.maxInflightBytes)",
                    );
                    assert_eq!(reply.retry_after.as_deref(), Some("1"));
                } else {
                    assert_reply(&reply, 413, too_large);
                }
            });
        }
    });
    assert_healthy(server, &[]);
}

#[test]
fn a_hundred_megabyte_body_is_rejected() {
    let server = Server::new();
    let expected = "the body is larger than 64MiB (--opentelemetry.traces.maxRequestSize)";
    let length = (100 * MIB).to_string();
    let headers = ("Content-Type", PROTOBUF);
    let zeros = || vec![0_u8; 100 * MIB];
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let declared = [headers, ("Content-Length", length.as_str())];
                assert_reply(&send(&server, &declared, zeros()), 413, expected);
                assert_reply(&send(&server, &[headers], zeros()), 413, expected);
            });
        }
    });
    assert_healthy(server, &[]);
}

/// Returns an attribute of alternating arrays and maps, nested `depth` levels deep.
pub(super) fn nested_attribute(depth: usize) -> KeyValue {
    let wrap = |value: Value, n| {
        let value = AnyValue { value: Some(value) };
        match n % 2 {
            0 => Value::ArrayValue(ArrayValue { values: vec![value] }),
            _ => Value::KvlistValue(KeyValueList {
                values: vec![KeyValue {
                    key: "k".into(),
                    value: Some(value),
                    ..KeyValue::default()
                }],
            }),
        }
    };
    attribute("nested", (0..depth).fold(Value::IntValue(1), wrap))
}
