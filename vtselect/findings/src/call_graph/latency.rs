//! Finds the services that are responsible for lost time.
//!
//! A slow hop implicates both of its ends. The service with the most evidence in all of its hops and its self time is
//! blamed first, and its hops are then removed from the other services. Slow hops from several callers thus implicate
//! the callee, and slow hops to several callees implicate the caller.

use super::measurements::{ServiceMeasurements, TimeMeasurement, measure_services, summarize_groups};
use super::requests::TraceCalls;
use super::{AffectedSpans, is_large};
use crate::AnomalySymptom;
use crate::change_point::{Proportion, ProportionChange, find_changes};
use crate::details::dominant_value;
use crate::detector::{AnomalyCandidate, required_evidence_for};
use crate::impact::{harm_per_span, recent_impact};
use crate::statistics::lower_median;
use crate::time_steps::TimeSteps;
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;
use std::collections::BTreeSet;
use std::ops::Range;

/// The thresholds that are tested, as powers of two in nanoseconds: from 8 ms to 4 s.
const THRESHOLD_POWERS: Range<u32> = 23..33;
/// An affected measurement also exceeds the typical value of its group by this factor.
const MIN_INCREASE_FACTOR: f64 = 2.0;
/// The baseline of a group is the median of this many measurements just before the onset. Gradual drift stays close to
/// it.
const BASELINE_MEASUREMENTS: usize = 20;
/// If the hops between two services are all the evidence there is, the callee is blamed.
const OUTBOUND_BLAME_FACTOR: f64 = 0.8;
/// Accepted probability that chance produces an unconfirmed anomaly.
const UNCONFIRMED_FALSE_ALARM_RATE: f64 = 0.2;
const MAX_BLAMED_SERVICES: usize = 6;

/// Returns a candidate for each responsible service, with its other symptoms as evidence.
pub(super) fn find_slow_services(
    traces: &[TraceCalls<'_>],
    steps: TimeSteps,
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    let mut services = measure_services(traces, steps)?;
    let detector = SlowdownDetector {
        steps,
        confirmed_evidence: required_evidence_for(services.len()),
        min_evidence: (services.len().max(10) as f64 / UNCONFIRMED_FALSE_ALARM_RATE).ln(),
    };
    let mut found = Vec::new();
    while found.len() < MAX_BLAMED_SERVICES {
        let mut slowdowns = Vec::new();
        let mut unaffected = Vec::new();
        for (service, measurements) in &services {
            maybe_yield()?;
            match detector.detect(measurements) {
                Some(slowdown) => slowdowns.push(slowdown),
                None => unaffected.push(*service),
            }
        }
        let strongest = slowdowns.into_iter().max_by(|a, b| a.blame().total_cmp(&b.blame()));
        let Some(candidate) = strongest.and_then(|slowdown| detector.to_candidate(&slowdown)) else {
            break;
        };
        let blamed = &candidate.finding.operation.service;
        services.retain(|service, _| *service != blamed && !unaffected.contains(service));
        for (_, measurements) in services.values_mut().flatten() {
            measurements.retain(|measurement| {
                let is_blamed = measurement.other_end.is_some_and(|other| other.service() == blamed);
                !(is_blamed && candidate.change.steps.contains(&measurement.step))
            });
        }
        found.push(candidate);
    }
    Ok(found)
}

/// One kind of measurements of a service, with a threshold.
#[derive(Clone, Copy)]
struct ThresholdTest<'m> {
    symptom: AnomalySymptom,
    measurements: &'m [TimeMeasurement<'m>],
    threshold: u64,
}

impl<'m> ThresholdTest<'m> {
    fn all(symptom: AnomalySymptom, measurements: &'m [TimeMeasurement<'m>]) -> impl Iterator<Item = Self> {
        let tests = THRESHOLD_POWERS.map(move |power| Self {
            symptom,
            measurements,
            threshold: 1 << power,
        });
        tests.take_while(|test| test.measurements.iter().any(|measurement| test.is_hit(measurement)))
    }

    fn is_hit(&self, measurement: &TimeMeasurement<'_>) -> bool {
        measurement.nanos > (self.threshold as f64).max(MIN_INCREASE_FACTOR * measurement.typical)
    }

    fn series(&self, steps: TimeSteps, weight: impl Fn(&TimeMeasurement<'_>) -> f64) -> Vec<Proportion> {
        let mut series = vec![Proportion::default(); steps.count()];
        for measurement in self.measurements {
            if let Some(step) = series.get_mut(measurement.step) {
                *step += Proportion::single(self.is_hit(measurement), weight(measurement));
            }
        }
        series
    }

    /// Returns the slowdown that a change describes, unless it is small, brief or gradual.
    fn examine(self, change: ProportionChange) -> Option<Slowdown<'m>> {
        if !is_large(&change) {
            return None;
        }
        let onset = self.measurements.partition_point(|m| m.step < change.steps.start);
        let later = &self.measurements[onset..];
        // A fault that begins late in a step gets the next one as its onset, so the step before it is no baseline.
        let before = &self.measurements[..self.measurements.partition_point(|m| m.step + 1 < change.steps.start)];
        let during = later.iter().take_while(|m| m.step < change.steps.end);
        let hits: Vec<&TimeMeasurement<'m>> = during.filter(|m| self.is_hit(m)).collect();
        let baselines = summarize_groups(before, |values| {
            lower_median(values.iter().rev().take(BASELINE_MEASUREMENTS).copied())
        });
        let baseline = lower_median(hits.iter().filter_map(|hit| baselines.get(&hit.group).copied()))?;
        let current = lower_median(hits.iter().map(|hit| hit.nanos))?;
        let affected = AffectedSpans(hits.iter().map(|hit| hit.span).collect());
        if current < MIN_INCREASE_FACTOR * baseline || !affected.is_lasting(&change) {
            return None;
        }
        let threshold_penalty = (THRESHOLD_POWERS.len() as f64).ln();
        Some(Slowdown {
            evidence: change.evidence_for_events(affected.trace_count() as f64) - threshold_penalty,
            test: self,
            change,
            hits,
            affected,
            current,
            baseline,
        })
    }
}

/// A rise in one kind of measurements of a service.
struct Slowdown<'m> {
    test: ThresholdTest<'m>,
    change: ProportionChange,
    /// The evidence if each trace counts once
    evidence: f64,
    hits: Vec<&'m TimeMeasurement<'m>>,
    affected: AffectedSpans<'m>,
    current: f64,
    baseline: f64,
}

impl Slowdown<'_> {
    /// Unlike `evidence`, this counts each pair of services in a trace, so that it grows with the number of slow edges.
    fn blame(&self) -> f64 {
        let factor = match self.test.symptom {
            AnomalySymptom::SlowOutbound => OUTBOUND_BLAME_FACTOR,
            _ => 1.0,
        };
        factor * self.change.during.evidence_above(self.change.baseline)
    }

    fn to_candidate(&self, steps: TimeSteps) -> Option<AnomalyCandidate> {
        let mut candidate = self.affected.to_candidate(self.test.symptom, &self.change, steps)?;
        let all_spans = self.test.series(steps, |measurement| measurement.span.trace.weight);
        let harm = harm_per_span(
            self.test.symptom,
            candidate.finding.operation.kind,
            self.current - self.baseline,
        );
        candidate.impact = recent_impact(&self.change, &all_spans, steps, harm);
        let finding = &mut candidate.finding;
        finding.current = self.current;
        finding.baseline = self.baseline;
        finding.threshold = self.test.threshold;
        finding.affected = all_spans.get(self.change.steps.clone())?.iter().copied().sum();
        if self.test.symptom == AnomalySymptom::SlowInbound {
            let callers = self.hits.iter().filter_map(|hit| Some(hit.other_end?.operation()));
            finding.impacted_callers = callers.collect::<BTreeSet<_>>().into_iter().collect();
        } else {
            finding.peer = dominant_value(&self.hits, |hit| Some(hit.other_end?.service().to_string()));
        }
        Some(candidate)
    }
}

/// The slowdowns of one service in the same period, the one with the most blame first.
struct ServiceSlowdown<'m>(Vec<Slowdown<'m>>);

impl ServiceSlowdown<'_> {
    fn evidence(&self) -> f64 {
        self.0.iter().map(|slowdown| slowdown.evidence).sum()
    }

    fn blame(&self) -> f64 {
        self.0.iter().map(Slowdown::blame).sum()
    }
}

struct SlowdownDetector {
    steps: TimeSteps,
    confirmed_evidence: f64,
    min_evidence: f64,
}

impl SlowdownDetector {
    /// An ongoing slowdown takes precedence over an ended one, unless only the ended one is confirmed.
    fn detect<'m>(&self, service: &'m ServiceMeasurements<'m>) -> Option<ServiceSlowdown<'m>> {
        let mut slowdowns = Vec::new();
        for (symptom, measurements) in service {
            for test in ThresholdTest::all(*symptom, measurements) {
                let series = test.series(self.steps, |measurement| measurement.share);
                let changes = find_changes(&series);
                let changes = changes.filter_map(|change| change.with_detected_end(&series, self.steps.max_silence()));
                slowdowns.extend(changes.filter_map(|change| test.examine(change)));
            }
        }
        let (ended, ongoing) = slowdowns.into_iter().partition(|slowdown| slowdown.change.has_ended);
        let [ongoing, ended] =
            [ongoing, ended].map(|slowdowns: Vec<_>| Some(self.with_other_symptoms(strongest(slowdowns)?, service)));
        let is_confirmed = |found: &ServiceSlowdown<'_>| found.evidence() >= self.confirmed_evidence;
        match (ongoing, ended.filter(is_confirmed)) {
            (Some(ongoing), _) if is_confirmed(&ongoing) => Some(ongoing),
            (ongoing, ended) => ended.or(ongoing.filter(|found| found.evidence() >= self.min_evidence)),
        }
    }

    fn with_other_symptoms<'m>(
        &self,
        first: Slowdown<'m>,
        service: &'m ServiceMeasurements<'m>,
    ) -> ServiceSlowdown<'m> {
        let others = service.iter().filter(|(symptom, _)| **symptom != first.test.symptom);
        let others = others.filter_map(|(symptom, measurements)| {
            let slowdowns = ThresholdTest::all(*symptom, measurements).filter_map(|test| {
                let series = test.series(self.steps, |measurement| measurement.share);
                test.examine(ProportionChange::in_steps(&series, first.change.steps.clone())?)
            });
            strongest(slowdowns).filter(|slowdown| slowdown.evidence > 0.0)
        });
        let mut slowdowns: Vec<Slowdown<'m>> = others.collect();
        slowdowns.push(first);
        slowdowns.sort_by(|a, b| b.blame().total_cmp(&a.blame()));
        ServiceSlowdown(slowdowns)
    }

    fn to_candidate(&self, service: &ServiceSlowdown<'_>) -> Option<AnomalyCandidate> {
        let mut candidates = service.0.iter().filter_map(|slowdown| {
            let mut candidate = slowdown.to_candidate(self.steps)?;
            candidate.finding.is_confirmed = service.evidence() >= self.confirmed_evidence;
            Some(candidate)
        });
        let mut first = candidates.next()?;
        candidates.for_each(|other| first.absorb(other));
        Some(first)
    }
}

fn strongest<'m>(slowdowns: impl IntoIterator<Item = Slowdown<'m>>) -> Option<Slowdown<'m>> {
    slowdowns.into_iter().max_by(|a, b| a.evidence.total_cmp(&b.evidence))
}
