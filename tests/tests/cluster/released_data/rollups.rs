//! Rollups that a release has built for a local and a cold partition. The current build uses them, unless they have an
//! earlier format. It then replaces them, and gives the same responses before and after that. Only quantiles may
//! differ, by up to 1 %.

use super::lifecycle::{FULL_IN_BUCKET, RecordingDay, WRITABLE, compare, move_to_bucket, try_query};
use super::startup::{StartOptions, open_unpacked, start_empty};
use super::{
    RecordedRelease, RecordedResponse, as_tenant, flush, read_record, record_responses, test_releases_since, unpack,
    write_archives,
};
use crate::under_load;
use serde_json::{Value, json};
use std::path::Path;
use tests::deployment::{Deployment, Topology};
use tests::wait::{ensure, eventually};
use url::form_urlencoded::Serializer;

const SECOND: u64 = 1_000_000_000;
/// The partitions, by their age in days when they were written.
const AGES: [u32; 2] = [FULL_IN_BUCKET, WRITABLE];
/// Per tenant and partition. A rollup needs at least four rows per series on each node.
const TRACES: u64 = 120;

const SPAN_METRICS: &str = r#"* | stats by (_time:1h, "resource_attr:service.name", name, kind, status_code) count(),
    sum(duration), min(duration), max(duration), quantile(0.9, duration)"#;

const QUANTILE_FIELDS: [&str; 5] = ["quantile(0.9, duration)", "p50", "p95", "client_p50", "client_p95"];

/// The folders of the releases whose rollups the current build replaces.
const RELEASES_WITH_OBSOLETE_ROLLUPS: [&str; 4] = ["5fe604ee", "ba235f1a", "efdfd6df", "b8b66cee"];
/// Those among them whose rollups of spans stay in use.
const RELEASES_WITH_CURRENT_SPAN_ROLLUPS: [&str; 1] = ["b8b66cee"];

fn fixture_name(topology: Topology) -> String {
    format!("{}-rollups", topology.name())
}

/// Returns the path of each query, and the number of spans or calls that it covers.
fn queries() -> [(String, u64); 2] {
    let path = |endpoint: &str, query: &str| {
        let parameters = Serializer::new(String::new()).append_pair("query", query).finish();
        format!("/select/logsql/{endpoint}?{parameters}&start=2020-01-01T00:00:00Z&end=2100-01-01T00:00:00Z")
    };
    let calls = TRACES * AGES.len() as u64;
    [(path("query", SPAN_METRICS), 2 * calls), (path("calls", "*"), calls)]
}

/// Waits until the queries take all their rows from rollups. A cluster scans some slots until all nodes are in sync.
fn wait_until_rollups_are_used(deployment: &Deployment, queries: &[(String, u64)]) {
    for tenant in [0, 1] {
        for (path, rows) in queries {
            eventually(|| {
                let report = &try_query(deployment, tenant, &format!("{path}&explain=1"))?[0];
                ensure(
                    report["rows_from_rollups"] == *rows,
                    format!("{path}: expected {rows} rows from rollups: {report}"),
                )
            });
        }
    }
}

/// The release took its quantiles from the sketches in rollups, whereas those of a scan are exact.
fn remove_quantiles(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_quantiles),
        Value::Object(fields) => {
            fields.retain(|name, _| !QUANTILE_FIELDS.contains(&name.as_str()));
            fields.values_mut().for_each(remove_quantiles);
        }
        _ => {}
    }
}

fn quantiles(value: &Value) -> Vec<f64> {
    let number = |value: &Value| {
        value
            .as_f64()
            .or_else(|| value.as_str()?.parse().ok())
            .expect("a quantile")
    };
    match value {
        Value::Array(items) => items.iter().flat_map(quantiles).collect(),
        Value::Object(fields) => {
            let own = QUANTILE_FIELDS.iter().filter_map(|name| fields.get(*name)).map(number);
            own.chain(fields.values().flat_map(quantiles)).collect()
        }
        _ => Vec::new(),
    }
}

fn check_rollups(release: &Path, topology: Topology) {
    let name = fixture_name(topology);
    let root = unpack(&release.join(format!("{name}.tar.zst")));
    let mut deployment = open_unpacked(root, topology, &StartOptions::default());
    let mut obsolete = RELEASES_WITH_OBSOLETE_ROLLUPS.iter();
    if obsolete.any(|folder| release.ends_with(folder)) {
        check_rollups_are_rebuilt(&mut deployment, release, &name);
    } else {
        // The partitions are too small to get new rollups, so these are the release's.
        wait_until_rollups_are_used(&deployment, &queries());
        let released: Vec<RecordedResponse> = read_record(release, &name);
        compare(&deployment, &released).unwrap_or_else(|error| panic!("{error}"));
    }
}

fn check_rollups_are_rebuilt(deployment: &mut Deployment, release: &Path, name: &str) {
    let mut with_span_rollups = RELEASES_WITH_CURRENT_SPAN_ROLLUPS.iter();
    if with_span_rollups.any(|folder| release.ends_with(folder)) {
        let [spans, (calls, _)] = queries();
        wait_until_rollups_are_used(deployment, &[spans]);
        let report = &eventually(|| try_query(deployment, 0, &format!("{calls}&explain=1")))[0];
        assert_eq!(report["rows_from_rollups"].as_u64().unwrap_or(0), 0, "{report}");
    } else {
        for node in deployment.storage() {
            // The gauge appears after the first maintenance round. The partitions are too small to get new rollups.
            let bytes = eventually(|| node.metric("vt_rollup_bytes").ok_or_else(|| node.log()));
            assert_eq!(bytes, 0.0, "{}", node.log());
        }
    }
    let released: Vec<RecordedResponse> = read_record(release, name);
    let mut scanned: Vec<RecordedResponse> = read_record(release, name);
    for response in &mut scanned {
        response.lines.iter_mut().for_each(remove_quantiles);
    }
    compare(deployment, &scanned).unwrap_or_else(|error| panic!("{error}"));
    deployment.restart_with_flags(&["--rollups.minSpans=1", "--rollups.delay=0"].map(str::to_owned));
    wait_until_rollups_are_used(deployment, &queries());
    compare(deployment, &scanned).unwrap_or_else(|error| panic!("{error}"));
    for RecordedResponse { tenant, path, lines } in released {
        let found = eventually(|| try_query(deployment, tenant, &path));
        let [found, released] = [found, lines].map(|lines| {
            let mut values: Vec<f64> = lines.iter().flat_map(quantiles).collect();
            values.sort_by(f64::total_cmp);
            values
        });
        assert!(
            !released.is_empty() && found.len() == released.len(),
            "{path}: {found:?}"
        );
        // Sketches are within 1 %, and a small group stays exact.
        let is_close = |(found, released): (&f64, &f64)| (found / released - 1.0).abs() < 0.01;
        assert!(
            found.iter().zip(&released).all(is_close),
            "{path}: {found:?}, released {released:?}"
        );
    }
}

fn a_single_node_uses_or_rebuilds_the_rollups(release: &Path) {
    check_rollups(release, Topology::Single);
}
test_releases_since!(v0_4_0, a_single_node_uses_or_rebuilds_the_rollups);

fn a_cluster_uses_or_rebuilds_the_rollups(release: &Path) {
    let _turn = under_load::acquire_cluster_permit();
    check_rollups(release, Topology::Cluster);
}
test_releases_since!(v0_4_0, a_cluster_uses_or_rebuilds_the_rollups);

/// Returns a request with one trace per second, in which `shop` calls `cart`. Every fourth call fails.
fn calls(today: RecordingDay, age: u32, tenant: usize) -> Value {
    let resource_spans = |service: &str, kind: u8, id: u64| {
        let span = |trace: u64| {
            let start = today.start(age) + trace * SECOND + id * 1_000;
            let duration = (1 + trace % 10) * 10_000_000 / id;
            json!({
                "traceId": today.trace_id(age, trace),
                "spanId": format!("{id:016x}"),
                "parentSpanId": if id == 1 { "" } else { "0000000000000001" },
                "name": format!("operation {tenant}"),
                "kind": kind,
                "startTimeUnixNano": start.to_string(),
                "endTimeUnixNano": (start + duration).to_string(),
                "status": {"code": if trace.is_multiple_of(4) { 2 } else { 0 }},
            })
        };
        json!({
            "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]},
            "scopeSpans": [{"spans": (0..TRACES).map(span).collect::<Value>()}],
        })
    };
    json!({"resourceSpans": [resource_spans("shop", 3, 1), resource_spans("cart", 2, 2)]})
}

#[test]
#[ignore = "records the release that VT_RELEASE names: see tests/released/README.md"]
fn record_release_rollups() {
    let release = RecordedRelease::from_environment();
    for topology in [Topology::Single, Topology::Cluster] {
        let today = RecordingDay::now();
        let mut deployment = start_empty(topology, &StartOptions::for_recording(&release));
        for age in AGES {
            for tenant in [0, 1] {
                as_tenant(deployment.insert(), tenant).send_otlp_json(&calls(today, age, tenant));
            }
        }
        deployment.storage().iter().for_each(flush);
        move_to_bucket(&mut deployment, today, &[FULL_IN_BUCKET]);
        deployment.restart_with_flags(&["--rollups.minSpans=1", "--rollups.delay=1s"].map(str::to_owned));
        wait_until_rollups_are_used(&deployment, &queries());
        let responses = record_responses(deployment.select(), &queries().map(|(path, _)| path));
        // Killed nodes would repair each other on another machine, which can invalidate rollups.
        deployment.stop_storage();
        write_archives(&release.folder, &fixture_name(topology), deployment.root(), &responses);
    }
}
