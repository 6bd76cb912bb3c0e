//! Traces for another node: their rows are put in order, and written as they are sent. No owned spans are made of them, which
//! would take about three times the memory.

use crate::engine::batch::{SpanBatch, SpanEncoder, SpanRow};
use crate::engine::error::StorageError;
use common::ids::TraceId;
use common::query::ScanStats;
use common::wire::SpanWriter;
use std::ops::Range;
use std::sync::Arc;

/// Where a span is: the number of its trace among those asked for, that of its batch, and its row there.
pub(super) type RowPlace = (usize, usize, usize);

/// A part ends with the trace that makes it larger than so many rows: several threads write and read the parts, but each has
/// the resources of its spans.
const ROWS_PER_PART: usize = 2_048;

/// Traces to be sent in parts. As of a [`Trace`](common::span::Trace), spans are ordered by start and id, and none is repeated.
pub(super) struct Sending {
    ranked: Vec<(u64, TraceId)>,
    batches: Vec<Arc<SpanBatch>>,
    places: Vec<RowPlace>,
    /// Which places each part has
    parts: Vec<Range<usize>>,
}

impl Sending {
    /// Those of `ranked` that have rows, which are in `batches`. `None` where a span may have several records, as it has if these came
    /// under two epochs.
    pub(super) fn new(
        ranked: &[(u64, TraceId)],
        batches: Vec<Arc<SpanBatch>>,
        mut places: Vec<RowPlace>,
    ) -> Option<Self> {
        places.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| key(&batches, *a).cmp(&key(&batches, *b))));
        let id = |place: RowPlace| (place.0, key(&batches, place).map(|(start, id, ..)| (start, id)));
        let may_repeat = !places.is_sorted_by(|a, b| id(*a) < id(*b))
            || batches.iter().any(|batch| batch.no_start_column().is_some());
        (!may_repeat).then(|| Self {
            ranked: ranked.to_vec(),
            batches,
            parts: parts(&places),
            places,
        })
    }

    /// How many parts there are, which is at least one.
    pub(super) fn parts(&self) -> usize {
        self.parts.len()
    }

    /// A part as it is sent.
    pub(super) fn write(&self, part: usize, stats: ScanStats) -> Result<Vec<u8>, StorageError> {
        let mut out = SpanWriter::default();
        let mut encoders: Vec<Option<SpanEncoder<'_>>> = self.batches.iter().map(|_| None).collect();
        let mut before = None;
        let places = self.parts.get(part).and_then(|part| self.places.get(part.clone()));
        for place in places.unwrap_or_default() {
            let (trace, batch, row) = *place;
            if before.replace(trace) != Some(trace)
                && let Some((rank, id)) = self.ranked.get(trace)
            {
                out.trace(*rank, *id);
            }
            if let (Some(encoder), Some(batch)) = (encoders.get_mut(batch), self.batches.get(batch)) {
                let encoder = encoder.get_or_insert_with(|| SpanEncoder::new(batch));
                encoder.span(row, &mut out)?;
            }
        }
        out.finish(stats)
            .map_err(|error| StorageError::corrupt("answer", error.to_string()))
    }
}

/// Cuts ordered places between traces.
fn parts(places: &[RowPlace]) -> Vec<Range<usize>> {
    let mut parts = Vec::new();
    let mut start = 0;
    while let Some((last, _, _)) = places.get(start + ROWS_PER_PART) {
        let end = places.partition_point(|(trace, _, _)| trace <= last);
        parts.push(start..end);
        start = end;
    }
    if start < places.len() || parts.is_empty() {
        parts.push(start..places.len());
    }
    parts
}

/// What orders the spans of a trace.
fn key(batches: &[Arc<SpanBatch>], (_, batch, row): RowPlace) -> Option<(u64, &[u8; 8], i32, &[u8])> {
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
        let places: Vec<RowPlace> = (0..100)
            .flat_map(|trace| (0..=trace).map(move |row| (trace, 0, row)))
            .collect();
        let parts = parts(&places);
        assert!(parts.len() > 2);
        assert_eq!(
            parts.iter().cloned().flatten().collect::<Vec<_>>(),
            (0..places.len()).collect::<Vec<_>>()
        );
        for part in &parts {
            assert_eq!(places[part.start].2, 0, "a trace begins");
            assert!(part.end == places.len() || part.len() > ROWS_PER_PART);
        }
        assert_eq!(super::parts(&[]).len(), 1, "an answer has a part");
    }
}
