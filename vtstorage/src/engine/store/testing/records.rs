//! Test helpers for spans that arrive as several records.

use super::{noon, trace_id, write};
use crate::engine::batch::{SpanBatch, SpanReader};
use crate::engine::rows::RowSet;
use crate::engine::store::engine::Engine;
use crate::engine::store::memory::view::StoreView;
use common::ids::SpanId;
use common::otlp::encode::protobuf;
use common::span::Span;
use common::time::UnixNanos;
use common::value::Attribute;

/// Returns the first part of a span, its second part, and the span that results from merging them.
pub(crate) fn parts_and_whole(number: u64) -> [Span; 3] {
    let start = noon().0 + number * 100_000_000;
    let record = |duration: u64, keys: &[&str]| Span {
        trace_id: trace_id(number / 3),
        span_id: SpanId((number + 1).to_be_bytes()),
        name: "work".into(),
        start: UnixNanos(start),
        end: UnixNanos(start + duration),
        attributes: keys.iter().map(|key| Attribute::new(*key, true)).collect(),
        ..Span::default()
    };
    [
        record(0, &["early"]),
        record(5, &["late"]),
        record(5, &["early", "late"]),
    ]
}

pub(crate) async fn write_spans(engine: &Engine, spans: &[Span]) {
    write(engine, protobuf(spans).into()).await.unwrap();
}

/// Sorts spans by id and their attributes by key.
pub(crate) fn sorted_spans(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort_by_key(|span| span.span_id);
    for span in &mut spans {
        span.attributes.sort_by(|a, b| a.key.cmp(&b.key));
    }
    spans
}

/// Returns the spans of all rows that are not superseded, sorted. The view must have a single tenant.
pub(crate) fn visible_spans(view: &StoreView) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut add = |batch: &SpanBatch, current: Option<RowSet>| {
        let mut reader = SpanReader::new(batch);
        let rows = (0..batch.rows.len()).filter(|row| current.as_ref().is_none_or(|rows| rows.contains(*row as u32)));
        spans.extend(rows.map(|row| reader.span(row).unwrap()));
    };
    view.batches()
        .for_each(|head| add(&head.batch, view.current_rows_of_head(head)));
    for block in view.blocks() {
        add(
            &block.open().unwrap().to_batches().unwrap()[0],
            view.current_rows_of_block(block),
        );
    }
    sorted_spans(spans)
}
