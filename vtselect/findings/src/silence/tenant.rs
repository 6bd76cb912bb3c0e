//! Detects that a tenant with steady traffic no longer gets any span.

use super::period::{SilentPeriod, minutes_in};
use crate::detector::AnomalyCandidate;
use crate::reader::AnalysisReader;
use crate::time_series::OperationSeries;
use crate::time_steps::{NANOS_PER_MINUTE, TimeSteps};
use crate::{AnomalySymptom, SpanOperation};
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::{SpanFilter, TraceOrder};
use std::time::Duration;

/// A silence is reported from this length on, and up to this length.
const MIN_SILENCE: Duration = Duration::from_secs(5 * 60);
const MAX_SILENCE: Duration = Duration::from_secs(24 * 3600);
/// A silence must be this many times as long as every earlier pause.
const MIN_PAUSE_FACTOR: f64 = 4.0;
/// Traffic is steady if this many minutes had spans, and if the silence lacks this many spans.
const MIN_ACTIVE_MINUTES: usize = 10;
const MIN_MISSING_SPANS: f64 = 20.0;
/// Below this number of spans per minute, they are probably sent by hand.
const MIN_USUAL_RATE: f64 = 2.0;

pub(super) fn find_silent_tenant(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
    report_range: TimeRange,
) -> Result<Option<AnomalyCandidate>, QueryError> {
    let end = report_range.end;
    let has_recent_spans = |series: &OperationSeries| {
        let first_recent_step = series.steps.index_of(end.saturating_sub(MIN_SILENCE));
        series.cells.iter().any(|cell| cell.step >= first_recent_step)
    };
    if all_series.iter().any(has_recent_spans) {
        return Ok(None);
    }
    let searched = TimeRange::new(end.saturating_sub(MAX_SILENCE), end);
    let newest = reader.search(searched, SpanFilter::All, TraceOrder::Newest, 1)?;
    let Some(example) = newest.first().map(|found| found.example) else {
        return Ok(None);
    };

    // The baseline precedes the last span, so that it does not shrink while the silence lasts.
    let baseline = TimeSteps::recent(TimeRange::new(example.start, example.start));
    let steps = TimeSteps::new(TimeRange::new(baseline.start(0), end), NANOS_PER_MINUTE);
    let counts = reader.count_per_step(steps.full_range(), SpanFilter::All, steps)?;
    let Some(period) = SilentPeriod::from_counts(steps, counts) else {
        return Ok(None);
    };
    let minutes = minutes_in(period.range());
    let rate = period.usual_rate();
    let longest_pause = period.pauses().first().map_or(0, |pause| pause.len());
    let was_steady = period.active_step_count() >= MIN_ACTIVE_MINUTES && rate >= MIN_USUAL_RATE;
    if !was_steady || minutes < MIN_PAUSE_FACTOR * (longest_pause + 1) as f64 || rate * minutes < MIN_MISSING_SPANS {
        return Ok(None);
    }

    let since = period.read_onset(reader, SpanFilter::All)?;
    let no_operation = SpanOperation::from_strings("", None, "");
    let Some(mut candidate) = period.to_candidate(no_operation, AnomalySymptom::NoSpans, since, rate) else {
        return Ok(None);
    };
    candidate.population = SpanFilter::All;
    candidate.finding.baseline = rate;
    candidate.finding.example = Some(example);
    Ok(Some(candidate))
}
