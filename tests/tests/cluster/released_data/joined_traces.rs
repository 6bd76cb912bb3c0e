//! Traces that a release has joined across blocks: its record of the blocks that share traces, and rollups with
//! intervals of 15 seconds that late spans have corrected. A build that misreads these would silently omit calls.

use super::{
    DAYS, LONG_RETENTION, RecordedRelease, check_responses, flush, query_lines, record_responses, test_releases_since,
    unpack, write_archives,
};
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;
use tests::process::{Server, ServerOptions};
use tests::wait::{ensure, eventually};
use url::form_urlencoded::Serializer;

const FIXTURE: &str = "single-joined";
/// A store saves its record only after it has joined 4,096 traces.
const TRACES: u64 = 4_200;
/// The client spans of the traces from this one on are late.
const FIRST_LATE_TRACE: u64 = 4_000;
const CLIENT: u8 = 3;
const SERVER: u8 = 2;

fn options(data_dir: &Path) -> ServerOptions {
    ServerOptions::default()
        .data_dir(data_dir)
        .flag(LONG_RETENTION)
        .flag("--rollups.minSpans=1")
        .flag("--rollups.delay=1s")
}

fn query_path(route: &str, query: &str) -> String {
    let start = DAYS[0] / 1_000_000_000;
    let parameters = Serializer::new(String::new()).append_pair("query", query).finish();
    format!("/select/logsql/{route}?{parameters}&start={start}&end={}", start + 600)
}

fn count_per_interval() -> String {
    query_path(
        "query",
        r#"* | stats by (_time:15s, "resource_attr:service.name") count()"#,
    )
}

fn calls() -> String {
    query_path("calls", "*")
}

fn wait_until_rollups_have(server: &Server, path: &str, rows: u64) {
    eventually(|| {
        let report = &query_lines(server, 0, &format!("{path}&explain=1"))[0];
        ensure(report["rows_from_rollups"] == rows, format!("{path}: {report}"))
    });
}

fn a_single_node_uses_the_joined_traces(release: &Path) {
    let data = unpack(&release.join(format!("{FIXTURE}.tar.zst")));
    let server = options(data.path()).start();
    wait_until_rollups_have(&server, &count_per_interval(), 2 * TRACES);
    wait_until_rollups_have(&server, &calls(), TRACES);
    check_responses(&server, &release.join(format!("{FIXTURE}.json.zst")));
}
test_releases_since!(v0_7_0, a_single_node_uses_the_joined_traces);

/// Writes a block with one side of the calls from `shop` to `cart`. There are 20 traces per second.
fn write_block(server: &Server, kind: u8, traces: Range<u64>) {
    let (service, id, parent) = match kind {
        CLIENT => ("shop", "0000000000000001", ""),
        _ => ("cart", "0000000000000002", "0000000000000001"),
    };
    let span = |trace: u64| {
        let start = DAYS[0] + trace * 50_000_000 + 1_000;
        json!({
            "traceId": format!("{:032x}", trace + 1),
            "spanId": id,
            "parentSpanId": parent,
            "name": service,
            "kind": kind,
            "startTimeUnixNano": start.to_string(),
            "endTimeUnixNano": (start + 1_000_000).to_string(),
            "status": {"code": if kind == SERVER && trace.is_multiple_of(4) { 2 } else { 0 }},
        })
    };
    server.send_otlp_json(&json!({"resourceSpans": [{
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]},
        "scopeSpans": [{"spans": traces.map(span).collect::<Value>()}],
    }]}));
    flush(server);
}

fn query_paths() -> Vec<String> {
    let start = DAYS[0] / 1_000_000_000;
    let traceql = |query: &str| {
        let parameters = Serializer::new(String::new()).append_pair("q", query).finish();
        format!(
            "/select/tempo/api/metrics/query?{parameters}&start={start}&end={}",
            start + 600
        )
    };
    vec![
        count_per_interval(),
        calls(),
        format!(
            "/select/jaeger/api/dependencies?endTs={}&lookback=600000",
            (start + 600) * 1_000
        ),
        traceql("{ kind = client } > { status = error } | count_over_time()"),
        traceql("{ kind = client } !> {} | count_over_time()"),
        traceql("{ kind = server } | count_over_time() by (rootServiceName)"),
    ]
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_joined_traces() {
    let release = RecordedRelease::from_environment();
    let data = tempfile::tempdir().expect("a temporary directory");
    let mut server = options(data.path()).binary_dir(&release.bin_dir).start();
    write_block(&server, SERVER, 0..TRACES);
    write_block(&server, CLIENT, 0..FIRST_LATE_TRACE);
    wait_until_rollups_have(&server, &count_per_interval(), TRACES + FIRST_LATE_TRACE);
    let wait_until_zero = |gauge: &str| eventually(|| ensure(server.metric(gauge) == Some(0.0), gauge));
    wait_until_zero("vt_rollup_pending_blocks");

    write_block(&server, CLIENT, FIRST_LATE_TRACE..TRACES);
    let corrections = r#"vt_rollup_corrections_total{result="corrected"}"#;
    eventually(|| ensure(server.metric(corrections) > Some(0.0), "no rollup was corrected"));
    wait_until_rollups_have(&server, &count_per_interval(), 2 * TRACES);
    wait_until_rollups_have(&server, &calls(), TRACES);
    wait_until_zero("vt_trace_join_pending_blocks");
    let mut responses = record_responses(&server, &query_paths());
    // Tempo's statistics of a query depend on how it was run.
    for line in responses.iter_mut().flat_map(|response| &mut response.lines) {
        line.as_object_mut().expect("an object").remove("metrics");
    }
    assert!(server.stop().success(), "{}", server.log());
    write_archives(&release.folder, FIXTURE, data.path(), &responses);
}
