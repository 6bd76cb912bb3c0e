//! Test helpers for spans that arrive as several records.

use super::{sorted_spans, write};
use crate::store::engine::Engine;
use crate::store::memory::view::StoreView;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use vtstorage_format::batch::{SpanBatch, SpanReader};
use vtstorage_format::rows::RowSet;

pub async fn write_spans(engine: &Engine, spans: &[Span]) {
    write(engine, protobuf(spans).into()).await.unwrap();
}

/// Returns the spans of all rows that are not superseded, sorted. The view must have a single tenant.
pub fn visible_spans(view: &StoreView) -> Vec<Span> {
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
