//! Tests queries for the newest rows across several nodes.

use super::fake::{FakeNodeFault, FakeQueryCluster, span};
use super::{FanoutFixture, plan};
use common_model::span::Span;
use common_plan::query::{QueryPlan, QueryResult, QueryShape, ResultRowBatch, RowOrder, RowProjection, RowsQuery};

pub(super) fn newest(limit: usize) -> QueryPlan {
    plan(QueryShape::Rows(RowsQuery {
        projection: RowProjection::Spans,
        order: RowOrder::Newest,
        limit: Some(limit),
    }))
}

/// Returns the start times and span ids of the newest `limit` rows in a result.
pub(super) fn newest_rows(result: QueryResult, limit: usize) -> Vec<(u64, [u8; 8])> {
    let QueryResult::Rows { parts, .. } = result else {
        panic!("{result:?}")
    };
    let spans = parts.into_iter().flat_map(|part| match part {
        ResultRowBatch::Spans(spans) => spans,
        ResultRowBatch::Columns(_) => panic!("no columns were requested"),
    });
    let mut rows: Vec<_> = spans.map(|span: Span| (span.start.0, span.span_id.0)).collect();
    rows.sort_unstable_by(|a, b| b.cmp(a));
    rows.truncate(limit);
    rows
}

/// Three nodes, two replicas, and 200 traces of 5 spans with distinct start times.
fn new_fixture(first: impl Fn(u16) -> u64) -> FanoutFixture {
    let mut fixture = FanoutFixture::new(FakeQueryCluster::new(3, 1, |slot, _| {
        vec![first(slot) + 1, (first(slot) + 1) % 3 + 1]
    }));
    for trace in 0..200 {
        for index in 0..5 {
            let span = span(trace, index);
            fixture.cluster.store(1, &span);
            fixture.spans.push(span);
        }
    }
    fixture
}

async fn check(fixture: &FanoutFixture, limit: usize) {
    let plan = newest(limit);
    let (result, partial) = fixture.query(&plan, false).await.unwrap();
    assert!(!partial);
    assert_eq!(
        newest_rows(result, limit),
        newest_rows(fixture.expected(&plan), limit),
        "{limit}"
    );
}

#[tokio::test(start_paused = true)]
async fn newest_rows_are_found_on_any_node() {
    for fixture in [new_fixture(|slot| u64::from(slot) % 3), new_fixture(|_| 0)] {
        for limit in [0, 1, 20, 100, 999, 1_000, 1_001, 20_000] {
            check(&fixture, limit).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_rows_are_lost_when_nodes_fail() {
    for fault in [
        FakeNodeFault::ConnectionRefused,
        FakeNodeFault::FailsAfter(0),
        FakeNodeFault::FailsAfter(90),
        FakeNodeFault::HangsAfter(90),
        FakeNodeFault::NotInSync,
        FakeNodeFault::Overloaded,
    ] {
        let fixture = new_fixture(|slot| u64::from(slot) % 3);
        fixture.cluster.set_fault(2, fault);
        check(&fixture, 400).await;
        // Other nodes take over only the failed node's extent. The whole query is not repeated.
        assert!(
            (1..=3).map(|id| fixture.cluster.query_count(id)).sum::<usize>() <= 5,
            "{fault:?}"
        );
    }
}
