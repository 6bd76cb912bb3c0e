//! The sample of a comparison with `max_blocks`. Each side is sampled on its own, so a small selection stays whole.

use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;
use vtselect_findings::{AnalysisReader, SampleSize, WindowSample};
use vtselect_runner::query::differences::{SpanSetComparison, SpanSetCounts};

/// A share of a side is known within about three percentage points from this many spans.
const MIN_SPANS_PER_SIDE: f64 = 1_000.0;

pub(super) struct ComparisonSample {
    pub(super) filter: SpanFilter,
    /// The exact size of each side.
    pub(super) totals: SpanSetCounts,
}

impl ComparisonSample {
    /// Returns `None` if all spans are compared. A `max_blocks` of 0 means no limit.
    pub(super) fn read(
        reader: &AnalysisReader<'_>,
        comparison: &SpanSetComparison,
        max_blocks: u64,
    ) -> Result<Option<Self>, QueryError> {
        if max_blocks == 0 {
            return Ok(None);
        }
        let size = SampleSize {
            max_blocks: max_blocks / 2,
            min_spans: MIN_SPANS_PER_SIDE,
        };
        let [is_selected, is_other] = [comparison.selection.clone(), !comparison.selection.clone()];
        let selected = WindowSample::read(reader, comparison.range, &is_selected, size)?;
        let rest = WindowSample::read(reader, comparison.range, &is_other, size)?;
        if selected.is_complete() && rest.is_complete() {
            return Ok(None);
        }
        Ok(Some(Self {
            filter: SpanFilter::any(vec![selected.filter.and(is_selected), rest.filter.and(is_other)]),
            totals: SpanSetCounts {
                selection: selected.total as u64,
                rest: rest.total as u64,
            },
        }))
    }
}
