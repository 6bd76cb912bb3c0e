//! Merges rows with the same span identity into one row of a block. The store normally deduplicates on arrival.
//! Duplicates that reach this code were stored by an earlier release, or arrived while the other record was unreadable.

use super::order::{PlannedBlock, RowRef, resolve_row};
use crate::batch::{DecodeLimits, SpanBatch, SpanReader};
use crate::block::SourceRow;
use common_model::otlp::encode::protobuf;
use common_model::span::Span;
use common_model::span::dedup::{MergedSpan, merge_records};
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Replaces each span's first row with a row that represents all its records. If no existing row has all the data, the
/// merged span goes into an extra batch that is appended to `batches`. Returns the source rows of each block row.
pub(super) fn merge_duplicates(
    batches: &mut Vec<Arc<SpanBatch>>,
    block: &mut PlannedBlock,
    max_columns: usize,
) -> Result<Vec<SourceRow>, StorageError> {
    let mut sources = Vec::new();
    let mut merged = Vec::new();
    let mut duplicates = block.duplicates.as_slice();
    for (block_row, row_ref) in (0..).zip(block.tenants.iter_mut().flat_map(|(_, rows)| rows)) {
        sources.push(row_ref.to_source_row(block_row));
        let (row_duplicates, rest) =
            duplicates.split_at(duplicates.iter().take_while(|(first, _)| first == row_ref).count());
        duplicates = rest;
        if row_duplicates.is_empty() {
            continue;
        }
        sources.extend(
            row_duplicates
                .iter()
                .map(|(_, duplicate)| duplicate.to_source_row(block_row)),
        );
        let rows: Vec<RowRef> = [*row_ref]
            .into_iter()
            .chain(row_duplicates.iter().map(|(_, duplicate)| *duplicate))
            .collect();
        let records: Vec<Span> = rows
            .iter()
            .map(|row| read_span(batches, *row))
            .collect::<Result<_, _>>()?;
        match merge_records(&records, &Vec::from_iter(0..records.len())) {
            Some(MergedSpan::Record(index)) => *row_ref = rows.get(index).copied().unwrap_or(*row_ref),
            Some(MergedSpan::New(span)) => {
                (row_ref.batch, row_ref.row) = (batches.len() as u32, merged.len() as u32);
                merged.push(*span);
            }
            None => {}
        }
    }
    if !merged.is_empty() {
        // The batch's tenant does not matter: rows are written under the tenant that `block` lists them for.
        let batch = SpanBatch::decode(
            Default::default(),
            block.epoch,
            protobuf(&merged),
            DecodeLimits { max_columns },
        )?;
        batches.push(batch.into());
    }
    Ok(sources)
}

fn read_span(batches: &[Arc<SpanBatch>], row_ref: RowRef) -> Result<Span, StorageError> {
    let (batch, _) = resolve_row(batches, row_ref).ok_or_else(|| StorageError::corrupt("batch", "no such row"))?;
    SpanReader::new(batch).span(row_ref.row as usize)
}
