//! Tests that a span counts once if it has records on both sides of a placement change.

use super::crossing::{call, counts_by_root, describe, graph};
use super::summaries::five_spans;
use super::*;
use common_cluster::{PlacementEntry, VerificationFindings, VerificationRound};
use common_model::date::Date;
use common_model::ids::Epoch;
use common_model::span::StatusCode;
use common_model::span::dedup::deduplicate;
use common_model::time::UnixNanos;
use common_model::value::Attribute;
use common_plan::contract::{ArrivalWindow, CaveatReason, PlanHints};
use common_plan::query::graph::CallFunction;
use common_plan::query::{DifferencesQuery, Predicate};
use proptest::prelude::*;

const MINUTE: u64 = 60_000_000_000;
const EPOCHS: u32 = 3;
const STEP: Duration = Duration::from_millis(10);

/// Returns the unfinished, finished or failed record of a span. Each trace has five spans, and starts in its own minute.
fn record(number: u64, version: u8) -> Span {
    let (trace, index) = (number / 5, number % 5);
    let mut record = call(trace).get(index as usize).cloned().unwrap_or(span(trace, index));
    record.start.0 += trace * MINUTE;
    record.end.0 += trace * MINUTE;
    record.attributes.push(Attribute::new(format!("v{version}"), "set"));
    match version {
        0 => record.end = record.start,
        1 => {}
        _ => record.status_code = StatusCode::ERROR,
    }
    if trace.is_multiple_of(3) {
        record.set_weight(4);
    }
    record
}

fn all_plans() -> Vec<QueryPlan> {
    let has = |key: &str| SpanFilter::Test(Column::span(key), Predicate::Exists);
    vec![
        counts(),
        rows(),
        // Only a merged span can match.
        QueryPlan {
            filter: has("v0").and(has("v1")),
            ..counts()
        },
        plan(QueryShape::Columns),
        plan(QueryShape::Differences(DifferencesQuery::new(has("v2")))),
        graph(CallFunction::Calls),
        counts_by_root(),
        five_spans(3),
    ]
}

fn describe_any(result: &QueryResult) -> Vec<String> {
    match result {
        QueryResult::Rows { .. } => vec![format!("{:?}", span_occurrences(result))],
        QueryResult::Columns { spans, .. } => vec![format!("{spans:?}")],
        other => describe(other),
    }
}

async fn assert_exact(fixture: &FanoutFixture, plan: &QueryPlan) {
    let context = QueryContext::new(Duration::from_secs(60), 64 << 20);
    let result = collect(&fixture.source, plan.clone(), context.clone()).await.unwrap();
    assert_eq!(describe_any(&result), describe_any(&fixture.expected(plan)), "{plan:?}");
    let caveats = context.caveats().list();
    let is_double_counting = |reason| reason == CaveatReason::SuspectedDuplicates;
    assert!(!caveats.iter().any(|caveat| is_double_counting(caveat.reason)));
}

/// Returns a cluster whose history entries are separate, or were merged by rebalancing and await verification.
fn cluster(owners: &[u64], is_rebalanced: bool) -> FakeQueryCluster {
    let history = |slot: u16, epoch: u32| vec![owners[(usize::from(slot) * 3 + epoch as usize) % owners.len()]];
    let cluster = FakeQueryCluster::new(3, if is_rebalanced { 1 } else { EPOCHS }, history);
    let mut state = cluster.state.lock();
    state.epoch = Epoch(EPOCHS);
    state.sealed = Epoch(EPOCHS - 1);
    state.verification.merged_from = is_rebalanced.then_some(Epoch(2));
    drop(state);
    cluster
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(12, 200)))]

    #[test]
    fn records_in_any_epochs_give_the_result_of_their_merged_spans(
        owners in prop::collection::vec(1u64..=3, 7),
        is_rebalanced in any::<bool>(),
        // For each span and epoch, the version of its record there.
        versions in prop::collection::vec(prop::array::uniform3(prop::option::weighted(0.4, 0u8..3)), 50),
        first_minute in 0u64..5,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let mut fixture = FanoutFixture::new(cluster(&owners, is_rebalanced));
            let mut records = Vec::new();
            for (number, by_epoch) in (0..).zip(&versions) {
                for (epoch, version) in (1..).zip(by_epoch) {
                    if let Some(record) = version.map(|version| record(number, version)) {
                        fixture.cluster.store(epoch, &record);
                        records.push(record);
                    }
                }
            }
            fixture.spans = deduplicate(records);
            let range = TimeRange::new(UnixNanos(first_minute * MINUTE), UnixNanos(9 * MINUTE));
            for plan in all_plans() {
                assert_exact(&fixture, &QueryPlan { range, ..plan }).await;
            }
        });
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_between_any_two_steps_of_a_query_counts_once() {
    for steps_before in 0..6 {
        let mut fixture = FanoutFixture::new(cluster(&[1, 2], false));
        fixture.fill(1);
        for id in 1..=2 {
            fixture.cluster.set_fault(id, FakeNodeFault::ScansFor(STEP));
        }
        let retry = async {
            tokio::time::sleep(STEP * steps_before + STEP / 2).await;
            fixture.cluster.store(EPOCHS, &fixture.spans[0]);
        };
        let plan = counts();
        tokio::join!(assert_exact(&fixture, &plan), retry);
    }
}

async fn count_has_caveat(fixture: &FanoutFixture) -> bool {
    let context = QueryContext::new(Duration::from_secs(60), 64 << 20);
    collect(&fixture.source, counts(), context.clone()).await.unwrap();
    let caveats = context.caveats().list();
    caveats
        .iter()
        .any(|caveat| caveat.reason == CaveatReason::SuspectedDuplicates)
}

/// Returns a cluster with one history entry on nodes 1 and 2. Queries read only node 1, and are not hedged.
fn cluster_with_stale_replica() -> FanoutFixture {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(3, 1, |_, _| vec![1, 2]));
    fixture.source = ClusterSource::with_slow_node_threshold(fixture.cluster.clone(), Duration::ZERO);
    fixture.fill(1);
    fixture.cluster.mark_stale(2);
    fixture
}

/// Moves all slots to `node` during the first step of a query, and sends a span again.
async fn move_slots_and_retry(fixture: &FanoutFixture, node: u64) {
    tokio::time::sleep(STEP / 2).await;
    let mut state = fixture.cluster.state.lock();
    state.epoch = Epoch(2);
    for history in &mut state.placement.slots {
        history.push(PlacementEntry {
            from: Epoch(2),
            replicas: vec![common_cluster::NodeId(node)],
            last_day_of_earlier_epochs: Date::MIN,
            lost: 0,
        });
    }
    drop(state);
    fixture.cluster.clear_stale(2);
    fixture.cluster.store(2, &fixture.spans[0]);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_fails_over_after_a_placement_change_counts_a_retry_once() {
    for plan in [counts(), rows(), counts_by_root()] {
        let fixture = cluster_with_stale_replica();
        fixture.cluster.set_fault(1, FakeNodeFault::Hangs);
        tokio::join!(assert_exact(&fixture, &plan), move_slots_and_retry(&fixture, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_that_may_include_a_retry_after_a_placement_change_has_a_caveat() {
    let fixture = cluster_with_stale_replica();
    fixture.cluster.set_fault(1, FakeNodeFault::Late(STEP));
    let (has_caveat, ()) = tokio::join!(count_has_caveat(&fixture), move_slots_and_retry(&fixture, 1));
    assert!(has_caveat);
}

#[tokio::test(start_paused = true)]
async fn only_a_query_that_switches_replicas_while_they_merge_records_has_a_caveat() {
    for (is_merging, switches) in [(true, true), (true, false), (false, true)] {
        let fixture = cluster_with_stale_replica();
        fixture.cluster.set_fault(1, FakeNodeFault::ScansFor(STEP));
        {
            let mut state = fixture.cluster.state.lock();
            state.epoch = Epoch(3);
            state.sealed = Epoch(if is_merging { 2 } else { 1 });
            state.verification.running = Some(VerificationRound {
                number: 1,
                started_at: 0,
                epoch: Epoch(2),
                duplicates_from: Some(Epoch(2)),
                pass: VerificationRound::MERGE_PASS,
                awaited: [].into(),
                findings: VerificationFindings::default(),
            });
        }
        let switch = async {
            tokio::time::sleep(STEP / 2).await;
            if switches {
                fixture.cluster.clear_stale(2);
                fixture.cluster.mark_stale(1);
            }
        };
        let (has_caveat, ()) = tokio::join!(count_has_caveat(&fixture), switch);
        assert_eq!(has_caveat, is_merging && switches);
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_searched_once_verification_has_merged_the_records() {
    let mut fixture = FanoutFixture::new(cluster(&[1], true));
    fixture.cluster.state.lock().verification.merged_from = None;
    fixture.fill(EPOCHS);
    assert_exact(&fixture, &counts()).await;
    assert_eq!(fixture.cluster.query_count(1), 1);
}

#[tokio::test(start_paused = true)]
async fn one_inventory_suffices_if_only_the_newest_epoch_has_spans_in_the_range() {
    let mut fixture = FanoutFixture::new(cluster(&[1], true));
    fixture.cluster.store(1, &record(0, 1));
    fixture.spans.push(record(25, 1));
    fixture.cluster.store(EPOCHS, &fixture.spans[0]);
    let range = TimeRange::new(UnixNanos(MINUTE), UnixNanos(9 * MINUTE));
    assert_exact(&fixture, &QueryPlan { range, ..counts() }).await;
    assert_eq!(fixture.cluster.query_count(1), 2);
}

#[tokio::test(start_paused = true)]
async fn a_live_tail_does_not_search_for_repeated_spans() {
    let mut fixture = FanoutFixture::new(cluster(&[1], true));
    fixture.fill(EPOCHS);
    let since = std::time::Instant::now();
    let context = QueryContext::new(Duration::from_secs(60), 64 << 20).with_hints(PlanHints {
        arrivals: Some(ArrivalWindow {
            since,
            required_since: since,
        }),
        ..PlanHints::default()
    });
    collect(&fixture.source, rows(), context).await.unwrap();
    assert_eq!(fixture.cluster.query_count(1), 1);
}
