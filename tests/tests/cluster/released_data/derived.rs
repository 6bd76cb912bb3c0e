//! Block summaries, group filters and a merged rollup that a release has built. Queries trust them instead of reading
//! blocks, so a build that misreads them would silently omit spans.

use super::{
    DAYS, LONG_RETENTION, RecordedRelease, check_responses, flush, query_lines, record_responses, test_releases_since,
    unpack, write_archives,
};
use serde_json::{Value, json};
use std::path::Path;
use tests::process::{Server, ServerOptions};
use tests::wait::{ensure, eventually};

const FIXTURE: &str = "single-derived";
/// The number of spans in each block. Eight rollups are merged. So are eight blocks, unless their sizes differ.
const BLOCK_SIZES: [u64; 8] = [100, 100, 100, 100, 400, 400, 400, 400];
const QUERY: &str = "/select/logsql/query?query=";
const COUNT_BY_NAME: &str = "*%7Cstats%20by%20(name)%20count(),sum(duration)";

fn rows_from_rollups(server: &Server) -> Value {
    query_lines(server, 0, &format!("{QUERY}{COUNT_BY_NAME}&explain=1"))[0]["rows_from_rollups"].clone()
}

fn a_single_node_uses_or_rebuilds_the_derived_data(release: &Path) {
    let data = unpack(&release.join(format!("{FIXTURE}.tar.zst")));
    let server = ServerOptions::default()
        .data_dir(data.path())
        .flag(LONG_RETENTION)
        .flag("--rollups.minSpans=1")
        .flag("--rollups.delay=0")
        .start();
    let responses = release.join(format!("{FIXTURE}.json.zst"));
    check_responses(&server, &responses);
    // Filters and rollups of an earlier format are rebuilt.
    eventually(|| {
        ensure(
            server.metric("vt_group_filter_pending_blocks") == Some(0.0),
            server.log(),
        )?;
        ensure(
            rows_from_rollups(&server) == BLOCK_SIZES.iter().sum::<u64>(),
            server.log(),
        )
    });
    check_responses(&server, &responses);
}
test_releases_since!(v0_5_0, a_single_node_uses_or_rebuilds_the_derived_data);

/// Returns a request whose span name and attribute values occur in no other block.
fn block_request(block: u64, span_count: u64) -> Value {
    let attributes = |key: &str| json!([{"key": key, "value": {"stringValue": format!("block{block}")}}]);
    let span = |number: u64| {
        let start = DAYS[0] + number * 1_000_000;
        json!({
            "traceId": format!("{block:016x}{number:016x}"),
            "spanId": "0000000000000001",
            "name": format!("block{block}"),
            "startTimeUnixNano": start.to_string(),
            "endTimeUnixNano": (start + number * 1_000).to_string(),
            "attributes": attributes("customer"),
        })
    };
    json!({"resourceSpans": [{
        "resource": {"attributes": attributes("host")},
        "scopeSpans": [{"spans": (1..=span_count).map(span).collect::<Value>()}],
    }]})
}

fn query_paths() -> Vec<String> {
    let mut paths = vec![format!("{QUERY}{COUNT_BY_NAME}")];
    for field in ["name", "span_attr:customer", "resource_attr:host"] {
        for block in [1, BLOCK_SIZES.len()] {
            paths.push(format!("{QUERY}%22{field}%22:=block{block}&limit=3"));
        }
    }
    paths
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_derived_data() {
    let release = RecordedRelease::from_environment();
    let data = tempfile::tempdir().expect("a temporary directory");
    let options = ServerOptions::default()
        .binary_dir(&release.bin_dir)
        .data_dir(data.path());
    let mut server = options
        .flag(LONG_RETENTION)
        .flag("--rollups.minSpans=1")
        .flag("--rollups.delay=0")
        .start();
    let mut sent_spans = 0;
    for (block, span_count) in (1..).zip(BLOCK_SIZES) {
        server.send_otlp_json(&block_request(block, span_count));
        flush(&server);
        sent_spans += span_count;
        // Waiting gives each block its own rollup.
        eventually(|| ensure(rows_from_rollups(&server) == sent_spans, "a block has no rollup"));
    }
    let is_positive = |metric: &str| server.metric(metric).is_some_and(|value| value > 0.0);
    eventually(|| {
        ensure(is_positive("vt_rollup_merges_total"), "no rollups were merged")?;
        ensure(!is_positive("vt_rollup_pending_blocks"), "rollups are pending")?;
        ensure(is_positive("vt_group_filter_bytes"), "there are no group filters")?;
        ensure(!is_positive("vt_group_filter_pending_blocks"), "filters are pending")
    });
    let responses = record_responses(&server, &query_paths());
    // After a crash, a start on another machine may distrust the block summaries.
    assert!(server.stop().success(), "{}", server.log());
    write_archives(&release.folder, FIXTURE, data.path(), &responses);
}
