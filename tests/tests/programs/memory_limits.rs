//! Many concurrent heavy queries in a 1 GiB container on a host with many CPUs. They queue or are rejected, and no
//! process is OOM-killed. `VT_TEST_CPUS` sets the number of CPUs that the processes assume.

use super::bad_input::{PROTOBUF, span};
use super::memory_budget::peak_mib;
use prost::Message;
use std::ops::Range;
use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};
use tests::cgroup::MemoryCgroup;
use tests::load::{attribute, request_for_service};
use tests::process::{Client, Server, ServerBinary, ServerOptions, TEST_TIMEOUT};

const GIB: u64 = 1 << 30;
/// The default of `--memory.allowedPercent`.
const ALLOWED_PERCENT: u64 = 90;
const QUERIES: usize = 40;
/// Each query holds the strings of all spans, and copies of them. With this many spans a single query fits in memory,
/// but forty need several GiB.
const FITTING_SPANS: u64 = 10_000;
/// With this many spans (200 MB), not even a single query fits.
const TOTAL_SPANS: u64 = 50_000;
const STRING_LEN: usize = 4_000;
/// A long timeout, so that the speed of the machine does not matter.
const LONG_QUERY_TIMEOUT: &str = "--search.maxQueryDuration=5m";

/// A limit of 1 GiB for one process. The kernel enforces it if the host provides a cgroup. Otherwise the process gets
/// the budget that it would derive from that cgroup, and its peak memory shows whether it would have been killed.
struct MemoryLimit(Option<MemoryCgroup>);

impl MemoryLimit {
    fn new() -> Self {
        Self(MemoryCgroup::new(GIB))
    }

    fn options(&self, binary: ServerBinary) -> ServerOptions {
        let options = ServerOptions::for_binary(binary);
        match &self.0 {
            Some(group) => options.prefix(group.command_prefix()),
            None => options.flag(format!("--memory.allowedBytes={}", GIB * ALLOWED_PERCENT / 100)),
        }
    }

    fn assert_not_exceeded(&self, server: &Server) {
        if let Some(group) = &self.0 {
            assert_eq!(group.oom_kills(), 0, "{}", server.log());
        } else {
            let peak = peak_mib(server);
            assert!(peak < (GIB >> 20), "{peak} MiB");
        }
    }
}

/// Returns a thread count flag that makes a process assume many CPUs.
fn threads_flag(flag: &str) -> String {
    let cpus = std::env::var("VT_TEST_CPUS").unwrap_or_else(|_| "16".to_owned());
    format!("--{flag}={cpus}")
}

/// Sends spans with long strings that differ in their first bytes.
fn send_spans(client: &Client, ids: Range<u64>) {
    const SPANS_PER_REQUEST: u64 = 1_000;
    for first in ids.step_by(SPANS_PER_REQUEST as usize) {
        let spans = (first..first + SPANS_PER_REQUEST).map(|id| {
            let mut span = span(id + 1);
            let text = format!("{id:08}{}", "x".repeat(STRING_LEN));
            let text = opentelemetry_proto::tonic::common::v1::any_value::Value::StringValue(text);
            span.attributes.push(attribute("text", text));
            span
        });
        let body = request_for_service("heavy", spans.collect()).encode_to_vec();
        let deadline = Instant::now() + TEST_TIMEOUT;
        loop {
            match client.post("/v1/traces", PROTOBUF, &body) {
                (200, _) => break,
                // Retry as real senders do: on a busy machine, blocks are written more slowly than this test sends.
                (429 | 503, _) if Instant::now() < deadline => thread::sleep(Duration::from_millis(200)),
                (status, response) => panic!("{status}: {response}"),
            }
        }
    }
}

/// Runs concurrent queries that group the spans by their `distinct_values` different strings. Returns the number that
/// succeeded. The others must fail with a reason.
fn run_concurrent_queries(client: &Client, queries: usize, distinct_values: u64) -> usize {
    let barrier = Barrier::new(queries);
    let run_query = || {
        barrier.wait();
        let (status, body) =
            client.get("/select/logsql/query?query=*|stats+by+(%22span_attr:text%22)+count()+n|stats+count()+texts");
        let has_reason = ["memory", "time limit"].iter().any(|reason| body.contains(reason));
        match status {
            200 => assert_eq!(body, format!("{{\"texts\":\"{distinct_values}\"}}\n")),
            _ => assert!(has_reason, "{status}: {body}"),
        }
        status
    };
    let statuses: Vec<u16> = thread::scope(|scope| {
        let handles: Vec<_> = (0..queries).map(|_| scope.spawn(run_query)).collect();
        handles
            .into_iter()
            .map(|handle| handle.join().expect("a response"))
            .collect()
    });
    println!("statuses with {distinct_values} distinct strings: {statuses:?}");
    statuses.into_iter().filter(|status| *status == 200).count()
}

/// First runs queries that fit in memory individually, then queries that do not.
fn run_heavy_queries(insert: &Client, select: &Client) {
    send_spans(insert, 0..FITTING_SPANS);
    let succeeded = run_concurrent_queries(select, QUERIES, FITTING_SPANS);
    assert!(succeeded > QUERIES / 2, "{succeeded} of {QUERIES} queries succeeded");
    // Under memory pressure, queries are rejected instead of queued. Each must succeed when it is retried alone.
    for _ in succeeded..QUERIES {
        assert_eq!(run_concurrent_queries(select, 1, FITTING_SPANS), 1, "a retry failed");
    }
    send_spans(insert, FITTING_SPANS..TOTAL_SPANS);
    run_concurrent_queries(select, tests::short_or_long(8, QUERIES), TOTAL_SPANS);
}

/// Asserts that no process has exceeded its limit and that the next query succeeds.
fn assert_healthy(client: &Client, limits: &[&MemoryLimit], servers: &[&Server]) {
    for (limit, server) in limits.iter().zip(servers) {
        limit.assert_not_exceeded(server);
        assert_eq!(server.get("/health").0, 200);
    }
    let count = client.get("/select/logsql/query?query=*|stats+count()+n");
    assert_eq!(count, (200, format!("{{\"n\":\"{TOTAL_SPANS}\"}}\n")));
}

#[test]
fn a_single_node_completes_most_heavy_queries() {
    let limit = MemoryLimit::new();
    let server = limit
        .options(ServerBinary::Single)
        .flag(threads_flag("storage.queryThreads"))
        .flag(LONG_QUERY_TIMEOUT)
        .start();
    run_heavy_queries(&server, &server);
    assert_healthy(&server, &[&limit], &[&server]);
}

#[test]
fn storage_and_select_nodes_complete_most_heavy_queries() {
    let storage_limit = MemoryLimit::new();
    let select_limit = MemoryLimit::new();
    let storage = storage_limit
        .options(ServerBinary::Storage)
        .flag("--replicationFactor=1")
        .flag(threads_flag("storage.queryThreads"))
        .start();
    let storage_flag = format!("--storageNode={}", storage.http_addr());
    let insert = ServerOptions::for_binary(ServerBinary::Insert)
        .flag(&storage_flag)
        .start();
    let select = select_limit
        .options(ServerBinary::Select)
        .flag(&storage_flag)
        .flag(threads_flag("search.queryThreads"))
        .flag(LONG_QUERY_TIMEOUT)
        .start();
    run_heavy_queries(&insert, &select);
    assert_healthy(&select, &[&storage_limit, &select_limit], &[&storage, &select]);
}
