//! Deduplication of requests and spans.

use super::calls::calls;
use super::harness::{StoreHarness, TENANT, assert_same_spans};
use super::spans::{attr, noon, service, span, span_id, trace_id};
use common_model::span::{Span, SpanKind, StatusCode};
use common_model::time::TimeRange;
use common_plan::query::{Column, SpanFilter};

async fn number_of_spans(harness: &StoreHarness, trace: u128) -> usize {
    harness
        .by_id(&[trace_id(trace)])
        .await
        .iter()
        .map(|trace| trace.spans.len())
        .sum()
}

async fn number_of_calls(harness: &StoreHarness) -> u64 {
    let edges = calls(harness, TENANT, TimeRange::ALL).await;
    edges.iter().map(|(_, _, count)| count).sum()
}

fn call(trace: u128) -> [Span; 2] {
    let start = noon();
    [
        span(trace, 1, start),
        Span {
            resource: service("db"),
            parent_span_id: Some(span_id(1)),
            ..span(trace, 2, start + 1)
        },
    ]
}

pub async fn duplicate_request_counts_once(harness: &StoreHarness) {
    for _ in 0..3 {
        harness.write(&call(1)).await;
    }
    assert_eq!(number_of_spans(harness, 1).await, 2);
    assert_eq!(number_of_calls(harness).await, 1);
    harness.write(&call(1)).await;
    assert_eq!(number_of_spans(harness, 1).await, 2);
}

/// A client that re-batches on retry sends the same spans in a different request.
pub async fn duplicate_span_counts_once(harness: &StoreHarness) {
    let [parent, child] = call(1);
    harness.write(&[parent.clone(), child.clone(), child.clone()]).await;
    harness.write(&[child.clone(), parent]).await;
    harness.write(&[child, span(2, 9, noon())]).await;
    assert_eq!(number_of_spans(harness, 1).await, 2);
    assert_eq!(number_of_calls(harness).await, 1);
    assert_eq!(harness.find(SpanFilter::All).await.len(), 2);
    let found = harness
        .traces(super::harness::search(
            SpanFilter::All,
            TimeRange::ALL,
            10,
            common_plan::query::TraceOrder::Newest,
        ))
        .await;
    assert_eq!(found.iter().map(|trace| trace.spans.len()).sum::<usize>(), 3);
}

/// This holds in either order of arrival. A filter that matches only the unfinished record finds nothing.
pub async fn finished_span_supersedes_unfinished_record(harness: &StoreHarness) {
    let records = |trace| {
        let finished = Span {
            attributes: vec![attr("state", "done")],
            ..span(trace, 1, noon())
        };
        let started = Span {
            end: finished.start,
            attributes: vec![attr("state", "running")],
            ..finished.clone()
        };
        (started, finished)
    };
    let state = |text| SpanFilter::text_equals(Column::span("state"), text);
    let one = records(1);
    let two = records(2);
    harness.write(&[one.0, two.1.clone()]).await;
    assert_eq!(harness.find(state("running")).await, [1]);
    harness.write(&[one.1.clone(), two.0]).await;
    assert_eq!(harness.find(state("running")).await, Vec::<u128>::new());
    assert_eq!(harness.find(state("done")).await.len(), 2);
    for finished in [one.1, two.1] {
        assert_same_spans(&harness.by_id(&[finished.trace_id]).await[0].spans, &[finished]);
    }
}

/// This holds in either order of arrival.
pub async fn original_supersedes_lossy_copy(harness: &StoreHarness) {
    let original = |trace| Span {
        kind: SpanKind::INTERNAL,
        ..span(trace, 1, noon() + 1_789)
    };
    let copy = |trace| span(trace, 1, noon() + 1_000);
    harness.write(&[original(1), copy(2)]).await;
    harness.write(&[copy(1), original(2)]).await;
    for trace in [1, 2] {
        assert_same_spans(&harness.by_id(&[trace_id(trace)]).await[0].spans, &[original(trace)]);
    }
}

/// A span id alone does not identify a span: a client span and a server span may share it.
pub async fn spans_that_share_an_id_are_kept(harness: &StoreHarness) {
    // A round start could be that of the last span with less precision.
    let start = noon() + 1;
    let one = span(1, 1, start);
    harness
        .write(&[
            one.clone(),
            Span {
                kind: SpanKind::CLIENT,
                ..one.clone()
            },
            Span {
                name: "other".into(),
                ..one.clone()
            },
            span(1, 1, start + 1),
            one,
        ])
        .await;
    assert_eq!(number_of_spans(harness, 1).await, 4);

    // Parallel CI jobs can even share their name and start.
    for (seconds, status_code) in [(40, StatusCode::ERROR), (90, StatusCode::OK), (200, StatusCode::OK)] {
        let mut job = Span {
            status_code,
            ..span(2, 1, noon())
        };
        job.end.0 = noon() + seconds * 1_000_000_000;
        harness.write(&[job.clone(), job]).await;
    }
    assert_eq!(number_of_spans(harness, 2).await, 3);
}
