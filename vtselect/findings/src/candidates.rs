//! Finds the candidates in a set of time series. The evidence that they need depends on the size of the set.

use super::AnomalySymptom;
use super::detector::{AnomalyCandidate, AnomalyDetector, required_evidence_for};
use super::time_series::OperationSeries;
use super::weights::OperationWeights;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;

/// Accepted probability that chance adds an unconfirmed anomaly next to a confirmed one.
const COINCIDENT_FALSE_ALARM_RATE: f64 = 0.5;

/// Returns the anomalies that are not duplicates of `known` ones.
pub(super) fn detect_new(
    detector: &AnomalyDetector<'_>,
    all_series: &[OperationSeries],
    symptoms: &[AnomalySymptom],
    known: &[AnomalyCandidate],
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    let mut found = Vec::new();
    for series in all_series {
        maybe_yield()?;
        found.extend(symptoms.iter().filter_map(|symptom| detector.detect(series, *symptom)));
    }
    found.retain(|candidate| is_new(candidate, known));
    Ok(found)
}

pub(super) fn is_new(candidate: &AnomalyCandidate, known: &[AnomalyCandidate]) -> bool {
    !known.iter().any(|known| known.is_duplicate_of(candidate))
}

/// Returns the onset of the ongoing confirmed anomaly with the most evidence.
pub(super) fn strongest_onset(candidates: &[AnomalyCandidate]) -> Option<UnixNanos> {
    let confirmed = candidates
        .iter()
        .filter(|s| s.finding.is_confirmed && !s.change.has_ended);
    let strongest = confirmed.max_by(|a, b| a.change.evidence().total_cmp(&b.change.evidence()));
    strongest.map(|strongest| strongest.finding.since)
}

/// Returns a detector of changes that began at `onset`.
pub(super) fn coincident_detector<'w>(
    all_series: &[OperationSeries],
    onset: UnixNanos,
    report_range: TimeRange,
    weights: &'w OperationWeights,
) -> AnomalyDetector<'w> {
    AnomalyDetector {
        required_evidence: (all_series.len().max(10) as f64 / COINCIDENT_FALSE_ALARM_RATE).ln(),
        report_from: report_range.start,
        fixed_onset: Some(onset),
        weights,
    }
}

/// Returns a detector of anomalies that are significant on their own. The series were picked from `selection_factor`
/// times as many, which raises the required evidence.
pub(super) fn confirming_detector<'w>(
    all_series: &[OperationSeries],
    selection_factor: usize,
    report_range: TimeRange,
    weights: &'w OperationWeights,
) -> AnomalyDetector<'w> {
    let tests = all_series.iter().map(|series| series.threshold_powers().len() + 1);
    AnomalyDetector {
        required_evidence: required_evidence_for(tests.sum::<usize>().saturating_mul(selection_factor)),
        report_from: report_range.start,
        fixed_onset: None,
        weights,
    }
}
