//! `--memory.allowedBytes`: the limits that follow from it, and the resident memory under overload.

use super::bad_input::{PROTOBUF, span};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use prost::Message;
use std::thread;
use tests::load::{attribute, request_for_service};
use tests::process::{Server, ServerBinary, ServerOptions};

const MIB: u64 = 1 << 20;
const BUDGET_FLAG: &str = "--memory.allowedBytes=512MiB";

fn limit_mib(server: &Server, consumer: &str) -> Option<u64> {
    let bytes = server.metric(&format!("vt_memory_limit_bytes{{consumer=\"{consumer}\"}}"))?;
    Some(bytes as u64 / MIB)
}

/// Returns the peak resident memory without the pages of the executable.
pub(super) fn peak_mib(server: &Server) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).expect("the process runs");
    let kib = |name: &str| -> u64 {
        let value = status.lines().find_map(|line| line.strip_prefix(name)).expect(name);
        value.trim_end_matches("kB").trim().parse().expect(name)
    };
    (kib("VmHWM:") - kib("RssFile:")) >> 10
}

/// Returns a request of 8 MB: 80 spans, each with a prompt that differs from all others.
fn large_request(number: u64) -> Vec<u8> {
    let spans = (number * 80..(number + 1) * 80).map(|id| {
        let mut span = span(id + 1);
        let prompt = format!("{id:09} ").repeat(10_000);
        span.attributes.push(attribute("prompt", Value::StringValue(prompt)));
        span
    });
    request_for_service("agent", spans.collect()).encode_to_vec()
}

#[test]
fn limits_are_shares_of_the_budget_unless_their_flags_are_set() {
    let single = ServerOptions::default()
        .flag(BUDGET_FLAG)
        .flag("--storage.maxHeadBytes=80MiB")
        .start();
    assert_eq!(single.metric("vt_memory_allowed_bytes"), Some((512 * MIB) as f64));
    for (consumer, mib) in [("requests", 64), ("heads", 80), ("caches", 64), ("queries", 105)] {
        assert_eq!(limit_mib(&single, consumer), Some(mib), "{consumer}");
    }
    assert!(single.get("/flags").1.contains("maxRequestSize=\"64MiB\""));
    let (status, body) = single.post("/v1/traces", "application/json", &vec![0; 65 << 20]);
    assert!(status == 413 && body.contains("larger than 64MiB"), "{status}: {body}");
    assert_eq!(
        single.metric(r#"vt_insert_requests_lost_total{reason="too large"}"#),
        Some(1.0)
    );

    let storage = ServerOptions::for_binary(ServerBinary::Storage)
        .flag(BUDGET_FLAG)
        .flag("--replicationFactor=1")
        .start();
    let frontend = |binary| {
        let storage_flag = format!("--storageNode={}", storage.http_addr());
        ServerOptions::for_binary(binary)
            .flag(BUDGET_FLAG)
            .flag(storage_flag)
            .start()
    };
    assert_eq!(limit_mib(&storage, "requests"), Some(64));
    assert_eq!(limit_mib(&storage, "heads"), Some(42));
    assert_eq!(limit_mib(&frontend(ServerBinary::Insert), "requests"), Some(128));
    assert_eq!(limit_mib(&frontend(ServerBinary::Select), "queries"), Some(230));
}

#[test]
fn large_concurrent_uploads_stay_within_the_budget() {
    let server = ServerOptions::default().flag(BUDGET_FLAG).start();
    let bodies: Vec<Vec<u8>> = (0..40).map(large_request).collect();
    let statuses: Vec<u16> = thread::scope(|scope| {
        let server = &server;
        let upload = |body| scope.spawn(move || server.post("/v1/traces", PROTOBUF, body).0);
        let uploads: Vec<_> = bodies.iter().map(Vec::as_slice).map(upload).collect();
        uploads
            .into_iter()
            .map(|upload| upload.join().expect("a response"))
            .collect()
    });
    assert!(
        statuses.iter().all(|status| matches!(status, 200 | 429)),
        "{statuses:?}"
    );
    let accepted = statuses.iter().filter(|status| **status == 200).count();
    let (_, count) = server.get("/select/logsql/query?query=*|stats+count()+n");
    assert!(accepted > 0);
    assert_eq!(count, format!("{{\"n\":\"{}\"}}\n", accepted * 80));
    let peak = peak_mib(&server);
    assert!(peak <= 512 * 85 / 100, "{peak} MiB");
}
