//! Requests that the real program must refuse and survive: every case has a clear status, memory stays bounded, nothing panics,
//! and what was good is stored.

use opentelemetry_proto::tonic::common::v1::{AnyValue, ArrayValue, KeyValue, KeyValueList, any_value::Value};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use std::io::{Read, Write};
use tests::load::{self, Random, attribute, request_of};
use tests::process::{PATIENCE, Server};
use ureq::SendBody;

pub(super) const PROTOBUF: &str = "application/x-protobuf";
pub(super) const JSON: &str = "application/json";
pub(super) const MIB: usize = 1 << 20;
/// Far below what the bad requests of these tests would need if they were taken as they come.
const MOST_MEMORY_KIB: u64 = 600 << 10;
pub(super) const DAY: u64 = 86_400_000_000_000;

pub(super) struct Reply {
    pub(super) status: u16,
    retry_after: Option<String>,
    /// `google.rpc.Status` and partial successes have their texts in them, be they protobuf or JSON
    text: String,
}

fn send(server: &Server, headers: &[(&str, &str)], body: SendBody) -> Reply {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let agent = config.timeout_global(Some(PATIENCE)).build().new_agent();
    let request = agent.post(server.url("/v1/traces"));
    let request = headers
        .iter()
        .fold(request, |request, (name, value)| request.header(*name, *value));
    let mut answer = request.send(body).expect("an answer");
    let retry_after = answer.headers().get("retry-after");
    Reply {
        status: answer.status().as_u16(),
        retry_after: retry_after.map(|value| value.to_str().expect("text").to_owned()),
        text: String::from_utf8_lossy(&answer.body_mut().read_to_vec().expect("a body")).into_owned(),
    }
}

pub(super) fn post(server: &Server, content_type: &str, body: &[u8]) -> Reply {
    send(
        server,
        &[("Content-Type", content_type)],
        SendBody::from_reader(&mut &*body),
    )
}

/// Posts spans, some of which are bad, and asserts that the answer says so.
pub(super) fn post_spans(server: &Server, spans: &[Span], rejections: &[&str]) {
    let reply = post(
        server,
        PROTOBUF,
        &request_of("bad-input", spans.to_vec()).encode_to_vec(),
    );
    assert_eq!(reply.status, 200, "{}", reply.text);
    for rejection in rejections {
        assert!(
            reply.text.contains(rejection),
            "{rejection:?} is not said: {:?}",
            reply.text
        );
    }
    assert_eq!(reply.text.is_empty(), rejections.is_empty(), "{}", reply.text);
}

pub(super) fn refused(reply: &Reply, status: u16, text: &str) {
    assert_eq!(reply.status, status, "{}", reply.text);
    assert!(reply.text.contains(text), "{text:?} is not said: {:?}", reply.text);
}

/// A good span, alone in its trace.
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

/// The spans of the trace of `span(id)`.
pub(super) fn stored(server: &Server, id: u64) -> Vec<serde_json::Value> {
    let (status, body) = server.get(&format!("/select/jaeger/api/traces/{id:032x}"));
    match status {
        404 => Vec::new(),
        200 => {
            let answer: serde_json::Value = serde_json::from_str(&body).expect("JSON");
            answer["data"][0]["spans"].as_array().expect("spans").clone()
        }
        _ => panic!("status {status}: {body}"),
    }
}

/// The spans of these ids are stored, those and no others of the service are found, in heads, in blocks, and after a
/// crash; the server takes good spans, has stayed small and has nothing to complain of.
pub(super) fn assert_unharmed(mut server: Server, ids: &[u64]) {
    post_spans(&server, &[span(u64::MAX)], &[]);
    let all = [ids, &[u64::MAX]].concat();
    assert_stored(&server, &all);
    let (status, body) = server.post("/internal/force_flush", "", b"");
    assert_eq!(status, 200, "{body}");
    assert_stored(&server, &all);
    assert_eq!(server.get("/health").0, 200);
    let peak = peak_memory_kib(&server);
    println!("peak memory: {peak} KiB");
    assert!(peak < MOST_MEMORY_KIB, "{peak} KiB of memory");
    assert_log_is_clean(&server);
    server.kill();
    server.start_again();
    assert_stored(&server, &all);
    assert_log_is_clean(&server);
}

fn assert_stored(server: &Server, ids: &[u64]) {
    for id in ids {
        assert_eq!(stored(server, *id).len(), 1, "span {id:x}");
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
    assert_eq!(line, None, "in the log");
}

fn peak_memory_kib(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("status of the process");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|rest| rest.trim().strip_suffix(" kB")).expect("VmHWM");
    kib.trim().parse().expect("a number")
}

#[test]
fn truncated_and_foreign_bodies() {
    let server = Server::new();
    let whole = request_of("bad-input", (100..130).map(span).collect()).encode_to_vec();
    for cut in (1..whole.len()).step_by(97) {
        refused(
            &post(&server, PROTOBUF, &whole[..cut]),
            400,
            "truncated protobuf message at byte",
        );
    }
    for foreign in [&b"hello world"[..], b"{\"resourceSpans\":[]}", &[0xff; 100]] {
        refused(
            &post(&server, PROTOBUF, foreign),
            400,
            "not an OTLP protobuf trace request",
        );
    }
    for foreign in [&whole[..], b"", b"{\"resourceSpans\":[", b"null", b"[]", b"\xff"] {
        refused(&post(&server, JSON, foreign), 400, "not an OTLP JSON trace request");
    }
    refused(
        &post(&server, "text/plain", &whole),
        415,
        "unsupported content type \\\"text/plain\\\"",
    );
    // The answer reaches a client that sends all before it listens.
    refused(
        &post(&server, "text/plain", &vec![0; 20 * MIB]),
        415,
        "unsupported content type",
    );
    let brotli = [("Content-Type", PROTOBUF), ("Content-Encoding", "br")];
    refused(
        &send(&server, &brotli, SendBody::from_reader(&mut &*whole)),
        415,
        "unsupported content encoding \"br\"",
    );
    for encoding in ["gzip", "zstd", "snappy", "deflate", "lz4"] {
        let headers = [("Content-Type", PROTOBUF), ("Content-Encoding", encoding)];
        let reply = send(&server, &headers, SendBody::from_reader(&mut &b"no archive"[..]));
        refused(&reply, 400, &format!("cannot decompress the {encoding} body"));
    }
    assert_eq!(post(&server, PROTOBUF, b"").status, 200, "nothing is an empty request");
    assert_unharmed(server, &[]);
}

/// Bytes of a good request changed at random: understood or refused, and either way stored or not as a whole.
#[test]
fn damaged_bodies() {
    let server = Server::new();
    let seed = load::now();
    println!("seed {seed}");
    let mut random = Random::new(seed);
    let mut rich = span(7);
    rich.attributes = vec![
        attribute("text", Value::StringValue("x".repeat(200))),
        attribute("number", Value::IntValue(-1)),
        nested(5),
    ];
    let whole = request_of("damaged", vec![rich; 3]).encode_to_vec();
    for _ in 0..400 {
        let mut damaged = whole.clone();
        for _ in 0..=random.below(3) {
            let at = random.below(damaged.len() as u64) as usize;
            damaged[at] = random.below(256) as u8;
        }
        let reply = post(&server, PROTOBUF, &damaged);
        assert!([200, 400].contains(&reply.status), "{}: {}", reply.status, reply.text);
    }
    // Whatever names and services came of it: reading works.
    let end = (load::now() + 3 * DAY) / 1_000;
    for path in ["services", &format!("traces?start=0&end={end}&limit=10000")] {
        server.get_json(&format!("/select/jaeger/api/{path}"));
    }
    assert_unharmed(server, &[]);
}

fn bombs() -> Vec<(&'static str, Vec<u8>)> {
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
    // A gibibyte each, of members and frames that are within the limit alone.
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
fn compressed_bombs() {
    let server = Server::new();
    let bombs = bombs();
    let throw = |encoding: &str, bomb: &[u8]| {
        let headers = [("Content-Type", PROTOBUF), ("Content-Encoding", encoding)];
        send(&server, &headers, SendBody::from_reader(&mut &*bomb))
    };
    let too_large = "the decompressed body is larger than 64MiB (--opentelemetry.traces.maxRequestSize)";
    for (encoding, bomb) in &bombs {
        refused(&throw(encoding, bomb), 413, too_large);
    }
    std::thread::scope(|scope| {
        for (encoding, bomb) in bombs.iter().cycle().take(20) {
            scope.spawn(|| {
                let reply = throw(encoding, bomb);
                if reply.status == 429 {
                    refused(
                        &reply,
                        429,
                        "in-flight requests use too much memory (--insert.maxInflightBytes)",
                    );
                    assert_eq!(reply.retry_after.as_deref(), Some("1"));
                } else {
                    refused(&reply, 413, too_large);
                }
            });
        }
    });
    assert_unharmed(server, &[]);
}

#[test]
fn a_hundred_megabytes() {
    let server = Server::new();
    let expected = "the body is larger than 64MiB (--opentelemetry.traces.maxRequestSize)";
    let (length, headers) = ((100 * MIB).to_string(), ("Content-Type", PROTOBUF));
    let zeros = || std::io::repeat(0).take(100 * MIB as u64);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let declared = [headers, ("Content-Length", length.as_str())];
                refused(
                    &send(&server, &declared, SendBody::from_owned_reader(zeros())),
                    413,
                    expected,
                );
                refused(
                    &send(&server, &[headers], SendBody::from_owned_reader(zeros())),
                    413,
                    expected,
                );
            });
        }
    });
    assert_unharmed(server, &[]);
}

/// An attribute of arrays and maps in one another, `depth` of them.
pub(super) fn nested(depth: usize) -> KeyValue {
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
