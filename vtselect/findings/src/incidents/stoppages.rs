//! Follows work that stays undone: requests that no longer arrive, and messages that nobody consumes.
//!
//! Late spans look the same at first. A stoppage is therefore a warning until its gap has stayed unfilled for some time.

use super::causes::{Cause, InspectedRequests};
use super::incident::HarmReport;
use super::recurrence::{SCHEDULE_TOLERANCE, is_recurring};
use super::requests::{count_requests, user_requests};
use super::severity::Severity;
use super::traffic_loss::{REMAINING_FRACTION, TrafficLoss, find_traffic_losses};
use super::{Evaluation, HOUR, INCIDENT_HISTORY, MINUTE, round_down, steps_before, steps_between};
use crate::environment::count_by_environment;
use crate::operation_scan::merge_rare_names;
use crate::silence::find_silent_receivers;
use crate::summary::summarize;
use crate::text::format_percent;
use crate::time_series::{OperationSeries, spans_per_step};
use crate::time_steps::TimeSteps;
use crate::{AnomalyFinding, AnomalySymptom, SpanOperation};
use common_model::span::SpanKind;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::contract::QueryError;
use common_plan::query::SpanFilter;
use std::collections::BTreeMap;
use std::time::Duration;

const SEARCHED_TIME: Duration = Duration::from_hours(3);
/// A stoppage is critical this long after it was found. That doubles if no requests at all are recorded, because a stalled
/// collector is then the likelier cause.
const CONFIRMATION_TIME: Duration = Duration::from_mins(3);
/// After a restart, this many earlier hours are searched for stoppages that still last.
const MAX_RESTORED_HOURS: usize = 4;

/// The ongoing stoppages of one environment.
#[derive(Default)]
pub(super) struct OpenStoppages {
    stoppages: Vec<Stoppage>,
    is_restored: bool,
}

struct Stoppage {
    /// `None` stands for all operations
    operation: Option<SpanOperation>,
    /// It is over at more than this many requests per minute
    recovery_rate: f64,
    found_at: UnixNanos,
    report: HarmReport,
}

impl OpenStoppages {
    pub(super) fn is_restored(&self) -> bool {
        self.is_restored
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = HarmReport> {
        self.stoppages.iter().map(|stoppage| stoppage.report.clone())
    }

    pub(super) fn update(&mut self, evaluation: &Evaluation<'_>) -> Result<(), QueryError> {
        let steps = steps_before(evaluation.end, SEARCHED_TIME, MINUTE);
        let all_series = count_requests(&evaluation.reader, steps)?;
        let mut restored = Ok(());
        if !self.is_restored {
            let outcome = evaluation.history.read(evaluation.end, || self.restore(evaluation));
            restored = outcome.map(|outcome| self.is_restored = outcome.is_some());
        }
        self.stoppages.retain(|stoppage| {
            evaluation.time_since(stoppage.report.finding.since) < INCIDENT_HISTORY
                && !stoppage.has_ended(&all_series, steps)
        });

        let recorded = spans_per_step(&all_series, steps);
        for stoppage in &mut self.stoppages {
            let is_silent = recorded
                .iter()
                .skip(steps.index_of(stoppage.found_at))
                .all(|count| *count <= 0.0);
            let is_confirmed =
                evaluation.time_since(stoppage.found_at) >= CONFIRMATION_TIME * (1 + u32::from(is_silent));
            // A service that only sends no spans still serves its callers.
            if is_confirmed && stoppage.report.finding.symptom != AnomalySymptom::Unreported {
                stoppage.report.severity = Severity::Critical;
            }
        }
        restored.and(self.search(evaluation, all_series, steps))
    }

    /// Searches the hours after which an operation never regained its traffic, as if they had just ended.
    fn restore(&mut self, evaluation: &Evaluation<'_>) -> Result<(), QueryError> {
        let hours = steps_before(round_down(evaluation.end, HOUR), INCIDENT_HISTORY, HOUR);
        let mut lost_requests: BTreeMap<usize, f64> = BTreeMap::new();
        for series in merge_rare_names(count_requests(&evaluation.reader, hours)?) {
            let counts = spans_per_step([&series], hours);
            let mut later_peak = counts.last().copied().unwrap_or_default();
            for (hour, count) in counts.into_iter().enumerate().rev() {
                if later_peak < REMAINING_FRACTION * count {
                    *lost_requests.entry(hour).or_default() += count;
                }
                later_peak = later_peak.max(count);
            }
        }
        let mut ranked = Vec::from_iter(lost_requests);
        ranked.sort_by(|a, b| b.1.total_cmp(&a.1));
        for (hour, _) in ranked.into_iter().take(MAX_RESTORED_HOURS) {
            let earlier = Evaluation {
                reader: evaluation.reader.restricted(SpanFilter::All),
                end: hours.start(hour + 1).saturating_add(HOUR / 2),
                ..*evaluation
            };
            let steps = steps_before(earlier.end, SEARCHED_TIME, MINUTE);
            self.search(&earlier, count_requests(&earlier.reader, steps)?, steps)?;
        }
        Ok(())
    }

    fn search(
        &mut self,
        evaluation: &Evaluation<'_>,
        all_series: Vec<OperationSeries>,
        steps: TimeSteps,
    ) -> Result<(), QueryError> {
        // The traffic of other environments stops whenever a test ends.
        if evaluation.is_production && !self.covers(None) {
            let minutes = steps_between(steps.start(0), round_down(evaluation.end, MINUTE), MINUTE);
            for loss in find_traffic_losses(&evaluation.reader, &all_series, minutes)? {
                let finding = describe_loss(&loss, minutes);
                self.open(evaluation, loss, finding)?;
            }
        }
        let mut receivers = merge_rare_names(all_series);
        // Whole servers are tested, so their operations must not be removed one by one.
        receivers.retain(|series| {
            let unit = if series.operation.kind == SpanKind::SERVER {
                series.operation.without_name()
            } else {
                series.operation.clone()
            };
            !self.covers(Some(&unit))
        });
        for mut candidate in find_silent_receivers(&evaluation.reader, &receivers)? {
            candidate.finding.summary = summarize(&candidate);
            let loss = TrafficLoss {
                operation: Some(candidate.finding.operation.clone()),
                first_step: candidate.change.steps.start,
                usual_rate: candidate.impact,
                remaining_rate: 0.0,
            };
            self.open(evaluation, loss, candidate.finding)?;
        }
        Ok(())
    }

    fn covers(&self, operation: Option<&SpanOperation>) -> bool {
        self.stoppages.iter().any(|known| match (&known.operation, operation) {
            (Some(known), Some(operation)) => known.intersects(operation),
            (known, _) => known.is_none(),
        })
    }

    fn open(
        &mut self,
        evaluation: &Evaluation<'_>,
        loss: TrafficLoss,
        finding: AnomalyFinding,
    ) -> Result<(), QueryError> {
        if self.covers(loss.operation.as_ref()) || is_usual(evaluation, &loss, finding.since)? {
            return Ok(());
        }
        let mut cause = Cause::default();
        if let Some(operation) = &loss.operation {
            let earlier = InspectedRequests {
                operation,
                condition: SpanFilter::All,
                range: TimeRange::new(finding.since.saturating_sub(HOUR), finding.since),
                symptom: finding.symptom,
                since: finding.since,
            };
            cause = earlier.inspect(&evaluation.reader)?.cause;
        } else if is_environment_renamed(evaluation, finding.since)? {
            return Ok(());
        }
        // Traffic may return at night, at a small part of its earlier rate.
        let floor = REMAINING_FRACTION.powi(2) * loss.usual_rate;
        self.stoppages.push(Stoppage {
            operation: loss.operation,
            recovery_rate: (loss.remaining_rate / REMAINING_FRACTION)
                .max(floor)
                .min(loss.usual_rate / 2.0),
            found_at: evaluation.end,
            report: HarmReport {
                severity: Severity::Warning,
                share: 1.0,
                harm: finding.summary.clone(),
                cause,
                finding,
            },
        });
        Ok(())
    }
}

impl Stoppage {
    /// True if requests have resumed since the onset, whether these are new or late.
    fn has_ended(&self, all_series: &[OperationSeries], steps: TimeSteps) -> bool {
        let counts = user_requests(all_series, steps, self.operation.as_ref());
        let earlier_steps = (0..counts.len()).filter(|step| steps.start(*step) < self.report.finding.since);
        has_resumed(&counts[earlier_steps.count()..], self.recovery_rate)
    }
}

/// True if two consecutive minutes exceed `rate`. Below one request per minute, they may be as far apart as requests
/// at that rate are.
fn has_resumed(counts: &[f64], rate: f64) -> bool {
    let max_distance = rate.recip().max(1.0);
    let active = Vec::from_iter((0..counts.len()).filter(|minute| counts[*minute] > rate));
    active.windows(2).any(|pair| (pair[1] - pair[0]) as f64 <= max_distance)
}

/// True if a new environment has at least half of the spans that this one had.
fn is_environment_renamed(evaluation: &Evaluation<'_>, since: UnixNanos) -> Result<bool, QueryError> {
    let length = evaluation.time_since(since);
    let before = steps_before(since.saturating_sub(SCHEDULE_TOLERANCE), length, MINUTE).full_range();
    let own: f64 = count_by_environment(&evaluation.reader, before)?.values().sum();
    let all = evaluation.reader.unfiltered();
    let earlier = count_by_environment(&all, before)?;
    let later = count_by_environment(&all, steps_before(evaluation.end, length, MINUTE).full_range())?;
    Ok(own > 0.0
        && later
            .iter()
            .any(|(name, spans)| !earlier.contains_key(name) && 2.0 * spans >= own))
}

fn is_usual(evaluation: &Evaluation<'_>, loss: &TrafficLoss, since: UnixNanos) -> Result<bool, QueryError> {
    let operation = loss.operation.as_ref();
    let reader = evaluation
        .reader
        .restricted(operation.map_or(SpanFilter::All, SpanOperation::filter));
    let minutes = evaluation.time_since(since).div_duration_f64(MINUTE).floor().max(1.0);
    is_recurring(evaluation, since, 1, |ago| {
        let start = since.saturating_sub(ago + SCHEDULE_TOLERANCE);
        let steps = steps_between(
            start,
            round_down(evaluation.end.saturating_sub(ago - SCHEDULE_TOLERANCE), MINUTE),
            MINUTE,
        );
        let counts = user_requests(&count_requests(&reader, steps)?, steps, operation);
        // Minutes before the first request are no stoppage: the store may be that young.
        let active = counts
            .iter()
            .position(|count| *count > 0.0)
            .map(|first| &counts[first..]);
        let is_stopped = |counts: &[f64]| counts.iter().sum::<f64>() <= REMAINING_FRACTION * loss.usual_rate * minutes;
        Ok(active.map(|counts| counts.windows(minutes as usize).any(is_stopped)))
    })
}

fn describe_loss(loss: &TrafficLoss, minutes: TimeSteps) -> AnomalyFinding {
    let place = match &loss.operation {
        Some(SpanOperation {
            service,
            name: Some(name),
            ..
        }) => format!(" at {name} in {service}"),
        Some(operation) => format!(" at {}", operation.service),
        None => String::new(),
    };
    let share = format_percent(1.0 - loss.remaining_rate / loss.usual_rate);
    let operation = loss
        .operation
        .clone()
        .unwrap_or_else(|| SpanOperation::from_strings("", None, ""));
    AnomalyFinding {
        summary: format!(
            "{share} of the usual {:.0} requests per minute have not arrived{place}",
            loss.usual_rate
        ),
        current: loss.remaining_rate,
        baseline: loss.usual_rate,
        ..AnomalyFinding::ongoing(operation, AnomalySymptom::NoSpans, minutes.start(loss.first_step))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_requests_resume_without_consecutive_minutes() {
        assert!(has_resumed(&[0.0, 1.0, 0.0, 0.0, 2.0], 0.1));
        assert!(!has_resumed(&[0.0, 3.0, 0.0, 0.0, 0.0], 0.1));
        assert!(!has_resumed(&[0.0, 50.0, 0.0, 50.0, 1.0], 2.0));
        assert!(has_resumed(&[0.0, 50.0, 50.0], 2.0));
    }
}
