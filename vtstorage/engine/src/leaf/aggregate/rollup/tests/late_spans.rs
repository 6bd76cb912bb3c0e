//! Rollups of calls after spans of their traces have arrived late.

use super::*;
use crate::leaf::UnreadPartitions;
use crate::leaf::aggregate::rollup::late_spans::{LateEffect, LateSpans, late_effects};
use crate::leaf::aggregate::rollup::validity::valid_rollups;

/// Like [`compare`]. The shortest and the longest duration may be estimates, because calls were removed from cells.
async fn compare_corrected(engine: &Engine, extent: &Extent) -> u64 {
    let by_minute = ServiceGraphQuery {
        by: vec![CallKey {
            side: CallSide::Call,
            key: time_key(MINUTE, 0),
        }],
        functions: vec![CallFunction::Calls, CallFunction::Time(CallSide::Client)],
    };
    let by_minute = QueryPlan {
        range: TimeRange::new(UnixNanos(first_start() + MINUTE / 3), TODAY.end()),
        ..plan(SpanFilter::All, QueryShape::ServiceGraph(by_minute))
    };
    compare(engine, &by_minute, extent).await;
    compare_within(engine, &graph_plan(), extent, 0.012).await
}

fn call_rollups(engine: &Engine) -> Vec<u64> {
    Vec::from_iter(engine.rollups().numbers(TenantId(0), RollupKind::Calls))
}

/// Restarts the store, which would otherwise merge its recent blocks with new ones that have the same traces.
fn reopen(engine: Arc<Engine>, dir: &tempfile::TempDir) -> Arc<Engine> {
    drop(engine);
    open(dir.path(), &FLAGS)
}

fn late_servers() -> Vec<Span> {
    let late = TRACES.filter(|number| is_late(*number));
    late.map(|number| trace(number)[2].clone()).collect()
}

#[tokio::test]
async fn a_late_server_span_replaces_the_unanswered_call_of_a_rollup() {
    let dir = tempfile::tempdir().unwrap();
    let engine = reopen(filled_store(dir.path()).await, &dir);
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let all_rows = compare(&engine, &graph_plan(), &extent).await;
    let late = late_servers();

    write_spans(&engine, &late[..10]).await;
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 10);
    engine.force_flush().await.unwrap();
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 10);

    let engine = reopen(engine, &dir);
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 10);
    // A stored correction is applied once, also beside the next one and after a restart.
    build_rollups(&engine, &extent).await;
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows);
    write_spans(&engine, &late[10..30]).await;
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 20);
    drop(engine);
    std::fs::remove_file(dir.path().join("data/rollups/checked")).unwrap();
    let engine = open(dir.path(), &FLAGS);
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 20);
}

#[tokio::test]
async fn late_spans_that_change_no_call_leave_the_rollup_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let engine = reopen(filled_store(dir.path()).await, &dir);
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let all_rows = compare(&engine, &graph_plan(), &extent).await;
    let built = call_rollups(&engine);
    let internal_child = |number| {
        let [root, ..] = trace(number);
        Span {
            span_id: SpanId([9; 8]),
            parent_span_id: Some(root.span_id),
            kind: SpanKind::INTERNAL,
            ..root
        }
    };
    let mut spans: Vec<Span> = (TRACES.end..TRACES.end + 1_500).flat_map(trace).collect();
    spans.extend((0..100).map(internal_child));
    write_spans(&engine, &spans).await;
    assert_eq!(compare(&engine, &graph_plan(), &extent).await, all_rows);
    engine.force_flush().await.unwrap();
    assert_eq!(compare(&engine, &graph_plan(), &extent).await, all_rows);
    build_rollups(&engine, &extent).await;
    assert!(call_rollups(&engine).starts_with(&built));
}

#[tokio::test]
async fn a_rollup_is_built_again_if_most_of_its_traces_have_late_spans() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let extent = Extent::all(SLOTS);
    let spans = (0..1_500).flat_map(trace);
    let (late, early): (Vec<Span>, Vec<Span>) = spans.partition(|span| span.span_id == SpanId([3; 8]));
    write_spans(&engine, &early).await;
    engine.force_flush().await.unwrap();
    build_rollups(&engine, &extent).await;
    let engine = reopen(engine, &dir);
    write_spans(&engine, &late).await;
    engine.force_flush().await.unwrap();
    assert_eq!(compare(&engine, &graph_plan(), &extent).await, 0);
    build_rollups(&engine, &extent).await;
    assert_eq!(compare(&engine, &graph_plan(), &extent).await, 3_000);
}

#[tokio::test]
async fn a_merge_of_a_partner_with_late_spans_does_not_count_a_change_twice() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled_store(dir.path()).await;
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    for late in late_servers().chunks(200) {
        write_spans(&engine, late).await;
        engine.force_flush().await.unwrap();
        build_rollups(&engine, &extent).await;
        compare_corrected(&engine, &extent).await;
        engine.force_merge().await.unwrap();
        compare_corrected(&engine, &extent).await;
    }
}

#[tokio::test]
async fn a_late_child_corrects_a_block_that_ended_long_before_its_rollup() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), &FLAGS);
    let extent = Extent::all(SLOTS);
    let starting_at = |minute: u64, span: Span| {
        let start = UnixNanos(first_start() + minute * MINUTE + 1);
        Span {
            start,
            end: start,
            ..span
        }
    };
    for (minute, numbers) in [(0, 0..200), (24, 200..400)] {
        let callers = numbers.flat_map(|number| trace(number).into_iter().take(2));
        write_spans(&engine, &Vec::from_iter(callers.map(|span| starting_at(minute, span)))).await;
        engine.force_flush().await.unwrap();
    }
    build_rollups(&engine, &extent).await;
    let all_rows = compare(&engine, &graph_plan(), &extent).await;
    let [_, _, server] = trace(1);
    write_spans(&engine, &[starting_at(30, server)]).await;
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 1);
    // With so many traces in the heads, the search scans blocks instead of using the index.
    let others = (400..1_500).map(|number| starting_at(30, trace(number)[0].clone()));
    write_spans(&engine, &Vec::from_iter(others)).await;
    assert_eq!(compare_corrected(&engine, &extent).await, all_rows - 1);
}

#[tokio::test]
async fn a_rollup_that_a_crash_kept_beside_its_corrected_version_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let engine = reopen(filled_store(dir.path()).await, &dir);
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let path = dir.path().join(format!("data/rollups/{}", call_rollups(&engine)[0]));
    let original = std::fs::read(&path).unwrap();
    write_spans(&engine, &late_servers()[..10]).await;
    engine.force_flush().await.unwrap();
    build_rollups(&engine, &extent).await;
    let corrected = call_rollups(&engine);
    assert!(!path.exists());

    std::fs::write(&path, original).unwrap();
    let engine = reopen(engine, &dir);
    assert_eq!(call_rollups(&engine), corrected);
    assert!(!path.exists());
}

/// Cold partitions that have spans of the trace with this number.
struct ColdTrace(u64);

impl UnreadPartitions for ColdTrace {
    fn has_span_lasting_until(&self, _: UnixNanos) -> bool {
        false
    }

    fn has_any_trace(&self, hashes: &[u64]) -> bool {
        hashes.contains(&trace_id(self.0).hash())
    }
}

#[tokio::test]
async fn a_rollup_is_not_corrected_without_the_cold_spans_of_a_late_trace() {
    let dir = tempfile::tempdir().unwrap();
    let engine = reopen(filled_store(dir.path()).await, &dir);
    let extent = Extent::all(SLOTS);
    build_rollups(&engine, &extent).await;
    let (late, unchanged, in_no_rollup) = (11, 12, TRACES.end);
    write_spans(&engine, &[late, in_no_rollup].map(|number| trace(number)[2].clone())).await;
    for (cold, is_outdated) in [(late, true), (unchanged, false), (in_no_rollup, false)] {
        let index = Arc::new(engine.block_finder());
        let pool = engine.query_pool().clone();
        let query = LeafQuery::new(graph_plan(), QueryContext::unlimited(), engine.view(), index, pool).unwrap();
        let mut query = query.restrict(extent.clone(), CorruptionFlag::default());
        query.max_trace_duration = engine.block_finder().max_trace_duration();
        query.adjacency = engine.block_finder().adjacency();
        query.distant_search.unread = Some(Arc::new(ColdTrace(cold)));
        let store = engine.rollups();
        let rollups = valid_rollups(&query, store, RollupKind::Calls).unwrap();
        let rollups = rollups.iter().map(Arc::as_ref).collect();
        let effects = late_effects(&query, rollups, &store.index(), LateSpans::All).unwrap();
        assert!(!effects.is_empty());
        for effect in effects.values() {
            assert_eq!(matches!(effect, LateEffect::Outdated), is_outdated, "{cold}");
        }
    }
}
