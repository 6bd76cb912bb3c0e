//! Detects spans that should have arrived and have not. A drop in traffic is not enough, because load varies all day.
//!
//! `period` finds in the span counts alone what has stopped, so a healthy system costs no query. `receivers` then
//! tests whether a stopped consumer or server still gets messages or calls, which `senders` looks up in a few traces.
//! `tenant` covers the case that no span arrives at all.

mod period;
mod receivers;
mod senders;
mod tenant;

pub(super) use receivers::EXPORT_DELAY;

use crate::concurrent_reads::start_each;
use crate::detector::{AnomalyCandidate, required_evidence_for};
use crate::environment::environment_conditions;
use crate::reader::AnalysisReader;
use crate::time_series::OperationSeries;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use receivers::StoppedReceiver;

/// Returns the ongoing silences at the end of `report_range`. `all_series` are its recent one-minute series.
pub(super) fn find_silence(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
    report_range: TimeRange,
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    if reader.filter == environment_conditions(&reader.filter)
        && let Some(candidate) = tenant::find_silent_tenant(reader, all_series, report_range)?
    {
        return Ok(vec![candidate]);
    }
    find_silent_receivers(reader, all_series)
}

/// Returns the consumers and servers that have stopped. The impact of each is the number of spans that it lacks per minute.
pub(super) fn find_silent_receivers(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    // The filter selects the operations of interest. Whether they are silent depends on all spans of their environment.
    let reader = reader.unfiltered().restricted(environment_conditions(&reader.filter));
    let required_evidence = required_evidence_for(all_series.len());
    let stopped = receivers::find_stopped_receivers(all_series);
    let examine = |reader: &AnalysisReader<'_>, receiver: &StoppedReceiver| receiver.examine(reader, required_evidence);
    let examinations = start_each(&reader, &stopped, &examine)?;
    let mut candidates: Vec<AnomalyCandidate> = Vec::new();
    for (receiver, examination) in stopped.iter().zip(&examinations) {
        // Servers come first. If a service only fails to export, its messages are probably still consumed.
        let is_explained = candidates.iter().any(|known| receiver.is_explained_by(&known.finding));
        if !is_explained {
            candidates.extend(examination.finish()?);
        }
    }
    Ok(candidates)
}
