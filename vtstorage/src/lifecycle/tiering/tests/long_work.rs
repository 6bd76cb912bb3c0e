//! Tests of recent searches for spans and traces that began in a cold partition.

use super::*;
use common_model::span::{Resource, SERVICE_NAME, SpanKind};
use common_model::value::Attribute;
use common_plan::contract::{PlanHints, collect};
use common_plan::query::graph::{CallFunction, CallGroup, ConnectionType, ServiceGraphQuery};
use common_plan::query::{Predicate, SpanExpr, TraceField};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recent_query_reads_cold_partitions_only_for_traces_that_began_there() {
    let root = tempfile::tempdir().unwrap();
    let mut store = TieringFixture::with_spans(root.path(), "0s").await;
    let today = TODAY.start();
    let long = Span {
        end: today,
        ..span(0, 3)
    };
    let step = |trace| Span {
        parent_span_id: Some(span(trace, 0).span_id),
        kind: SpanKind::SERVER,
        resource: Arc::new(Resource {
            attributes: vec![Attribute::new(SERVICE_NAME, "late")],
            ..Resource::default()
        }),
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

    let run = async |filter, shape, matches_overlap| {
        let plan = QueryPlan {
            tenant: TENANTS[0],
            range: TODAY.time_range(),
            filter,
            shape,
        };
        let context = QueryContext::unlimited().with_hints(PlanHints::for_search(matches_overlap));
        let result = collect(&*store.service, plan, context.clone()).await.unwrap();
        assert_eq!(context.caveats().list(), []);
        result
    };
    let count_matches = async |trace, needs_root: bool, matches_overlap| {
        let mut filter = SpanFilter::text_equals(Column::Field(SpanField::TraceId), &trace_id(trace).to_string());
        if needs_root {
            filter = filter.and(SpanFilter::value(
                SpanExpr::Trace(TraceField::RootName),
                Predicate::Exists,
            ));
        }
        let shape = QueryShape::Summaries(SummariesQuery::new(10, TraceOrder::Newest, 1, Vec::new()));
        run(filter, shape, matches_overlap)
            .await
            .into_summaries()
            .unwrap()
            .len()
    };
    assert_eq!(count_matches(0, false, true).await, 1);
    assert_eq!(count_matches(5, true, false).await, 1);
    let graph = QueryShape::ServiceGraph(ServiceGraphQuery {
        by: Vec::new(),
        functions: vec![CallFunction::Calls],
    });
    let groups = run(SpanFilter::All, graph, false).await.into_groups().unwrap();
    let is_late_call = |edge: CallGroup<'_>| edge.connection == ConnectionType::Direct && edge.server == "late";
    assert!(CallGroup::all(&groups).any(is_late_call));

    std::fs::rename(&store.bucket, root.path().join("unmounted")).unwrap();
    assert_eq!(count_matches(0, false, false).await, 0);
    assert_eq!(count_matches(TRACE_COUNT, true, false).await, 0);
}
