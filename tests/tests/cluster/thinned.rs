//! Old days are thinned while nodes stop at each step, a disk is lost, a node joins and a trace is erased. Every complete answer has
//! each trace whole, once, and with its weight; an undo brings all back.

use super::{joined, under_load};
use common::cluster::{KeepOrder, KeepReport, KeepRule, KeepRules, Keeper as _, ThinStage};
use common::date::Date;
use common::ids::{TenantId, TraceId};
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
use std::time::{Duration, Instant};
use tests::cluster::{Cluster, Layout};
use tests::load::request_of;
use tests::process::{Options, PATIENCE, Program, Server};
use tests::vtctl::{vtctl, vtctl_json};
use vtstorage::engine::store::Failpoint;

const SECRET: &str = "the secret of this cluster, long enough";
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
        request_of("old", spans.map(span).collect()).encode_to_vec()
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
    let file = folder.join("secret");
    std::fs::write(&file, SECRET).unwrap();
    let (mut layout, flag) = (joined::layout(), format!("--cluster.secretFile={}", file.display()));
    layout.storage_flags.push("--retentionPeriod=30d".to_owned());
    for flags in [
        &mut layout.storage_flags,
        &mut layout.insert_flags,
        &mut layout.select_flags,
    ] {
        flags.push(flag.clone());
    }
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

#[test]
fn both_editions_go_with_moves_and_erasures_and_an_undo_brings_all_back() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let layout = layout(folder.path());
    let (mut cluster, mut days) = filled(&layout);
    let (first, second) = (days.first, days.first + 1);
    order(&cluster, &rules());
    days.wait_for(&cluster, &[first, second]);

    let late = days.request(TRACES..TRACES + 1);
    let (status, answer) = cluster.insert[0].post_for_text("/v1/traces", &late);
    assert!(answer.contains("are closed"), "{status}: {answer}");

    // Only the edition that nobody sees has it.
    let thinned = days.expected(&[first, second]);
    let hidden = (0..TRACES).find(|trace| days.day_of(*trace) == first && !thinned.contains_key(trace));
    let (filter, addr) = (
        format!("trace_id:={}", id_of(hidden.unwrap())),
        cluster.select[0].http_addr().to_string(),
    );
    vtctl_json(&[
        "erase", "traces", "--logsql", &filter, "--addr", &addr, "--count", "1", "--yes",
    ]);
    days.erased = hidden;

    cluster.storage[1].kill();
    cluster.storage[1].lose_disk();
    cluster.storage[1].start_again();
    cluster.wait_in_sync();
    cluster.wait_until_moved();
    cluster.join(&layout);
    cluster.wait_in_sync();
    wait_for_editions(&cluster, first, (true, true));
    cluster.wait_until_moved();
    days.wait_for(&cluster, &[first, second]);

    order(&cluster, &KeepOrder::Undo { day: first });
    order(&cluster, &KeepOrder::Confirm { day: second });
    wait_for_editions(&cluster, first, (true, false));
    wait_for_editions(&cluster, second, (false, true));
    days.wait_for(&cluster, &[second]);
    cluster.wait_for_equal_digests();
}

#[test]
fn nodes_stop_at_each_step() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (mut cluster, days) = filled(&layout(folder.path()));
    let both = [days.first, days.first + 1];
    let (making, deleting) = Failpoint::THINNING.split_at(3);
    stop_at(&mut cluster, &days, making, &[rules()]);
    days.wait_for(&cluster, &both);
    stop_at(
        &mut cluster,
        &days,
        deleting,
        &both.map(|day| KeepOrder::Confirm { day }),
    );
    both.iter()
        .for_each(|day| wait_for_editions(&cluster, *day, (false, true)));
    days.wait_for(&cluster, &both);
    cluster.wait_for_equal_digests();
    let keeping = report(&cluster.storage[0]).unwrap().keeping;
    assert!(both.iter().all(|day| keeping.days[day].stage == ThinStage::Final));
}

#[test]
fn a_cluster_takes_over_the_days_of_a_node_of_its_own() {
    let (_turn, folder) = (under_load::turn(), tempfile::tempdir().unwrap());
    let (data, file) = (folder.path().join("data"), folder.path().join("keep.toml"));
    let (first, erased) = (UnixNanos::now().day() - 6, None);
    let days = Days { first, erased };
    let options = Options::of(Program::Single).flag("--retentionPeriod=30d");
    let mut single = options.data_dir(&data).start();
    assert_eq!(single.post_for_text("/v1/traces", &days.request(0..TRACES)).0, 200);
    let text = "keep = [{ name = 'failed', traceql = '{ name = \"failed\" }' }]\nrest = { full = '2d', one_in = 4 }";
    std::fs::write(&file, text).unwrap();
    let addr = single.http_addr().to_string();
    let retention = |words: &[&str]| vtctl(&[&["retention", "--yes", "--addr", &addr], words].concat(), &[]);
    let set = retention(&["set", "--force", file.to_str().unwrap()]);
    assert!(set.status.success(), "{set:?}");
    let deadline = Instant::now() + PATIENCE;
    while !retention(&["confirm", &Date(first + 1).to_string()]).status.success() {
        assert!(Instant::now() < deadline, "{}", single.log());
        std::thread::sleep(Duration::from_millis(200));
    }
    single.wait_for_log("deleted the edition");
    assert!(single.stop().success(), "{}", single.log());

    let one = Layout {
        storage: 1,
        data: vec![data],
        ..layout(folder.path())
    };
    let mut cluster = one.clone().start();
    days.wait_for(&cluster, &[first, first + 1]);
    cluster.join(&one);
    cluster.wait_in_sync();
    wait_for_editions(&cluster, first, (true, true));
    wait_for_editions(&cluster, first + 1, (false, true));
    cluster.wait_until_moved();
    order(&cluster, &KeepOrder::Undo { day: first });
    wait_for_editions(&cluster, first, (true, false));
    days.wait_for(&cluster, &[first + 1]);
}

/// Has each node stop at one of the steps that follow from some orders, and starts it again.
fn stop_at(cluster: &mut Cluster, days: &Days, points: &[Failpoint], orders: &[KeepOrder]) {
    for (at, point) in points.iter().enumerate() {
        // The first day that is judged has no spans.
        assert!(cluster.storage[at].stop().success());
        cluster.storage[at].start_again_with_flag(format!("--debug.failpoint={}:2", point.name()));
        cluster.wait_in_sync();
    }
    let mut armed: Vec<usize> = (0..points.len()).collect();
    orders.iter().for_each(|next| order(cluster, next));
    while !armed.is_empty() {
        let stopped = || armed.iter().position(|at| cluster.storage[*at].has_exited());
        cluster.wait("a node stops", || {
            // Whatever is complete meanwhile is right.
            days.check(cluster);
            stopped().is_some()
        });
        let place = stopped().unwrap();
        let at = armed.remove(place);
        cluster.storage[at].wait();
        cluster.storage[at].start_again_without_flag("--debug.failpoint");
    }
}
