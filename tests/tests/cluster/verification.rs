//! Replicas become equal, and a node that stays down costs no data.

use super::node_join::fast_rebalancing_layout;
use common_model::ids::{SpanId, TraceId};
use common_model::span::Span;
use common_model::time::{NANOS_PER_DAY, UnixNanos};
use common_model::value::Attribute;
use common_testing::small_disk::SmallDisk;
use serde_json::{Value, json};
use tests::cluster::{Cluster, acquire_cluster_permit};
use tests::contract_suite::encode;
use tests::load::Random;
use tests::vtctl::vtctl_json;

/// Returns small spans of separate traces.
fn spans(seed: u64, count: u64, days_ago: u64) -> Vec<Span> {
    spans_with_noise(seed, count, days_ago, 256)
}

/// Each span has about `noise_bytes` that cannot be compressed.
fn spans_with_noise(seed: u64, count: u64, days_ago: u64, noise_bytes: u64) -> Vec<Span> {
    let mut random = Random::new(seed);
    let start = UnixNanos::now().0 - days_ago * NANOS_PER_DAY;
    let span = |number: u64| {
        let noise: Vec<String> = (0..noise_bytes / 8)
            .map(|_| random.below(u64::MAX).to_string())
            .collect();
        Span {
            trace_id: TraceId((u128::from(seed) << 64 | u128::from(number)).to_be_bytes()),
            span_id: SpanId([1; 8]),
            name: "checkout".into(),
            start: UnixNanos(start - number),
            end: UnixNanos(start),
            attributes: vec![Attribute::new("noise", noise.concat().as_str())],
            ..Span::default()
        }
    };
    (1..=count).map(span).collect()
}

/// Retries like a client, because with a short `--cluster.epochGrace` an epoch can be sealed during a write.
fn send(cluster: &Cluster, spans: &[Span]) {
    cluster.wait("the request is stored", || {
        let (status, body) = cluster.insert[0].post_protobuf("/v1/traces", &encode(spans));
        assert!(
            status == 200 || body.contains("the placement of spans has changed"),
            "{body}"
        );
        status == 200
    });
}

fn flush(cluster: &Cluster) {
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
}

fn count(cluster: &Cluster) -> u64 {
    let result = cluster.select[0].get_json("/select/logsql/query?query=*%7Cstats+count()+n");
    result["n"].as_str().expect("a count").parse().expect("a number")
}

fn verify(cluster: &Cluster) -> Value {
    let mut round = None;
    cluster.wait("all nodes have reported that they support verification", || {
        let (status, response) = cluster.storage[0].admin_request("/cluster/verify", "application/json", b"null");
        assert!(matches!(status, 200 | 409), "{response}");
        round = serde_json::from_str::<Value>(&response).expect("a JSON response")["round"].as_u64();
        status == 200
    });
    let status = || cluster.status("/cluster/status")["verification"].clone();
    cluster.wait("the verification has ended", || status()["round"].as_u64() >= round);
    status()
}

fn total(cluster: &Cluster, metric: &str) -> f64 {
    let running = cluster.storage.iter().filter(|node| !node.has_exited());
    running.map(|node| node.metric(metric).expect("the metric")).sum()
}

#[test]
fn a_request_that_is_repeated_across_a_join_counts_once_also_if_history_is_kept() {
    let _turn = acquire_cluster_permit();
    let layout = fast_rebalancing_layout();
    let mut cluster = fast_rebalancing_layout().start();
    let request = spans(1, 200, 0);
    send(&cluster, &request);
    flush(&cluster);
    verify(&cluster);
    let read = total(&cluster, "vt_verification_read_spans_total");
    assert_eq!(read, 400.0, "each replica is read once");
    let addr = cluster.storage[1].http_addr().to_string();
    assert_eq!(vtctl_json(&["verify", "--addr", &addr])["differing_days"], json!([]));
    assert_eq!(total(&cluster, "vt_verification_read_spans_total"), read);

    cluster.admin_request("/cluster/transfers/keep_history", &Value::Null);
    cluster.join(&layout);
    cluster.wait("the repeated request reaches the new owners", || {
        send(&cluster, &request);
        assert_eq!(count(&cluster), 200);
        cluster.storage[3].post("/internal/force_flush", "", b"");
        cluster.storage[3].metric("vt_storage_rows") > Some(0.0)
    });
    verify(&cluster);
    cluster.wait("the duplicates are merged", || {
        assert_eq!(count(&cluster), 200);
        let verification = &cluster.status("/cluster/status")["verification"];
        verification["merged_spans"].as_u64() > Some(0)
    });
}

#[test]
fn a_repair_waits_for_disk_space_and_the_node_keeps_its_spans_when_it_returns() {
    let _turn = acquire_cluster_permit();
    let Some(disks) = super::full_disk::create_small_disks() else {
        return;
    };
    let mut layout = fast_rebalancing_layout();
    layout.data_dirs = disks
        .iter()
        .map(SmallDisk::path)
        .map(|disk| disk.join("data"))
        .collect();
    let flags = [
        "--cluster.repairAfter=2s",
        "--retention.maxDiskUsagePercent=80",
        "--debug.retentionInterval=1s",
    ];
    layout.storage_flags.extend(flags.map(str::to_owned));
    let mut cluster = layout.start();
    // The bytes matter here, and fewer spans need less CPU for them.
    let spans_per_day = tests::short_or_long(500, 4_000);
    // A returning node receives a slot's whole day again if it has missed a span of it, so today stays empty.
    for days_ago in 1..=6 {
        let spans = spans_with_noise(days_ago, spans_per_day, days_ago, 1_024_000 / spans_per_day);
        send(&cluster, &spans);
    }
    let total_spans = 6 * spans_per_day + 30;
    flush(&cluster);
    let can_absorb = |cluster: &Cluster| cluster.status("/cluster/status")["outage"]["can_absorb"].clone();
    cluster.wait("the status has a forecast", || can_absorb(&cluster) == true);
    // Each node has over 4 MiB of spans, and gets space for less than 2 MiB more.
    disks.iter().for_each(|disk| disk.fill_to(0.797));
    cluster.wait("the status predicts the lack of space", || {
        can_absorb(&cluster) == false
    });

    cluster.storage[2].stop();
    cluster.wait("the repair waits", || {
        total(&cluster, "vt_transfers_waiting_for_space") == 2.0
    });
    let warnings = cluster.status("/cluster/status")["warnings"].to_string();
    assert!(warnings.contains("its share of the spans needs"), "{warnings}");
    send(&cluster, &spans(10, 30, 0));
    assert_eq!(
        (total(&cluster, "vt_transfer_bytes_total"), count(&cluster)),
        (0.0, total_spans)
    );

    disks.iter().for_each(SmallDisk::free_space);
    cluster.wait("the repair has ended", || {
        cluster.status("/cluster/status")["in_sync"] == true
    });
    // Until today has blocks, a transfer compares its spans in one step with yesterday's, and would copy both.
    for node in &cluster.storage[..2] {
        assert_eq!(node.post("/internal/force_flush", "", b"").0, 200);
    }
    let repaired_bytes = total(&cluster, "vt_transfer_bytes_total");
    cluster.storage[2].start_again();
    cluster.wait("the node receives slots", || {
        cluster.storage[2].metric("vt_transfers_completed_total") > Some(0.0)
    });
    cluster.wait_until_rebalanced();
    let returned_bytes = total(&cluster, "vt_transfer_bytes_total") - repaired_bytes;
    assert!(
        returned_bytes < repaired_bytes / 10.0,
        "{returned_bytes} of {repaired_bytes} bytes were copied again"
    );
    assert_eq!(
        (verify(&cluster)["added_spans"].as_u64(), count(&cluster)),
        (Some(0), total_spans)
    );
}
