//! Concurrent writers and readers.

use super::harness::StoreHarness;
use super::spans::{attr, noon, span, trace_id};
use common_model::span::Span;
use common_plan::query::{Column, SpanFilter};
use futures::future::join_all;

const WRITERS: u64 = 4;
const WRITES_PER_WRITER: u64 = 25;

/// Each writer finds its span by id and by search as soon as the write is acknowledged, while the others keep writing.
pub async fn acknowledged_spans_are_visible(harness: &StoreHarness) {
    let start = noon();
    join_all((1..=WRITERS).map(|writer| async move {
        for n in 1..=WRITES_PER_WRITER {
            let trace = u128::from(writer * 1_000 + n);
            let name = format!("{writer}/{n}");
            let fresh = Span {
                attributes: vec![attr("who", name.as_str())],
                ..span(trace, n, start + n)
            };
            harness.write(&[fresh, span(1, trace as u64, start)]).await;
            assert_eq!(harness.by_id(&[trace_id(trace)]).await.len(), 1, "{name}");
            assert_eq!(
                harness.find(SpanFilter::text_equals(Column::span("who"), &name)).await,
                [trace]
            );
        }
    }))
    .await;
    let shared = harness.by_id(&[trace_id(1)]).await;
    assert_eq!(shared[0].spans.len() as u64, WRITERS * WRITES_PER_WRITER);
    assert_eq!(
        harness.find(SpanFilter::All).await.len() as u64,
        WRITERS * WRITES_PER_WRITER + 1
    );
}
