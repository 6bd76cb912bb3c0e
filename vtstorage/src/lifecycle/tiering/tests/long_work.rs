//! Tests of recent searches for spans and traces that began in a cold partition.

use super::*;
use common_plan::contract::{CaveatReason, PlanHints, collect};
use common_plan::query::{Predicate, SpanExpr, TraceField};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recent_search_reports_missed_cold_spans_without_the_bucket() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "0s").await;
    let today = TODAY.start();
    let long = Span {
        end: today,
        ..span(0, 3)
    };
    let step = |trace| Span {
        parent_span_id: Some(span(trace, 0).span_id),
        start: today,
        end: today,
        ..span(trace, 4)
    };
    store
        .write(TENANTS[0], protobuf(&[long, step(5), step(TRACE_COUNT)]))
        .await;
    // The fixture's own loop would reject these additional spans.
    let deadline = Instant::now() + TIMEOUT;
    while store.engine.cold_partitions().first_day_on_disk < NEWEST_MOVED {
        assert!(Instant::now() < deadline);
        store.run_round().await.unwrap();
        sleep(Duration::from_millis(10)).await;
    }
    store.service.fetch_indexes().await;
    std::fs::rename(&store.bucket, root.path().join("unmounted")).unwrap();

    let with_root = |trace| {
        let has_id = SpanFilter::text_equals(Column::Field(SpanField::TraceId), &trace_id(trace).to_string());
        has_id.and(SpanFilter::value(
            SpanExpr::Trace(TraceField::RootName),
            Predicate::Exists,
        ))
    };
    for (filter, matches_overlap, expected) in [
        (SpanFilter::All, true, Some(CaveatReason::LongSpans)),
        (SpanFilter::All, false, None),
        (with_root(5), false, Some(CaveatReason::IncompleteTrace)),
        (with_root(TRACE_COUNT), false, None),
    ] {
        let plan = QueryPlan {
            tenant: TENANTS[0],
            range: TODAY.time_range(),
            filter,
            shape: QueryShape::Summaries(SummariesQuery::new(10, TraceOrder::Newest, 1, Vec::new())),
        };
        let context = QueryContext::unlimited().with_hints(PlanHints::for_search(matches_overlap));
        collect(&*store.service, plan, context.clone()).await.unwrap();
        assert_eq!(context.caveats().list().first().map(|caveat| caveat.reason), expected);
    }
}
