//! Follows the operations whose requests fail or are delayed, from their first harmed window until they have recovered.

use super::assessment::{Assessment, RecentOutcomes};
use super::baseline::Baseline;
use super::causes::{Cause, InspectedRequests};
use super::incident::HarmReport;
use super::outcomes::OutcomeTable;
use super::severity::{LONGEST_WINDOW, MIN_HARMED_REQUESTS, Severity, lowest_threshold};
use super::{Evaluation, HOUR, INCIDENT_HISTORY};
use crate::operation_scan::RARE_NAME_SPANS;
use crate::silence::EXPORT_DELAY;
use crate::text::{format_duration, format_percent};
use crate::{AnomalyFinding, AnomalySymptom, SpanOperation};
use common_model::span::SpanKind;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Per symptom and evaluation. The other operations follow in the next evaluations.
const MAX_BASELINE_READS: usize = 20;
/// Per symptom and environment. Baselines outlive the query that reads them, so its memory limit does not bound them.
pub(super) const MAX_BASELINES: usize = 2_000;
/// A second cause can appear while an operation is harmed.
const INSPECTION_INTERVAL: Duration = Duration::from_mins(2);

type HarmKey = (AnomalySymptom, SpanOperation);

/// The ongoing harms of one environment.
#[derive(Default)]
pub(super) struct OpenHarms {
    /// Only for operations with failed or long requests. That of an ongoing harm is never replaced
    baselines: BTreeMap<HarmKey, Baseline>,
    harms: BTreeMap<HarmKey, Harm>,
    /// The most candidates of one symptom that exceeded [`MAX_BASELINES`] in the last update
    pub(super) skipped_operations: usize,
}

#[derive(Clone)]
struct Harm {
    since: UnixNanos,
    usual_nanos: f64,
    peak_severity: Severity,
    latest: Assessment,
    /// The window whose traces were inspected last
    inspected: Assessment,
    /// By suspect. A cause stays until the operation has recovered, because a greater one can mask it
    causes: BTreeMap<Arc<str>, (Cause, Severity)>,
}

impl OpenHarms {
    pub(super) fn update(&mut self, evaluation: &Evaluation<'_>) -> Result<(), QueryError> {
        self.skipped_operations = 0;
        self.harms
            .retain(|_, harm| evaluation.time_since(harm.since) < INCIDENT_HISTORY);
        self.baselines
            .retain(|key, baseline| self.harms.contains_key(key) || evaluation.time_since(baseline.expires_at) < HOUR);

        let minutes = OutcomeTable::read_minutes(evaluation, AnomalySymptom::Failing)?;
        // Without spans, nothing shows a recovery.
        if minutes.operations.is_empty() {
            return Ok(());
        }
        let latest = OutcomeTable::read_latest(evaluation, AnomalySymptom::Failing)?;
        for symptom in [AnomalySymptom::Failing, AnomalySymptom::Slower] {
            self.update_symptom(evaluation, symptom, &latest, &minutes)?;
        }
        let has_backlog = self
            .harms
            .keys()
            .any(|(symptom, _)| *symptom == AnomalySymptom::Waiting);
        if has_backlog
            || latest
                .operations
                .keys()
                .any(|operation| operation.kind == SpanKind::CONSUMER)
        {
            // Waits are joined from spans, so the longer windows are read only if there is a reason.
            let symptom = AnomalySymptom::Waiting;
            let latest = OutcomeTable::read_latest(evaluation, symptom)?;
            if has_backlog
                || latest
                    .totals(lowest_threshold(symptom))
                    .any(|(_, waits)| waits.hits > 0.0)
            {
                self.update_symptom(
                    evaluation,
                    symptom,
                    &latest,
                    &OutcomeTable::read_minutes(evaluation, symptom)?,
                )?;
            }
        }
        Ok(())
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = HarmReport> {
        self.harms.iter().flat_map(|((symptom, operation), harm)| {
            let causes = harm.causes.values();
            causes.map(|(cause, severity)| harm.report(*symptom, operation, cause, *severity))
        })
    }

    fn update_symptom(
        &mut self,
        evaluation: &Evaluation<'_>,
        symptom: AnomalySymptom,
        latest: &OutcomeTable,
        minutes: &OutcomeTable,
    ) -> Result<(), QueryError> {
        let mut candidates = select_candidates(symptom, minutes);
        candidates.retain(|key| !self.harms.contains_key(key));
        self.limit_baselines(symptom, &mut candidates);
        self.refresh_baselines(evaluation, &candidates)?;
        candidates.extend(self.harms.keys().filter(|key| key.0 == symptom).cloned());
        for key in &candidates {
            let operation = &key.1;
            self.update_harm(
                evaluation,
                key,
                &RecentOutcomes {
                    operation,
                    symptom,
                    latest,
                    minutes,
                },
            )?;
        }
        Ok(())
    }

    /// Keeps the first candidates for which ongoing harms leave space, and evicts unused baselines to fit them in.
    fn limit_baselines(&mut self, symptom: AnomalySymptom, candidates: &mut Vec<HarmKey>) {
        let ongoing = self.harms.keys().filter(|key| key.0 == symptom).count();
        let capacity = MAX_BASELINES.saturating_sub(ongoing);
        self.skipped_operations = self.skipped_operations.max(candidates.len().saturating_sub(capacity));
        candidates.truncate(capacity);

        let used = BTreeSet::from_iter(candidates.iter().chain(self.harms.keys()));
        let unused = self
            .baselines
            .keys()
            .filter(|key| key.0 == symptom && !used.contains(key));
        let evicted = Vec::from_iter(unused.skip(capacity - candidates.len()).cloned());
        for key in evicted {
            self.baselines.remove(&key);
        }
    }

    /// Reads missing baselines first, and then the oldest.
    fn refresh_baselines(&mut self, evaluation: &Evaluation<'_>, candidates: &[HarmKey]) -> Result<(), QueryError> {
        let expiry = |key: &&HarmKey| self.baselines.get(*key).map(|baseline| baseline.expires_at);
        let mut due = Vec::from_iter(candidates.iter().filter(|key| expiry(key) <= Some(evaluation.end)));
        due.sort_by_key(expiry);
        for key in due.into_iter().take(MAX_BASELINE_READS) {
            self.baselines
                .insert(key.clone(), Baseline::read(evaluation, key.0, &key.1)?);
        }
        Ok(())
    }

    fn close(&mut self, key: &HarmKey) {
        // It has the onset of this harm.
        self.baselines.remove(key);
        // Another team's incident can keep the sum of a gateway's operations harmed.
        if let Some(closed) = self.harms.remove(key)
            && let Some(whole) = self.harms.get_mut(&(key.0, key.1.without_name()))
        {
            whole.causes.retain(|suspect, _| !closed.causes.contains_key(suspect));
        }
    }

    /// Changes nothing if a query fails.
    fn update_harm(
        &mut self,
        evaluation: &Evaluation<'_>,
        key: &HarmKey,
        recent: &RecentOutcomes<'_>,
    ) -> Result<(), QueryError> {
        let Some(baseline) = self.baselines.get(key) else {
            return Ok(());
        };
        let known = self.harms.get(key);
        let confirmed = known.map(|harm| harm.peak_severity);
        let Some(window) = recent.assess(evaluation, baseline, confirmed)? else {
            if known.is_some_and(|harm| recent.has_recovered(&harm.latest)) {
                self.close(key);
            }
            return Ok(());
        };
        let mut harm = known.cloned().unwrap_or_else(|| Harm {
            since: window.since,
            usual_nanos: baseline.median_nanos,
            peak_severity: window.severity,
            latest: window,
            inspected: window,
            causes: BTreeMap::new(),
        });
        harm.record(window);
        // While only longer windows are still harmed, the newest examples may be usual ones with another cause.
        let interval = if window.minutes <= harm.inspected.minutes {
            INSPECTION_INTERVAL
        } else {
            LONGEST_WINDOW
        };
        let is_due = evaluation.time_since(harm.inspected.range.end) >= interval;
        if Some(window.severity) > confirmed || is_due {
            harm.inspect(evaluation, recent)?;
        }
        self.harms.insert(key.clone(), harm);
        Ok(())
    }
}

/// Returns the operations that could be harmed whatever their baseline is, those with the most such requests first.
fn select_candidates(symptom: AnomalySymptom, minutes: &OutcomeTable) -> Vec<HarmKey> {
    // The times of a whole service change with its mix of operations. They count only if its names are mostly rare.
    let mut named_requests: BTreeMap<SpanOperation, f64> = BTreeMap::new();
    let totals = Vec::from_iter(minutes.totals(lowest_threshold(symptom)));
    for (operation, requests) in &totals {
        if symptom != AnomalySymptom::Failing && operation.name.is_some() && requests.total >= RARE_NAME_SPANS {
            *named_requests.entry(operation.without_name()).or_default() += requests.total;
        }
    }
    let candidates = totals.into_iter().filter(|(operation, requests)| {
        requests.hits >= MIN_HARMED_REQUESTS
            && named_requests
                .get(*operation)
                .is_none_or(|named| 2.0 * named < requests.total)
    });
    let ranked =
        BTreeSet::from_iter(candidates.map(|(operation, requests)| (Reverse(requests.hits as u64), operation)));
    ranked
        .into_iter()
        .map(|(_, operation)| (symptom, operation.clone()))
        .collect()
}

impl Harm {
    /// Severities fall only well below the critical harm, so that harm near it pages once.
    fn record(&mut self, window: Assessment) {
        self.latest = window;
        self.peak_severity = self.peak_severity.max(window.severity);
        if window.criterion.relative_harm(window.requests) < 0.5 {
            self.peak_severity = Severity::Warning;
            self.causes
                .values_mut()
                .for_each(|(_, severity)| *severity = Severity::Warning);
        }
    }

    /// Attributes the latest window to a cause.
    fn inspect(&mut self, evaluation: &Evaluation<'_>, recent: &RecentOutcomes<'_>) -> Result<(), QueryError> {
        let window = self.latest;
        let requests = InspectedRequests {
            operation: recent.operation,
            condition: recent.harmed_filter(&window),
            // The newest traces may be incomplete.
            range: TimeRange::new(window.range.start, window.range.end.saturating_sub(EXPORT_DELAY)),
            symptom: recent.symptom,
            since: self.since,
        };
        let inspection = requests.inspect(&evaluation.reader)?;
        self.inspected = window;
        let severity = match window.severity {
            // A slow consumer hurts once its messages wait.
            _ if recent.symptom == AnomalySymptom::Slower && recent.operation.kind == SpanKind::CONSUMER => {
                Severity::Warning
            }
            severity if inspection.is_entry && !inspection.is_isolated => severity,
            Severity::Warning => return Ok(()),
            // If its callers suffer too, their own harm says so.
            Severity::Critical | Severity::Outage => Severity::Warning,
        };
        // Among many small causes, the most frequent one changes by chance.
        let worst_known = self.causes.values().max_by_key(|(_, severity)| *severity);
        let cause = match worst_known {
            Some((known, _)) if !inspection.is_dominant => known.clone(),
            _ => inspection.cause,
        };
        let earlier = self
            .causes
            .get(&cause.suspect)
            .map_or(severity, |(_, earlier)| *earlier);
        self.causes
            .insert(cause.suspect.clone(), (cause, severity.max(earlier)));
        Ok(())
    }

    fn report(
        &self,
        symptom: AnomalySymptom,
        operation: &SpanOperation,
        cause: &Cause,
        severity: Severity,
    ) -> HarmReport {
        let Assessment {
            criterion, requests, ..
        } = self.latest;
        let effect = match criterion.threshold.map(format_duration) {
            None => "fail".to_owned(),
            Some(threshold) => {
                let verb = if symptom == AnomalySymptom::Waiting {
                    "wait"
                } else {
                    "take"
                };
                format!(
                    "{verb} more than {threshold} instead of {}",
                    format_duration(self.usual_nanos)
                )
            }
        };
        let work = operation.name.as_deref().unwrap_or("the requests");
        let harm = format!(
            "{} of {work} in {} {effect}",
            format_percent(requests.fraction()),
            operation.service
        );
        let mut summary = harm.clone();
        summary.extend((cause.suspect != operation.service).then(|| format!(" because of {}", cause.suspect)));
        summary.extend(cause.error.as_ref().map(|error| format!(" ({error})")));
        let finding = AnomalyFinding {
            summary,
            suspect: cause.suspect.clone(),
            affected: requests,
            message: cause.error.clone(),
            example: cause.example,
            ..AnomalyFinding::ongoing(operation.clone(), symptom, self.since)
        };
        HarmReport {
            severity,
            share: criterion.weight * criterion.added_share(requests),
            harm,
            cause: cause.clone(),
            finding,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_baselines_are_evicted_before_candidates_are_skipped() {
        let symptom = AnomalySymptom::Slower;
        let key = |number: usize| (symptom, SpanOperation::from_strings(&number.to_string(), None, ""));
        let baseline = Baseline {
            criteria: Vec::new(),
            median_nanos: 0.0,
            expires_at: UnixNanos(0),
        };
        let mut open = OpenHarms::default();
        for (numbers, skipped) in [
            (0..MAX_BASELINES, 0),
            (MAX_BASELINES..MAX_BASELINES + 5, 0),
            (0..MAX_BASELINES + 3, 3),
        ] {
            let mut candidates = Vec::from_iter(numbers.map(key));
            open.limit_baselines(symptom, &mut candidates);
            open.baselines
                .extend(candidates.into_iter().map(|key| (key, baseline.clone())));
            assert_eq!(
                (open.baselines.len(), open.skipped_operations),
                (MAX_BASELINES, skipped)
            );
        }
    }
}
