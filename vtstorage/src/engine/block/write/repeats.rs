//! Rows with the same identity become one row of a block. The store keeps such rows apart when they arrive: those that meet here were
//! stored by an earlier release, or came while the other one could not be read.

use super::order::{BlockRows, RowRef, row_of};
use crate::engine::batch::{DecodeLimits, SpanBatch, SpanReader};
use crate::engine::block::SourceRow;
use crate::engine::error::StorageError;
use common::otlp::encode::protobuf;
use common::span::Span;
use common::span::repeats::{Joined, join};
use std::sync::Arc;

/// Has the first of each span's rows stand for all of them. Where no row says all, `batches` gets one more with the joined spans.
/// Gives what each row was made of.
pub(super) fn join_rows(
    batches: &mut Vec<Arc<SpanBatch>>,
    block: &mut BlockRows,
    max_columns: usize,
) -> Result<Vec<SourceRow>, StorageError> {
    let (mut sources, mut joined) = (Vec::new(), Vec::new());
    let mut repeats = block.repeats.as_slice();
    for (becomes, at) in (0..).zip(block.tenants.iter_mut().flat_map(|(_, rows)| rows)) {
        sources.push(at.source(becomes));
        let (own, rest) = repeats.split_at(repeats.iter().take_while(|(first, _)| first == at).count());
        repeats = rest;
        if own.is_empty() {
            continue;
        }
        sources.extend(own.iter().map(|(_, repeat)| repeat.source(becomes)));
        let rows: Vec<RowRef> = [*at].into_iter().chain(own.iter().map(|(_, repeat)| *repeat)).collect();
        let records: Vec<Span> = rows.iter().map(|row| span(batches, *row)).collect::<Result<_, _>>()?;
        match join(&records, &Vec::from_iter(0..records.len())) {
            Some(Joined::Record(place)) => *at = rows.get(place).copied().unwrap_or(*at),
            Some(Joined::New(span)) => {
                (at.batch, at.row) = (batches.len() as u32, joined.len() as u32);
                joined.push(*span);
            }
            None => {}
        }
    }
    if !joined.is_empty() {
        // Rows are written under the tenant that the order names, whichever their batch has.
        let batch = SpanBatch::decode(
            Default::default(),
            block.epoch,
            protobuf(&joined),
            DecodeLimits { max_columns },
        )?;
        batches.push(batch.into());
    }
    Ok(sources)
}

fn span(batches: &[Arc<SpanBatch>], at: RowRef) -> Result<Span, StorageError> {
    let (batch, _) = row_of(batches, at).ok_or_else(|| StorageError::corrupt("batch", "no such row"))?;
    SpanReader::new(batch).span(at.row as usize)
}
