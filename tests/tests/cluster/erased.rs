//! Spans are erased while a node is away, exporters send and spans move. Afterwards no answer and no file has them, also once the node
//! is back and they were sent again; everything else is as it was.

use super::secret::Secret;
use super::{joined, under_load};
use opentelemetry_proto::tonic::common::v1::any_value::Value as Otlp;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::{Path, PathBuf};
use tests::cluster::{Cluster, Layout};
use tests::load::{self, attribute, request_of};
use tests::process::{Client, Server};
use tests::vtctl::{vtctl, vtctl_json};

/// Of each kind: enough for some to lie on each pair of nodes.
const TRACES: u64 = 24;
/// What is erased of the traces that have each secret.
const WHAT: [&[&str]; 3] = [&["traces"], &["spans"], &["attribute", "password"]];

/// A sender that leaks. Its traces have three spans, of which the second has a secret.
struct Leak {
    secrets: [Secret; 3],
    start: u64,
}

impl Leak {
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

    /// In requests that the nodes have not seen, as long as their size is another.
    fn send(&self, cluster: &Cluster, traces: Range<u64>, per_request: usize) {
        let spans = traces.flat_map(|trace| (0..3).map(move |number| (trace, number)));
        let spans: Vec<Span> = spans.map(|(trace, number)| self.span(trace, number)).collect();
        for spans in spans.chunks(per_request) {
            let body = request_of("leaky", spans.to_vec()).encode_to_vec();
            cluster.wait("the request is taken", || {
                cluster.insert[0].try_post("/v1/traces", "application/x-protobuf", &body) == Some(200)
            });
        }
    }

    fn files(&self, node: &Server) -> Vec<PathBuf> {
        self.secrets
            .iter()
            .flat_map(|of| of.files_in(node.data_dir()))
            .collect()
    }

    /// Counts, and orders with that count. The filter has the secret itself.
    fn erase(&self, select: &Server) {
        let addr = select.http_addr().to_string();
        for (what, secret) in WHAT.into_iter().zip(&self.secrets) {
            let filter = format!("\"span_attr:password\":=\"{}\"", secret.text());
            let asked = [&["erase"], what, &["--logsql", &filter, "--addr", &addr]].concat();
            let counted = vtctl(&asked, &[]);
            assert!(
                counted.stderr.contains(&format!("--count {TRACES} --yes")),
                "{counted:?}"
            );
            let record = vtctl_json(&[&asked[..], &["--count", &TRACES.to_string(), "--yes"]].concat());
            let states: Vec<&Value> = record["nodes"]
                .as_array()
                .unwrap()
                .iter()
                .map(|of| &of["state"])
                .collect();
            assert_eq!(states.iter().filter(|state| **state == "away").count(), 1, "{record}");
        }
    }

    /// No API has a secret, and just the spans that were named are missing.
    fn assert_gone(&self, select: &Client) {
        let all = "/select/logsql/query?query=%22resource_attr:service.name%22:leaky";
        let apis = ["jaeger/api/traces", "tempo/api/v2/traces", "zipkin/api/v2/trace"];
        // Each API is asked for some of each kind.
        let by_id = (0..3 * TRACES).map(|trace| format!("/select/{}/{:032x}", apis[trace as usize / 3 % 3], trace + 1));
        let values = [
            "/select/logsql/field_values?query=*&field=span_attr:password",
            "/select/tempo/api/v2/search/tag/span.password/values",
        ];
        let mut answers = String::new();
        for path in by_id.chain(values.map(str::to_owned)) {
            let (status, answer) = select.get(&path);
            assert!([200, 404].contains(&status), "{path}: {answer}");
            answers.push_str(&answer);
        }
        let (status, rows) = select.get(all);
        assert_eq!(status, 200, "{rows}");
        answers.push_str(&rows);
        assert!(!self.secrets.iter().any(|of| of.is_in(answers.as_bytes())));
        let row = |line: &str| {
            let row: Value = serde_json::from_str(line).unwrap();
            let trace = u64::from_str_radix(row["trace_id"].as_str().unwrap(), 16).unwrap() - 1;
            (trace, row["name"].as_str().unwrap().to_owned())
        };
        let mut left: Vec<(u64, String)> = rows.lines().map(row).collect();
        left.sort();
        // What is sent again after a change of placement is stored under both.
        left.dedup();
        let stays = |trace: u64| [&[][..], &[0, 2], &[0, 1, 2]][(trace % 3) as usize];
        let of_trace = |trace| stays(trace).iter().map(move |number| (trace, format!("step {number}")));
        assert_eq!(left, (0..3 * TRACES).flat_map(of_trace).collect::<Vec<_>>());
    }

    fn assert_in_no_file(&self, nodes: &[&Server]) {
        for node in nodes {
            assert_eq!(self.files(node), Vec::<PathBuf>::new());
            assert!(!self.secrets.iter().any(|of| of.is_in(node.log().as_bytes())));
        }
    }
}

fn layout(folder: &Path) -> Layout {
    let mut layout = joined::layout().with_secret(folder);
    // Every query is logged, and must be without its filter.
    layout.select_flags.push("--search.logSlowQueryDuration=1ms".to_owned());
    layout
}

fn all_done(cluster: &Cluster) -> bool {
    let orders = cluster.select[0].get_json("/select/erase");
    let nodes = orders["orders"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|of| of["nodes"].as_array().unwrap());
    nodes
        .map(|node| (&node["state"], &node["error"]))
        .all(|of| of == (&json!("done"), &Value::Null))
}

#[test]
fn what_is_erased_comes_back_by_no_way() {
    let _turn = under_load::turn();
    let folder = tempfile::tempdir().unwrap();
    let layout = layout(folder.path());
    let mut cluster = layout.clone().start();
    let leak = Leak {
        secrets: [1, 2, 3].map(Secret::new),
        start: load::now(),
    };
    let (before, load) = (under_load::load(60), under_load::load(61));
    under_load::store(&cluster, &before, 100);
    // A third is in blocks, a third in logs, and a third in hints, too.
    leak.send(&cluster, 0..TRACES, 9);
    for node in &cluster.storage {
        assert_eq!(node.post("/internal/force_flush", "text/plain", b"").0, 200);
    }
    leak.send(&cluster, TRACES..2 * TRACES, 9);
    under_load::run(&mut cluster, &load, |cluster| {
        load.expect_moves();
        // The moves to a fourth node are held until the erasure begins.
        cluster.order("/cluster/transfers/pause", &json!({}));
        cluster.join(&layout);
        cluster.wait_in_sync();
        cluster.wait("the new node's slots can be moved", || {
            let transfers = cluster.status("/cluster/transfers");
            transfers["slots_left"].as_u64() > Some(0) && transfers["sealed"].as_u64() >= Some(1)
        });
        // A write that met the change of placement may have left a mark, which would stay while a node is away.
        cluster.wait_in_sync();
        cluster.storage[2].kill();
        leak.send(cluster, 2 * TRACES..3 * TRACES, 9);
        assert!(cluster.storage[..3].iter().all(|node| !leak.files(node).is_empty()));
        cluster.order("/cluster/transfers/resume", &json!({}));

        leak.erase(&cluster.select[0]);
        leak.assert_gone(&cluster.select[0]);
        leak.assert_in_no_file(&[0, 1, 3].map(|at| &cluster.storage[at]));
        // These become hints for the node that is away.
        leak.send(cluster, 0..3 * TRACES, 20);
        leak.assert_in_no_file(&[0, 1, 3].map(|at| &cluster.storage[at]));

        cluster.storage[2].start_again();
        leak.assert_gone(&cluster.select[0]);
        cluster.wait_in_sync();
        cluster.wait("the node that was away has erased", || all_done(cluster));
        leak.send(cluster, 0..3 * TRACES, 31);
        cluster.wait_until_moved();
    });
    leak.assert_gone(&cluster.select[0]);
    let nodes = cluster.storage.iter().chain(&cluster.insert).chain(&cluster.select);
    leak.assert_in_no_file(&nodes.collect::<Vec<_>>());
    for load in [&before, &load] {
        load.check(&cluster.select[0]);
    }
    // Digests leave out the traces of orders in force.
    let addr = cluster.select[0].http_addr().to_string();
    for number in ["1", "2", "3"] {
        let record = vtctl_json(&["erase", "withdraw", number, "--yes", "--addr", &addr]);
        assert_eq!(record["doors"], "withdrawn");
    }
    cluster.wait_for_equal_digests();
    leak.assert_gone(&cluster.select[0]);
}
