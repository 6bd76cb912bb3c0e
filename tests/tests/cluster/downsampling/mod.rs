//! Old partitions are downsampled during faults. Every complete response has each trace in full, once, and with its
//! weight. An undo restores all traces.

mod cold_partitions;
mod lifecycle;
mod long;

use super::{node_join, under_load};
use common_cluster::{
    DownsamplingAdmin as _, DownsamplingReport, DownsamplingRequest, ReplicaWrite, RequestPart, RetentionRule,
    RetentionRules, Slot, StorageNode as _,
};
use common_model::date::Date;
use common_model::ids::{RequestId, TenantId, TraceId};
use common_model::span::weight::is_in_sample;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::traces::SummariesQuery;
use common_plan::query::{Column, QueryPlan, QueryShape, SpanField, SpanFilter, TraceOrder};
use common_server::rpc::{NodeCredentials, SharedSecret, StorageNodeClient};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tests::cluster::{Cluster, ClusterLayout, SECRET};
use tests::load::request_for_service;
use tests::process::Server;

const TRACES: u64 = 240;
const ONE_IN: u32 = 4;

/// The span count and the weight of each visible trace.
type VisibleTraces = BTreeMap<u64, (usize, u32)>;

/// Traces of three spans each, spread over two days. Every tenth trace has failed, and every 25th continues into the
/// next day.
struct DownsamplingFixture {
    first_day: Date,
    erased_trace: Option<u64>,
}

fn trace_id(trace: u64) -> TraceId {
    TraceId(u128::from(trace + 1).to_be_bytes())
}

impl DownsamplingFixture {
    fn day_of(&self, trace: u64) -> Date {
        self.first_day + u32::from(trace % 4 >= 2)
    }

    fn request(&self, traces: impl Iterator<Item = u64>) -> Vec<u8> {
        self.request_for_service("old", traces)
    }

    /// The checks only query the service `old`.
    fn request_for_service(&self, service: &str, traces: impl Iterator<Item = u64>) -> Vec<u8> {
        let span = |(trace, number): (u64, u64)| {
            let day = self.day_of(trace) + u32::from(number == 2 && trace % 25 == 1);
            let start = day.start().0 + trace * 1_000 + number;
            Span {
                trace_id: trace_id(trace).0.into(),
                span_id: (number + 1).to_be_bytes().into(),
                name: if number == 2 && trace.is_multiple_of(10) {
                    "failed"
                } else {
                    "step"
                }
                .to_owned(),
                start_time_unix_nano: start,
                end_time_unix_nano: start + 1_000,
                ..Span::default()
            }
        };
        let spans = traces.flat_map(|trace| (0..3).map(move |number| (trace, number)));
        request_for_service(service, spans.map(span).collect()).encode_to_vec()
    }

    fn send(&self, cluster: &Cluster) {
        let body = self.request(0..TRACES);
        cluster.wait("the request is accepted", || {
            cluster.insert[0].try_post("/v1/traces", "application/x-protobuf", &body) == Some(200)
        });
    }

    /// Returns the traces that are visible when the given days are downsampled.
    fn expected(&self, downsampled_days: &[Date]) -> VisibleTraces {
        let weight = |trace: u64| {
            let is_always_kept =
                trace.is_multiple_of(10) || trace % 25 == 1 || !downsampled_days.contains(&self.day_of(trace));
            let weight = if is_always_kept { 1 } else { ONE_IN };
            let is_visible =
                self.erased_trace != Some(trace) && (is_always_kept || is_in_sample(&trace_id(trace), ONE_IN));
            is_visible.then_some((trace, (3, weight)))
        };
        (0..TRACES).filter_map(weight).collect()
    }

    /// Returns the visible traces if a complete response is available. Panics if it has an incomplete trace or a
    /// duplicate span, or lacks a trace that both partition variants contain.
    fn check(&self, cluster: &Cluster) -> Option<VisibleTraces> {
        let full = self.expected(&[]);
        let downsampled = self.expected(&[self.first_day, self.first_day + 1]);
        let visible = query_visible_traces(cluster)?;
        assert!(
            downsampled.keys().all(|trace| visible.contains_key(trace)),
            "{visible:?}"
        );
        for (trace, found) in &visible {
            assert!(
                [full.get(trace), downsampled.get(trace)].contains(&Some(found)),
                "{trace}: {found:?}"
            );
        }
        Some(visible)
    }

    fn wait_for(&self, cluster: &Cluster, downsampled_days: &[Date]) {
        cluster.wait("queries return the expected full or downsampled copies", || {
            self.check(cluster) == Some(self.expected(downsampled_days))
        });
    }
}

fn query_visible_traces(cluster: &Cluster) -> Option<VisibleTraces> {
    let all = "/select/logsql/query?query=%22resource_attr:service.name%22:old&allow_partial_response=0";
    let client = cluster.select[0].with_headers(&[("X-Accept-Caveats", "true")]);
    let (_, rows) = client.try_get(all).filter(|(status, _)| *status == 200)?;
    let mut visible = VisibleTraces::new();
    for line in rows.lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        let trace = u64::from_str_radix(row["trace_id"].as_str().unwrap(), 16).unwrap() - 1;
        let weight = row["span_attr:vt.stands_for"]
            .as_str()
            .map_or(1, |value| value.parse().unwrap());
        let entry = visible.entry(trace).or_insert((0, weight));
        assert_eq!(entry.1, weight, "trace {trace} mixes the full and downsampled copies");
        entry.0 += 1;
    }
    Some(visible)
}

fn set_rules_request() -> DownsamplingRequest {
    let query = SummariesQuery {
        stages: Vec::new(),
        limit: 1,
        order: TraceOrder::Newest,
        spans_per_set: 1,
        columns: Vec::new(),
    };
    let plan = QueryPlan {
        tenant: TenantId(0),
        range: TimeRange::ALL,
        filter: SpanFilter::text_equals(Column::Field(SpanField::Name), "failed"),
        shape: QueryShape::Summaries(query),
    };
    DownsamplingRequest::SetRules(Some(RetentionRules {
        keep: vec![RetentionRule::new("failed".to_owned(), Vec::new(), &plan).unwrap()],
        full_days: 2,
        one_in: ONE_IN,
        text: String::new(),
    }))
}

/// Makes an RPC to a storage node, as a select node would.
fn call_node<T>(node: &Server, call: impl AsyncFnOnce(StorageNodeClient) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let credentials = NodeCredentials::new(SharedSecret::new(SECRET.as_bytes()));
    runtime.block_on(async { call(StorageNodeClient::new(&node.http_addr().to_string(), credentials).unwrap()).await })
}

fn send_admin_request(cluster: &Cluster, request: &DownsamplingRequest) {
    let is_accepted = |node: &Server| call_node(node, async |node| node.submit(request.clone()).await).is_ok();
    cluster.wait("the admin request is accepted", || {
        cluster.storage.iter().any(is_accepted)
    });
}

fn report(node: &Server) -> Option<DownsamplingReport> {
    call_node(node, async |node| node.report().await).ok()
}

/// Waits until all nodes store exactly these variants of a partition, given as `(full, downsampled)`.
fn wait_for_variants(cluster: &Cluster, day: Date, variants: (bool, bool)) {
    let has_variants = |report: DownsamplingReport| {
        let stored = report.days.get(&day).copied().unwrap_or_default();
        (stored.full.spans > 0, stored.downsampled.spans > 0) == variants
    };
    cluster.wait("all nodes store the expected full or downsampled copies", || {
        cluster.storage.iter().all(|node| {
            // Transferred spans are counted only once they are in blocks.
            node.try_post("/internal/force_flush", "text/plain", b"") == Some(200)
                && report(node).is_some_and(has_variants)
        })
    });
}

fn layout(folder: &Path) -> ClusterLayout {
    let mut layout = node_join::fast_rebalancing_layout().with_secret(folder);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    layout
}

fn start_cluster_with_spans(layout: &ClusterLayout) -> (Cluster, DownsamplingFixture) {
    let cluster = layout.clone().start();
    // Both partitions are due, even if the test runs past midnight.
    let first_day = UnixNanos::now().day() - 6;
    let erased_trace = None;
    let fixture = DownsamplingFixture {
        first_day,
        erased_trace,
    };
    cluster.wait_in_sync();
    // A cluster that has not agreed on the date yet uses the date of its newest spans.
    let knows_date = |node: &Server| report(node).is_some_and(|report| report.today.is_some());
    cluster.wait("the nodes agree on the day", || cluster.storage.iter().all(knows_date));
    fixture.send(&cluster);
    fixture.wait_for(&cluster, &[]);
    (cluster, fixture)
}

/// Stores a failed trace of the first day on only one of its replicas, like a write that is interrupted and never
/// retried.
fn store_on_one_replica(cluster: &Cluster, fixture: &DownsamplingFixture) {
    let state = call_node(&cluster.storage[0], async |node| node.snapshot(0).await);
    let state = state.unwrap().unwrap();
    let trace = 10 * TRACES;
    let slot = Slot::for_trace(trace_id(trace), state.settings.slots);
    let otlp = fixture.request_for_service("stray", [trace].into_iter());
    let part = RequestPart {
        id: RequestId(1),
        slots: [slot].into_iter().collect(),
        bytes: otlp.len() as u32,
    };
    let write = ReplicaWrite {
        tenant: TenantId(0),
        epoch: state.epoch,
        length: part.bytes,
        parts: vec![part],
        payload: otlp.into(),
        compressed: false,
    };
    let owner = &state.members[&state.placement.owners(slot)[0]].addr;
    let owner = (cluster.storage.iter()).find(|node| node.http_addr().to_string() == *owner);
    call_node(owner.unwrap(), async |node| node.write(write).await).unwrap();
}

#[test]
fn diverged_replicas_downsample_identically_even_if_the_leader_is_killed() {
    let _turn = under_load::acquire_cluster_permit();
    let folder = tempfile::tempdir().unwrap();
    let (mut cluster, fixture) = start_cluster_with_spans(&layout(folder.path()));
    let first = fixture.first_day;
    let second = fixture.first_day + 1;
    store_on_one_replica(&cluster, &fixture);
    send_admin_request(&cluster, &set_rules_request());
    let has_started = |node: &Server| report(node).is_some_and(|report| report.downsampling.attempts > 1);
    cluster.wait("downsampling starts on a non-empty partition", || {
        cluster.storage.iter().any(has_started)
    });
    let leader = cluster.wait_for_leader();
    cluster.storage[leader].kill();
    cluster.storage[leader].start_again();
    fixture.wait_for(&cluster, &[first, second]);
    cluster.wait_for_equal_digests();

    let late = fixture.request(TRACES..TRACES + 1);
    let (status, body) = cluster.insert[0].post_protobuf("/v1/traces", &late);
    let is_rejected = body.contains("3 spans: start time is in a read-only partition; partitions before");
    assert!(is_rejected, "{status}: {body}");

    send_admin_request(&cluster, &DownsamplingRequest::Undo { day: first });
    fixture.wait_for(&cluster, &[second]);
}
