//! Sort order and limits of search results.

use super::harness::{StoreHarness, search, trace_numbers};
use super::spans::{attr, noon, span};
use common_model::span::Span;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::{Column, SpanFilter, TraceOrder};

async fn top_traces(harness: &StoreHarness, limit: usize, order: TraceOrder, filter: SpanFilter) -> Vec<u128> {
    trace_numbers(&harness.traces(search(filter, TimeRange::ALL, limit, order)).await)
}

/// Writes traces 1 to 40 in interleaved order. Trace `n` starts at `n` and lasts `(n * 7) % 41`.
async fn write_scattered(harness: &StoreHarness) {
    let start = noon();
    for round in 0..4u64 {
        let spans: Vec<_> = (1..=40u64)
            .filter(|n| n % 4 == round)
            .map(|n| Span {
                end: UnixNanos(start + n + (n * 7) % 41),
                ..span(u128::from(n), n, start + n)
            })
            .collect();
        harness.write(&spans).await;
    }
}

pub async fn newest_first_up_to_the_limit(harness: &StoreHarness) {
    write_scattered(harness).await;
    let newest: Vec<u128> = (1..=40).rev().collect();
    assert_eq!(
        top_traces(harness, 1_000, TraceOrder::Newest, SpanFilter::All).await,
        newest
    );
    assert_eq!(
        top_traces(harness, 40, TraceOrder::Newest, SpanFilter::All).await,
        newest
    );
    assert_eq!(
        top_traces(harness, 7, TraceOrder::Newest, SpanFilter::All).await,
        newest[..7]
    );
    assert_eq!(top_traces(harness, 1, TraceOrder::Newest, SpanFilter::All).await, [40]);
}

pub async fn slowest_first_up_to_the_limit(harness: &StoreHarness) {
    write_scattered(harness).await;
    let mut slowest: Vec<u128> = (1..=40).collect();
    slowest.sort_by_key(|n| std::cmp::Reverse((n * 7) % 41));
    assert_eq!(
        top_traces(harness, 1_000, TraceOrder::Slowest, SpanFilter::All).await,
        slowest
    );
    assert_eq!(
        top_traces(harness, 5, TraceOrder::Slowest, SpanFilter::All).await,
        slowest[..5]
    );
}

/// Traces of equal rank are ordered by id.
pub async fn ranks_count_matching_spans_only(harness: &StoreHarness) {
    let start = noon();
    let hit = |span: Span| Span {
        attributes: vec![attr("hit", true)],
        ..span
    };
    let with_duration = |span: Span, nanos: u64| Span {
        end: UnixNanos(span.start.0 + nanos),
        ..span
    };
    harness
        .write(&[
            hit(with_duration(span(1, 1, start), 5)),
            with_duration(span(1, 2, start + 90), 900),
        ])
        .await;
    harness
        .write(&[
            hit(with_duration(span(2, 3, start + 10), 3)),
            hit(with_duration(span(2, 4, start + 1), 2)),
        ])
        .await;
    harness
        .write(&[
            hit(with_duration(span(4, 5, start + 5), 4)),
            hit(with_duration(span(3, 6, start + 5), 4)),
        ])
        .await;
    let hits = || SpanFilter::text_equals(Column::span("hit"), "true");
    assert_eq!(top_traces(harness, 10, TraceOrder::Newest, hits()).await, [2, 3, 4, 1]);
    assert_eq!(top_traces(harness, 2, TraceOrder::Newest, hits()).await, [2, 3]);
    assert_eq!(top_traces(harness, 10, TraceOrder::Slowest, hits()).await, [1, 3, 4, 2]);
    assert_eq!(
        top_traces(harness, 10, TraceOrder::Newest, SpanFilter::All).await,
        [1, 2, 3, 4]
    );
}

pub async fn zero_and_maximum_limits_are_accepted(harness: &StoreHarness) {
    let start = noon();
    harness.write(&[span(1, 1, start), span(2, 2, start + 1)]).await;
    for order in [TraceOrder::Newest, TraceOrder::Slowest] {
        assert_eq!(top_traces(harness, 0, order, SpanFilter::All).await, Vec::<u128>::new());
    }
    assert_eq!(
        top_traces(harness, usize::MAX, TraceOrder::Newest, SpanFilter::All).await,
        [2, 1]
    );
}
