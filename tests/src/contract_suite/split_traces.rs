//! Traces that are split across batches and partitions.

use super::harness::{StoreHarness, assert_same_spans};
use super::spans::{SECOND, attr, midnight, noon, service, span, span_id, trace_id};
use common_model::span::{Span, Trace};
use common_model::time::{NANOS_PER_DAY, TimeRange, UnixNanos};
use common_plan::query::{Column, SpanFilter};

/// One span per request, newest first, on both sides of midnight and across several days.
pub async fn a_trace_over_batches_and_days(harness: &StoreHarness) {
    let night = midnight();
    let starts = [
        night + 2 * NANOS_PER_DAY,
        night + NANOS_PER_DAY,
        night + 1,
        night,
        night - 1,
        night - NANOS_PER_DAY,
    ];
    let mut spans = Vec::new();
    for (n, start) in starts.into_iter().enumerate() {
        let number = n as u64 + 1;
        let part = Span {
            attributes: vec![attr("part", format!("p{n}"))],
            parent_span_id: (n > 0).then(|| span_id(number - 1)),
            ..span(1, number, start)
        };
        harness
            .write(&[part.clone(), span(10 + n as u128, number, start)])
            .await;
        spans.push(part);
    }
    let whole = Trace::new(trace_id(1), spans.clone());
    assert_same_spans(&harness.by_id(&[trace_id(1)]).await[0].spans, &whole.spans);
    for (n, start) in starts.into_iter().enumerate() {
        let part = SpanFilter::text_equals(Column::span("part"), &format!("p{n}"));
        assert_eq!(harness.find(part.clone()).await, [1]);
        let at_start = TimeRange::new(UnixNanos(start), UnixNanos(start));
        assert_eq!(harness.find_in(part.clone(), at_start).await, [1]);
        assert_eq!(harness.find_in(SpanFilter::All, at_start).await, [1, 10 + n as u128]);
        let after_start = TimeRange::new(UnixNanos(start + 1), UnixNanos::MAX);
        assert_eq!(harness.find_in(part, after_start).await, Vec::<u128>::new());
    }
}

/// Each trace gets a span from each batch; each batch holds a span of each trace.
pub async fn many_batches_of_many_traces(harness: &StoreHarness) {
    const TRACES: u64 = 300;
    const BATCHES: u64 = 8;
    let start = noon();
    let services: Vec<_> = (0..5).map(|n| service(&format!("service-{n}"))).collect();
    let make_span = |trace: u64, batch: u64| Span {
        resource: services[(trace % 5) as usize].clone(),
        attributes: vec![attr("batch", batch as i64), attr("needle", format!("{trace}-{batch}"))],
        ..span(u128::from(trace), batch + 1, start + trace * SECOND + batch)
    };
    for batch in 0..BATCHES {
        let spans: Vec<_> = (1..=TRACES).map(|trace| make_span(trace, batch)).collect();
        harness.write(&spans).await;
    }
    for trace in [1, 2, 150, TRACES] {
        let expected: Vec<_> = (0..BATCHES).map(|batch| make_span(trace, batch)).collect();
        assert_same_spans(&harness.by_id(&[trace_id(u128::from(trace))]).await[0].spans, &expected);
        let needle = SpanFilter::text_equals(Column::span("needle"), &format!("{trace}-{}", BATCHES - 1));
        assert_eq!(harness.find(needle).await, [u128::from(trace)]);
    }
    let third = SpanFilter::text_equals(Column::service(), "service-3")
        .and(SpanFilter::text_equals(Column::span("batch"), "5"));
    let expected: Vec<u128> = (1..=u128::from(TRACES)).rev().filter(|trace| trace % 5 == 3).collect();
    assert_eq!(harness.find(third).await, expected);
}
