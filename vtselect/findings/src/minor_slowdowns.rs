//! Discards slowdowns that are statistically certain but too small to be a finding. Garbage collection and busy
//! neighbors delay a part of the spans of healthy services by some milliseconds, often for minutes.
//!
//! This decides only what is listed. `incidents` decides who is notified, and ignores much that is worth listing.

use super::AnomalyFinding;
use super::detector::AnomalyCandidate;
use super::grouping::ServiceAnomaly;
use common_model::time::TimeRange;

/// A slowdown is minor if it stays below all of these: added time, factor, and fraction of the spans.
const MAX_ADDED_NANOS: f64 = 25e6;
const MAX_FACTOR: f64 = 4.0;
const MAX_AFFECTED_FRACTION: f64 = 0.5;

/// Keeps a minor slowdown only during a larger anomaly, which it may explain: many calls add up in their caller.
pub(super) fn discard_minor_slowdowns(operations: &mut Vec<AnomalyCandidate>, services: &mut Vec<ServiceAnomaly>) {
    let all = operations
        .iter()
        .chain(services.iter().map(|service| &service.candidate));
    let larger = all.filter(|candidate| candidate.finding.is_confirmed && !is_minor(&candidate.finding));
    let larger: Vec<TimeRange> = larger.map(|candidate| candidate.during).collect();
    let is_during_larger = |candidate: &AnomalyCandidate| {
        let during = candidate.during;
        larger.iter().any(|other| other.overlaps(during.start, during.end))
    };
    // This also removes the unconfirmed anomalies that were only accepted because they began with a minor one.
    operations.retain(is_during_larger);
    services.retain(|service| !is_minor(&service.candidate.finding) || is_during_larger(&service.candidate));
}

pub(super) fn is_minor(finding: &AnomalyFinding) -> bool {
    finding.symptom.is_slowdown()
        && finding.current - finding.baseline < MAX_ADDED_NANOS
        && finding.current < MAX_FACTOR * finding.baseline
        && finding.affected.fraction() < MAX_AFFECTED_FRACTION
        && finding.evidence.iter().all(is_minor)
}
