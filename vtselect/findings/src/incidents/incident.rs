//! Merges the harms that have one suspect into an incident, and adds the findings that explain it.

use super::Evaluation;
use super::causes::Cause;
use super::severity::Severity;
use crate::{AnomalyFinding, AnomalySymptom, DetectionDepth, detect_anomalies};
use common_model::span::SpanKind;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Findings are searched again after at most this time, or when a notification is due.
const EXPLANATION_LIFETIME: Duration = Duration::from_mins(10);
/// A critical incident becomes a warning after this long without critical harm, so that a relapse pages again.
const DEESCALATION_TIME: Duration = Duration::from_mins(10);

/// Ongoing harm with one cause. Its environment, namespace and suspect stay the same, and each may be empty.
#[derive(Clone, PartialEq, Debug)]
pub struct Incident {
    pub environment: Arc<str>,
    pub namespace: Arc<str>,
    pub suspect: Arc<str>,
    /// Each level to which it has risen
    pub severities: BTreeSet<Severity>,
    pub since: UnixNanos,
    /// What callers experience
    pub harm: String,
    /// At least one, the best explanation first
    pub findings: Vec<AnomalyFinding>,
}

/// The harm that one cause does to one operation.
#[derive(Clone)]
pub(super) struct HarmReport {
    pub(super) severity: Severity,
    /// Ranks reports of equal severity
    pub(super) share: f64,
    pub(super) harm: String,
    pub(super) cause: Cause,
    /// Used if anomaly detection has no explanation
    pub(super) finding: AnomalyFinding,
}

/// The ongoing incidents of one environment.
#[derive(Default)]
pub(super) struct OpenIncidents {
    by_suspect: BTreeMap<Arc<str>, Incident>,
    /// Maps the suspect of each cause to that of its incident. A finding may know better, and blame a host or a caller
    suspects: BTreeMap<Arc<str>, Arc<str>>,
    /// By the suspect of an incident, within the last [`DEESCALATION_TIME`]
    last_critical: BTreeMap<Arc<str>, UnixNanos>,
    findings: Vec<AnomalyFinding>,
    explained_at: UnixNanos,
}

impl OpenIncidents {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Incident> {
        self.by_suspect.values()
    }

    /// Replaces the incidents with those of `reports`, also if it returns the error of the search for findings.
    pub(super) fn update(
        &mut self,
        evaluation: &Evaluation<'_>,
        environment: &Arc<str>,
        mut reports: Vec<HarmReport>,
    ) -> Result<(), QueryError> {
        let rank = |report: &HarmReport| (report.severity, report.finding.operation.name.is_some());
        reports.sort_by(|a, b| rank(b).cmp(&rank(a)).then(b.share.total_cmp(&a.share)));
        if !evaluation.is_production {
            reports
                .iter_mut()
                .for_each(|report| report.severity = Severity::Warning);
        }
        let outcome = self.refresh_findings(evaluation, &reports);

        let mut earlier = std::mem::take(&mut self.by_suspect);
        self.suspects
            .retain(|suspect, _| reports.iter().any(|report| report.cause.suspect == *suspect));
        self.last_critical
            .retain(|_, time| evaluation.time_since(*time) < DEESCALATION_TIME);
        for report in reports {
            let explanation = find_explanation(&self.findings, &report);
            let suspect = self.suspects.entry(report.cause.suspect.clone());
            let suspect = suspect.or_insert_with(|| explanation.unwrap_or(&report.finding).suspect.clone());
            // The worst report comes first, and describes the incident.
            let incident = self.by_suspect.entry(suspect.clone()).or_insert_with(|| {
                let (namespace, severities, since) = match earlier.remove(suspect) {
                    Some(known) => (known.namespace, known.severities, known.since),
                    None => (report.cause.namespace.clone(), BTreeSet::new(), report.finding.since),
                };
                Incident {
                    environment: environment.clone(),
                    namespace,
                    suspect: suspect.clone(),
                    severities,
                    since,
                    harm: report.harm.clone(),
                    findings: vec![explanation.unwrap_or(&report.finding).clone()],
                }
            });
            if report.severity > Severity::Warning {
                self.last_critical.insert(suspect.clone(), evaluation.end);
            } else if !self.last_critical.contains_key(suspect) {
                incident.severities.clear();
            }
            if incident.severities.last() < Some(&report.severity) {
                incident.severities.insert(report.severity);
            }
            if let Some(finding) = explanation.filter(|finding| !incident.findings.contains(finding)) {
                incident.findings.push(finding.clone());
            }
        }
        outcome
    }

    fn refresh_findings(&mut self, evaluation: &Evaluation<'_>, reports: &[HarmReport]) -> Result<(), QueryError> {
        let needs_findings = |report: &HarmReport| {
            // A young incident gains evidence quickly.
            let lifetime = (evaluation.time_since(report.finding.since) / 5).min(EXPLANATION_LIFETIME);
            let is_outdated = evaluation.time_since(self.explained_at) >= lifetime;
            let incident = self
                .suspects
                .get(&report.cause.suspect)
                .and_then(|suspect| self.by_suspect.get(suspect));
            let notified = incident.and_then(|incident| incident.severities.last());
            symptom_class(report.finding.symptom).is_some() && (is_outdated || notified < Some(&report.severity))
        };
        if reports.iter().any(needs_findings) {
            self.explained_at = evaluation.end;

            let last = UnixNanos(evaluation.end.0.saturating_sub(1));
            let range = TimeRange::new(last.saturating_sub(EXPLANATION_LIFETIME), last);
            self.findings = detect_anomalies(&evaluation.reader, range, DetectionDepth::Notification)?.findings;
            self.findings
                .retain(|finding| finding.is_confirmed && finding.until.is_none());
        }
        Ok(())
    }
}

/// Divides symptoms into failures and delays. Missing spans need no further explanation.
fn symptom_class(symptom: AnomalySymptom) -> Option<AnomalySymptom> {
    match symptom {
        AnomalySymptom::Failing => Some(symptom),
        AnomalySymptom::Repeated | AnomalySymptom::Waiting => Some(AnomalySymptom::Slower),
        _ => symptom.is_slowdown().then_some(AnomalySymptom::Slower),
    }
}

/// Returns a finding about the report's suspect, or else about the service that observed it. A delay never explains a
/// failure, so that a lesser incident cannot absorb a greater one.
fn find_explanation<'f>(findings: &'f [AnomalyFinding], report: &HarmReport) -> Option<&'f AnomalyFinding> {
    let class = symptom_class(report.finding.symptom)?;
    let Cause { suspect, observer, .. } = &report.cause;
    let fits = |finding: &&AnomalyFinding| symptom_class(finding.symptom).is_some_and(|own| own == class);
    let members = |finding: &'f AnomalyFinding| std::iter::once(finding).chain(&finding.evidence);
    let is_about_suspect = |finding: &&AnomalyFinding| {
        // Retries turn failed calls into delays of their caller.
        let is_retried = class == AnomalySymptom::Slower
            && finding.symptom == AnomalySymptom::Failing
            && finding.operation.kind == SpanKind::CLIENT;
        finding.suspect == *suspect && (fits(finding) || is_retried)
            || is_retried && finding.operation.service == *suspect
    };
    let is_about_observer = |finding: &&'f AnomalyFinding| {
        members(finding).filter(fits).any(|member| {
            let is_own_work = member.operation.service == *observer && member.operation.kind != SpanKind::CLIENT;
            is_own_work || [suspect, observer].contains(&&member.suspect)
        })
    };
    findings
        .iter()
        .find(is_about_suspect)
        .or_else(|| findings.iter().filter(fits).find(is_about_observer))
}
