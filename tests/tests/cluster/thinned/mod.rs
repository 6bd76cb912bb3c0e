//! Old days are thinned while something goes wrong. Every complete answer has each trace whole, once, and with its weight; an undo brings
//! all back.

mod in_bucket;
mod lifecycle;
mod long;

use super::{joined, under_load};
use common::cluster::{
    KeepOrder, KeepReport, KeepRule, KeepRules, Keeper as _, ReplicaWrite, RequestPart, Slot, StorageNode as _,
};
use common::ids::{RequestId, TenantId, TraceId};
use common::query::traces::SummariesQuery;
use common::query::{Column, Filter, Order, Plan, Shape, SpanField};
use common::rpc::{Credentials, RemoteNode, Secret};
use common::span::weight::is_in_sample;
use common::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message as _;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tests::cluster::{Cluster, Layout, SECRET};
use tests::load::request_of;
use tests::process::Server;

const TRACES: u64 = 240;
const ONE_IN: u32 = 4;

/// By trace: its spans, and their weight.
type Seen = BTreeMap<u64, (usize, u32)>;

/// Traces of three spans on two days. Each tenth has failed, and each 25th goes on into the next day.
struct Days {
    first: u32,
    erased: Option<u64>,
}

fn id_of(trace: u64) -> TraceId {
    TraceId(u128::from(trace + 1).to_be_bytes())
}

impl Days {
    fn day_of(&self, trace: u64) -> u32 {
        self.first + u32::from(trace % 4 >= 2)
    }

    fn request(&self, traces: impl Iterator<Item = u64>) -> Vec<u8> {
        self.request_of("old", traces)
    }

    /// Only the service `old` is looked at.
    fn request_of(&self, service: &str, traces: impl Iterator<Item = u64>) -> Vec<u8> {
        let span = |(trace, number): (u64, u64)| {
            let day = self.day_of(trace) + u32::from(number == 2 && trace % 25 == 1);
            let start = u64::from(day) * NANOS_PER_DAY + trace * 1_000 + number;
            Span {
                trace_id: id_of(trace).0.into(),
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
        request_of(service, spans.map(span).collect()).encode_to_vec()
    }

    fn send(&self, cluster: &Cluster) {
        let body = self.request(0..TRACES);
        cluster.wait("the request is taken", || {
            cluster.insert[0].try_post("/v1/traces", "application/x-protobuf", &body) == Some(200)
        });
    }

    /// Where these days are thinned.
    fn expected(&self, thinned: &[u32]) -> Seen {
        let weight = |trace: u64| {
            let is_whole = trace.is_multiple_of(10) || trace % 25 == 1 || !thinned.contains(&self.day_of(trace));
            let weight = if is_whole { 1 } else { ONE_IN };
            let is_there = self.erased != Some(trace) && (is_whole || is_in_sample(&id_of(trace), ONE_IN));
            is_there.then_some((trace, (3, weight)))
        };
        (0..TRACES).filter_map(weight).collect()
    }

    /// A complete answer, if there is one. None has a part of a trace or a span twice, or lacks a trace that both editions have.
    fn check(&self, cluster: &Cluster) -> Option<Seen> {
        let (whole, thin) = (self.expected(&[]), self.expected(&[self.first, self.first + 1]));
        let seen = seen(cluster)?;
        assert!(thin.keys().all(|trace| seen.contains_key(trace)), "{seen:?}");
        for (trace, of) in &seen {
            assert!(
                [whole.get(trace), thin.get(trace)].contains(&Some(of)),
                "{trace}: {of:?}"
            );
        }
        Some(seen)
    }

    fn wait_for(&self, cluster: &Cluster, thinned: &[u32]) {
        cluster.wait("the editions are shown", || {
            self.check(cluster) == Some(self.expected(thinned))
        });
    }
}

fn seen(cluster: &Cluster) -> Option<Seen> {
    let all = "/select/logsql/query?query=%22resource_attr:service.name%22:old&allow_partial_response=0";
    let (_, rows) = cluster.select[0].try_get(all).filter(|(status, _)| *status == 200)?;
    let mut seen = Seen::new();
    for line in rows.lines() {
        let row: Value = serde_json::from_str(line).unwrap();
        let trace = u64::from_str_radix(row["trace_id"].as_str().unwrap(), 16).unwrap() - 1;
        let weight = row["span_attr:vt.stands_for"]
            .as_str()
            .map_or(1, |of| of.parse().unwrap());
        let known = seen.entry(trace).or_insert((0, weight));
        assert_eq!(known.1, weight, "trace {trace} is of two editions");
        known.0 += 1;
    }
    Some(seen)
}

fn rules() -> KeepOrder {
    let query = SummariesQuery {
        stages: Vec::new(),
        limit: 1,
        order: Order::Newest,
        spans_per_set: 1,
        columns: Vec::new(),
    };
    let plan = Plan {
        tenant: TenantId(0),
        range: TimeRange::ALL,
        filter: Filter::text_equals(Column::Field(SpanField::Name), "failed"),
        shape: Shape::Summaries(query),
    };
    KeepOrder::SetRules(Some(KeepRules {
        keep: vec![KeepRule::new("failed".to_owned(), Vec::new(), &plan).unwrap()],
        full_days: 2,
        one_in: ONE_IN,
        text: String::new(),
    }))
}

/// Calls a storage node as a select node does.
fn ask<T>(node: &Server, call: impl AsyncFnOnce(RemoteNode) -> T) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let credentials = Credentials::new(Secret::new(SECRET.as_bytes()));
    runtime.block_on(async { call(RemoteNode::new(&node.http_addr().to_string(), credentials).unwrap()).await })
}

fn order(cluster: &Cluster, order: &KeepOrder) {
    let is_taken = |node: &Server| ask(node, async |node| node.order(order.clone()).await).is_ok();
    cluster.wait("the order is taken", || cluster.storage.iter().any(is_taken));
}

fn report(node: &Server) -> Option<KeepReport> {
    ask(node, async |node| node.report().await).ok()
}

/// Waits until all nodes have just these editions of a day: the whole one, the thinned one.
fn wait_for_editions(cluster: &Cluster, day: u32, editions: (bool, bool)) {
    let has = |report: KeepReport| {
        let stored = report.days.get(&day).copied().unwrap_or_default();
        (stored.whole.spans > 0, stored.thinned.spans > 0) == editions
    };
    cluster.wait("the editions are stored", || {
        cluster.storage.iter().all(|node| {
            // What was moved is counted once it is in blocks.
            node.try_post("/internal/force_flush", "text/plain", b"") == Some(200) && report(node).is_some_and(has)
        })
    });
}

fn layout(folder: &Path) -> Layout {
    let mut layout = joined::layout().with_secret(folder);
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    layout
}

fn filled(layout: &Layout) -> (Cluster, Days) {
    let cluster = layout.clone().start();
    // Both are due, whenever midnight comes.
    let (first, erased) = (UnixNanos::now().day() - 6, None);
    let days = Days { first, erased };
    cluster.wait_in_sync();
    // A cluster that has agreed on no day yet takes that of its newest spans.
    let has_a_day = |node: &Server| report(node).is_some_and(|report| report.today.is_some());
    cluster.wait("the nodes agree on the day", || cluster.storage.iter().all(has_a_day));
    days.send(&cluster);
    days.wait_for(&cluster, &[]);
    (cluster, days)
}

/// Stores a failed trace of the first day on one of its replicas only, as a write does that is cut off and never sent again.
fn store_on_one_replica(cluster: &Cluster, days: &Days) {
    let state = ask(&cluster.storage[0], async |node| node.snapshot(0).await);
    let (state, trace) = (state.unwrap().unwrap(), 10 * TRACES);
    let slot = Slot::of(id_of(trace), state.settings.slots);
    let otlp = days.request_of("stray", [trace].into_iter());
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
    ask(owner.unwrap(), async |node| node.write(write).await).unwrap();
}

#[test]
fn replicas_that_differ_come_to_one_edition_though_the_leader_is_killed() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (mut cluster, days) = filled(&layout(folder.path()));
    let (first, second) = (days.first, days.first + 1);
    store_on_one_replica(&cluster, &days);
    order(&cluster, &rules());
    let has_begun = |node: &Server| report(node).is_some_and(|report| report.keeping.attempts > 1);
    cluster.wait("a day with spans is begun", || cluster.storage.iter().any(has_begun));
    let leader = cluster.wait_for_leader();
    cluster.storage[leader].kill();
    cluster.storage[leader].start_again();
    days.wait_for(&cluster, &[first, second]);
    cluster.wait_for_equal_digests();

    let late = days.request(TRACES..TRACES + 1);
    let (status, answer) = cluster.insert[0].post_for_text("/v1/traces", &late);
    let is_told = answer.contains("3 spans: start time is in a read-only partition; partitions before");
    assert!(is_told, "{status}: {answer}");

    order(&cluster, &KeepOrder::Undo { day: first });
    days.wait_for(&cluster, &[second]);
}
