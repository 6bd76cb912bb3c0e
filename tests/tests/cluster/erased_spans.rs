//! Spans are erased while a node is down, exporters are sending and the cluster is rebalancing. Afterwards no response
//! and no file contains them, even after the node is back and the spans are sent again. All other data is unchanged.

use super::secret::PlantedSecret;
use super::{node_join, under_load};
use common_model::erasure::{AttributeOwner, ErasureList, ErasureTarget, ListedSpan};
use common_model::ids::{SpanId, TenantId, TraceId};
use common_model::span::SpanKind;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Otlp;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::{Path, PathBuf};
use tests::cluster::{Cluster, ClusterLayout};
use tests::load::{self, attribute, request_for_service};
use tests::process::{Client, Server};
use tests::vtctl::{vtctl, vtctl_json};

/// Number of traces per secret: enough that every pair of nodes stores some.
const TRACES_PER_SECRET: u64 = 24;

/// A sender that leaks secrets. Its traces have three spans, and the second one contains a secret.
struct LeakySender {
    secrets: [PlantedSecret; 3],
    start: u64,
}

impl LeakySender {
    fn span(&self, trace: u64, number: u64) -> Span {
        let secret = Otlp::BytesValue(self.secrets[(trace % 3) as usize].0.clone());
        let start = self.start - trace % 2 * 86_400_000_000_000 + number;
        Span {
            trace_id: u128::from(trace + 1).to_be_bytes().into(),
            span_id: (number + 1).to_be_bytes().into(),
            name: format!("step {number}"),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000,
            attributes: Vec::from_iter((number == 1).then(|| attribute("password", secret))),
            ..Span::default()
        }
    }

    /// Sends the traces. A different `per_request` yields requests that the nodes have not seen, so they are not
    /// deduplicated.
    fn send(&self, cluster: &Cluster, traces: Range<u64>, per_request: usize) {
        let spans = traces.flat_map(|trace| (0..3).map(move |number| (trace, number)));
        let spans: Vec<Span> = spans.map(|(trace, number)| self.span(trace, number)).collect();
        for spans in spans.chunks(per_request) {
            let body = request_for_service("leaky", spans.to_vec()).encode_to_vec();
            cluster.wait("the request is accepted", || {
                cluster.insert[0].try_post("/v1/traces", "application/x-protobuf", &body) == Some(200)
            });
        }
    }

    fn files_with_secrets(&self, node: &Server) -> Vec<PathBuf> {
        self.secrets
            .iter()
            .flat_map(|secret| secret.files_in(node.data_dir()))
            .collect()
    }

    /// Erases each secret while a node is down. A filter, which contains the secret itself, is refused then.
    fn erase(&self, select: &Server) {
        let addr = format!("--addr={}", select.http_addr());
        let attribute = ErasureTarget::Attribute {
            level: AttributeOwner::Span,
            key: "password".to_owned(),
        };
        for (index, target) in [ErasureTarget::Traces, ErasureTarget::Spans, attribute]
            .into_iter()
            .enumerate()
        {
            let filter = format!("\"span_attr:password\":=\"{}\"", self.secrets[index].to_base64());
            let refused = vtctl(&["erase", "traces", "--logsql", &filter, &addr], &[]);
            assert!(refused.stderr.contains("cannot read all data"), "{refused:?}");

            let mut list = ErasureList::new(TenantId(0), target);
            for trace in (index as u64..3 * TRACES_PER_SECRET).step_by(3) {
                let span = self.span(trace, 1);
                let id = SpanId(span.span_id.try_into().unwrap());
                let listed = ListedSpan::new(id, SpanKind::UNSPECIFIED, span.start_time_unix_nano, 1_000, &span.name);
                list.add(TraceId(span.trace_id.try_into().unwrap()), listed);
            }
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, list.to_text()).unwrap();
            let file = file.path().to_str().unwrap();
            let incomplete = vtctl(&["erase", "reapply", file, "--yes", "--json", &addr], &[]);
            assert!(
                incomplete.stderr.contains("the erasure is incomplete"),
                "{incomplete:?}"
            );
            let record: Value = serde_json::from_str(&incomplete.stdout).unwrap();
            let nodes = record["nodes"].as_array().unwrap().iter();
            assert_eq!(nodes.filter(|node| node["state"] == "away").count(), 1, "{record}");
            assert_eq!(record["state"], "erasing");
        }
    }

    /// Asserts that no API returns a secret, and that only the selected spans are missing.
    fn assert_gone(&self, select: &Client) {
        let all = "/select/logsql/query?query=%22resource_attr:service.name%22:leaky";
        let apis = ["jaeger/api/traces", "tempo/api/v2/traces", "zipkin/api/v2/trace"];
        // Each API is queried for some traces of each secret.
        let by_id = (0..3 * TRACES_PER_SECRET)
            .map(|trace| format!("/select/{}/{:032x}", apis[trace as usize / 3 % 3], trace + 1));
        let values = [
            "/select/logsql/field_values?query=*&field=span_attr:password",
            "/select/tempo/api/v2/search/tag/span.password/values",
        ];
        let mut responses = String::new();
        for path in by_id.chain(values.map(str::to_owned)) {
            let (status, body) = select.get(&path);
            assert!([200, 404].contains(&status), "{path}: {body}");
            responses.push_str(&body);
        }
        let (status, rows) = select.get(all);
        assert_eq!(status, 200, "{rows}");
        responses.push_str(&rows);
        assert!(!self.secrets.iter().any(|secret| secret.is_in(responses.as_bytes())));
        let row = |line: &str| {
            let row: Value = serde_json::from_str(line).unwrap();
            let trace = u64::from_str_radix(row["trace_id"].as_str().unwrap(), 16).unwrap() - 1;
            (trace, row["name"].as_str().unwrap().to_owned())
        };
        let mut remaining: Vec<(u64, String)> = rows.lines().map(row).collect();
        remaining.sort();
        // A span that is sent again after a placement change is stored under both placements.
        remaining.dedup();
        let kept_spans = |trace: u64| [&[][..], &[0, 2], &[0, 1, 2]][(trace % 3) as usize];
        let expected_rows = |trace| {
            kept_spans(trace)
                .iter()
                .map(move |number| (trace, format!("step {number}")))
        };
        assert_eq!(
            remaining,
            (0..3 * TRACES_PER_SECRET).flat_map(expected_rows).collect::<Vec<_>>()
        );
    }

    fn assert_in_no_file(&self, nodes: &[&Server]) {
        for node in nodes {
            assert_eq!(self.files_with_secrets(node), Vec::<PathBuf>::new());
            assert!(!self.secrets.iter().any(|secret| secret.is_in(node.log().as_bytes())));
        }
    }
}

fn layout(folder: &Path) -> ClusterLayout {
    let mut layout = node_join::fast_rebalancing_layout().with_secret(folder);
    // Log every query, to check that the log never contains the filter.
    layout.select_flags.push("--search.logSlowQueryDuration=1ms".to_owned());
    layout
}

fn all_erasures_done(cluster: &Cluster) -> bool {
    let erasures = cluster.select[0].get_json("/select/erase");
    let nodes = erasures["orders"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|erasure| erasure["nodes"].as_array().unwrap());
    nodes
        .map(|node| (&node["state"], &node["error"]))
        .all(|progress| progress == (&json!("done"), &Value::Null))
}

#[test]
fn erased_spans_never_reappear() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let layout = layout(folder.path());
    let mut cluster = layout.clone().start();
    let sender = LeakySender {
        secrets: [1, 2, 3].map(PlantedSecret::new),
        start: load::now(),
    };
    let before = under_load::load(60);
    let load = under_load::load(61);
    under_load::preload(&cluster, &before, 100);
    // A third of the traces is in blocks, a third in the WAL, and a third also in hints.
    sender.send(&cluster, 0..TRACES_PER_SECRET, 9);
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
    }
    sender.send(&cluster, TRACES_PER_SECRET..2 * TRACES_PER_SECRET, 9);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_rebalancing();
        // Transfers to a fourth node stay paused until the erasure begins.
        cluster.admin_request("/cluster/transfers/pause", &json!({}));
        cluster.join(&layout);
        cluster.wait_in_sync();
        cluster.wait("the new node's slots can be moved", || {
            let transfers = cluster.status("/cluster/transfers");
            transfers["slots_left"].as_u64() > Some(0) && transfers["sealed"].as_u64() >= Some(1)
        });
        // A write that raced with the placement change may have left a stale marker, which would not be cleared while a
        // node is down.
        cluster.wait_in_sync();
        cluster.storage[2].kill();
        sender.send(cluster, 2 * TRACES_PER_SECRET..3 * TRACES_PER_SECRET, 9);
        assert!(
            cluster.storage[..3]
                .iter()
                .all(|node| !sender.files_with_secrets(node).is_empty())
        );
        cluster.admin_request("/cluster/transfers/resume", &json!({}));

        sender.erase(&cluster.select[0]);
        sender.assert_gone(&cluster.select[0]);
        sender.assert_in_no_file(&[0, 1, 3].map(|node| &cluster.storage[node]));
        // These become hints for the node that is down.
        sender.send(cluster, 0..3 * TRACES_PER_SECRET, 20);
        sender.assert_in_no_file(&[0, 1, 3].map(|node| &cluster.storage[node]));

        cluster.storage[2].start_again();
        sender.assert_gone(&cluster.select[0]);
        cluster.wait_in_sync();
        cluster.wait("the node that was down has applied the erasure", || {
            all_erasures_done(cluster)
        });
        sender.send(cluster, 0..3 * TRACES_PER_SECRET, 31);
        cluster.wait_until_rebalanced();
    });
    sender.assert_gone(&cluster.select[0]);
    let nodes = cluster.storage.iter().chain(&cluster.insert).chain(&cluster.select);
    sender.assert_in_no_file(&nodes.collect::<Vec<_>>());
    for load in [&before, &load] {
        load.check(&cluster.select[0]);
    }
    // Digests exclude the traces of active erasure requests.
    let addr = cluster.select[0].http_addr().to_string();
    for number in ["1", "2", "3"] {
        let record = vtctl_json(&["erase", "withdraw", number, "--yes", "--addr", &addr]);
        assert_eq!(record["doors"], "withdrawn");
    }
    cluster.wait_for_equal_digests();
    sender.assert_gone(&cluster.select[0]);
}
