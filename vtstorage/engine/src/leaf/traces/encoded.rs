//! Encodes traces for another node by sorting their rows and writing them directly in the wire format. This avoids
//! building owned spans, which would take about three times the memory.

use common_model::ids::TraceId;
use common_plan::query::ScanStats;
use common_plan::wire::SpanTableWriter;
use std::ops::Range;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::batch::{SpanBatch, SpanEncoder, SpanRow};

/// The location of a span: the index of its trace in the request, the index of its batch, and its row in that batch.
pub(super) type SpanRowLocation = (usize, usize, usize);

/// A part ends with the trace that takes it past this number of rows. Several parts can be written and read in
/// parallel, but each repeats the resources of its spans.
const ROWS_PER_PART: usize = 2_048;

/// Encodes traces as result parts. As in a [`Trace`](common_model::span::Trace), spans are sorted by start time and id,
/// without duplicates.
pub(super) struct TracePartEncoder {
    ranked: Vec<(u64, TraceId)>,
    batches: Vec<Arc<SpanBatch>>,
    locations: Vec<SpanRowLocation>,
    /// The range of `locations` in each part.
    parts: Vec<Range<usize>>,
}

impl TracePartEncoder {
    /// Prepares the traces of `ranked` that have rows in `batches`. Returns `None` if a span may have several records,
    /// as happens when they were written under two epochs.
    pub(super) fn new(
        ranked: &[(u64, TraceId)],
        batches: Vec<Arc<SpanBatch>>,
        mut locations: Vec<SpanRowLocation>,
    ) -> Option<Self> {
        locations.sort_by(|a, b| {
            a.0.cmp(&b.0)
                .then_with(|| sort_key(&batches, *a).cmp(&sort_key(&batches, *b)))
        });
        let id = |location: SpanRowLocation| {
            (
                location.0,
                sort_key(&batches, location).map(|(start, id, ..)| (start, id)),
            )
        };
        let may_have_duplicates = !locations.is_sorted_by(|a, b| id(*a) < id(*b))
            || batches.iter().any(|batch| batch.no_start_column().is_some());
        (!may_have_duplicates).then(|| Self {
            ranked: ranked.to_vec(),
            batches,
            parts: split_into_parts(&locations),
            locations,
        })
    }

    /// Returns the number of parts, which is at least one.
    pub(super) fn part_count(&self) -> usize {
        self.parts.len()
    }

    /// Encodes one part in the wire format.
    pub(super) fn encode_part(&self, part: usize, stats: ScanStats) -> Result<Vec<u8>, StorageError> {
        let mut out = SpanTableWriter::default();
        let mut encoders: Vec<Option<SpanEncoder<'_>>> = self.batches.iter().map(|_| None).collect();
        let mut previous_trace = None;
        let locations = self.parts.get(part).and_then(|part| self.locations.get(part.clone()));
        for location in locations.unwrap_or_default() {
            let (trace, batch, row) = *location;
            if previous_trace.replace(trace) != Some(trace)
                && let Some((rank, id)) = self.ranked.get(trace)
            {
                out.begin_trace(*rank, *id);
            }
            if let (Some(encoder), Some(batch)) = (encoders.get_mut(batch), self.batches.get(batch)) {
                let encoder = encoder.get_or_insert_with(|| SpanEncoder::new(batch));
                encoder.write_span(row, &mut out)?;
            }
        }
        out.finish(stats)
            .map_err(|error| StorageError::corrupt("answer", error.to_string()))
    }
}

/// Splits sorted locations into parts at trace boundaries.
fn split_into_parts(locations: &[SpanRowLocation]) -> Vec<Range<usize>> {
    let mut parts = Vec::new();
    let mut start = 0;
    while let Some((last, _, _)) = locations.get(start + ROWS_PER_PART) {
        let end = locations.partition_point(|(trace, _, _)| trace <= last);
        parts.push(start..end);
        start = end;
    }
    if start < locations.len() || parts.is_empty() {
        parts.push(start..locations.len());
    }
    parts
}

/// Returns the key by which the spans of a trace are sorted.
fn sort_key(batches: &[Arc<SpanBatch>], (_, batch, row): SpanRowLocation) -> Option<(u64, &[u8; 8], i32, &[u8])> {
    let batch = batches.get(batch)?;
    let row: &SpanRow = batch.rows.get(row)?;
    Some((row.start, &row.span_id.0, row.kind, batch.bytes(row.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_end_between_traces() {
        // Traces of 1, 2, 3, … rows.
        let locations: Vec<SpanRowLocation> = (0..100)
            .flat_map(|trace| (0..=trace).map(move |row| (trace, 0, row)))
            .collect();
        let parts = split_into_parts(&locations);
        assert!(parts.len() > 2);
        assert_eq!(
            parts.iter().cloned().flatten().collect::<Vec<_>>(),
            (0..locations.len()).collect::<Vec<_>>()
        );
        for part in &parts {
            assert_eq!(locations[part.start].2, 0, "each part starts with a new trace");
            assert!(part.end == locations.len() || part.len() > ROWS_PER_PART);
        }
        assert_eq!(super::split_into_parts(&[]).len(), 1, "an empty result has one part");
    }
}
