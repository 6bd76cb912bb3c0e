//! Samples traces for comparisons. The baseline sample must have the same mix of operations as the traces it is
//! compared with. Otherwise the comparison would only show the differences between operations.

use super::reader::{AnalysisReader, TraceSearchHit, trace_sampling_filter};
use super::statistics::frequencies;
use super::window_sample::{SampleSize, WindowSample};
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::{SpanFilter, TraceOrder};
use std::collections::BTreeSet;

/// Only this many of the most frequent operations are matched, because each costs one search.
const MAX_MATCHED_OPERATIONS: usize = 8;
/// Each of these searches reads about this many blocks.
const MAX_SAMPLED_BLOCKS: u64 = 24;
/// Traces with more spans are skipped: a single trace can be larger than all others together.
const MAX_SPANS_PER_TRACE: u64 = 20_000;

/// Returns up to `max_traces` traces with a span that matches `filter`, spread over the whole range.
pub(super) fn sample_traces(
    reader: &AnalysisReader<'_>,
    range: TimeRange,
    filter: SpanFilter,
    max_traces: usize,
) -> Result<Vec<TraceSearchHit>, QueryError> {
    let size = SampleSize {
        max_blocks: MAX_SAMPLED_BLOCKS,
        min_spans: (2 * max_traces) as f64,
    };
    let windows = WindowSample::read(reader, range, &filter, size)?;
    let stored_spans = windows.total * windows.fraction / windows.mean_weight;
    // The sample holds between 50% and 100% of the requested number of spans, and fewer traces than that.
    let (sample_filter, _) = trace_sampling_filter(stored_spans, 2 * max_traces);
    let mut found = reader.search(
        range,
        filter.clone().and(windows.filter.clone()).and(sample_filter.clone()),
        TraceOrder::Newest,
        2 * max_traces,
    )?;
    if (sample_filter != SpanFilter::All || !windows.is_complete()) && found.len() < max_traces / 4 {
        // Either trace ids are not random, or a few traces contain all the spans.
        found = reader.search(range, filter, TraceOrder::Newest, max_traces)?;
    }
    found.sort_by_key(|found| found.example.trace.hash());
    found.truncate(max_traces);
    Ok(found)
}

/// Returns about `max_traces` other traces with a span that matches `filter`, in the same mix of operations as
/// `reference`.
pub(super) fn sample_similar_traces(
    reader: &AnalysisReader<'_>,
    reference: &[TraceSearchHit],
    range: TimeRange,
    filter: &SpanFilter,
    max_traces: usize,
) -> Result<Vec<TraceSearchHit>, QueryError> {
    let operations = frequencies(reference.iter().map(|found| &found.operation));
    let mut seen: BTreeSet<_> = reference.iter().map(|found| found.example.trace).collect();
    let mut similar = Vec::new();
    for (operation, count) in operations.take(MAX_MATCHED_OPERATIONS) {
        let quota = (max_traces * count).div_ceil(reference.len());
        let found = sample_traces(reader, range, operation.filter().and(filter.clone()), quota)?;
        similar.extend(found.into_iter().filter(|found| seen.insert(found.example.trace)));
    }
    Ok(similar)
}

/// Keeps, in order, the traces that fit into a total of `span_budget` spans. Oversized traces are dropped.
pub(super) fn limit_total_spans(found: &mut Vec<TraceSearchHit>, mut span_budget: u64) {
    found.retain(|found| {
        let remaining = span_budget
            .checked_sub(found.span_count)
            .filter(|_| found.span_count <= MAX_SPANS_PER_TRACE);
        span_budget = remaining.unwrap_or(span_budget);
        remaining.is_some()
    });
}
