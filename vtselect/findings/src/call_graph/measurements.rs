//! The three kinds of time that a service can be responsible for: its self time, and the time lost in the hops into it
//! and out of it.

use super::requests::{SampledSpan, TraceCalls};
use crate::AnomalySymptom;
use crate::statistics::lower_median;
use crate::time_steps::TimeSteps;
use common_plan::contract::QueryError;
use common_plan::query::derived::Outcome;
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Minimum number of measurements from which the typical value of a group is taken.
const MIN_GROUP_SIZE: usize = 5;

/// A self time, or the time lost in a hop.
#[derive(Clone, Copy)]
pub(super) struct TimeMeasurement<'t> {
    /// The span in the measured service
    pub(super) span: SampledSpan<'t>,
    /// For a hop, the span at its other end
    pub(super) other_end: Option<SampledSpan<'t>>,
    pub(super) step: usize,
    pub(super) nanos: f64,
    /// Identifies comparable measurements: those of one operation, or of the hops between two services
    pub(super) group: u32,
    /// The median of the oldest quarter of its group
    pub(super) typical: f64,
    /// One divided by the size of its group in its trace. Calls in a loop are not independent observations
    pub(super) share: f64,
}

/// The measurements of one service by the symptom that they can show, oldest first.
pub(super) type ServiceMeasurements<'t> = BTreeMap<AnomalySymptom, Vec<TimeMeasurement<'t>>>;

pub(super) fn measure_services<'t>(
    traces: &[TraceCalls<'t>],
    steps: TimeSteps,
) -> Result<BTreeMap<&'t Arc<str>, ServiceMeasurements<'t>>, QueryError> {
    let mut services: BTreeMap<&Arc<str>, ServiceMeasurements<'t>> = BTreeMap::new();
    for trace in traces {
        maybe_yield()?;
        for (symptom, measurement) in measure_trace(trace, steps) {
            let service = services.entry(measurement.span.service()).or_default();
            service.entry(symptom).or_default().push(measurement);
        }
    }
    for (symptom, measurements) in services.values_mut().flatten() {
        maybe_yield()?;
        measurements.sort_by_cached_key(|measurement| measurement.span.start());
        set_typical_values(*symptom, measurements);
    }
    Ok(services)
}

fn measure_trace<'t>(trace: &TraceCalls<'t>, steps: TimeSteps) -> Vec<(AnomalySymptom, TimeMeasurement<'t>)> {
    let mut found = Vec::new();
    let mut add = |symptom, span: SampledSpan<'t>, other_end: Option<SampledSpan<'t>>, nanos: i64| {
        let measurement = TimeMeasurement {
            span,
            other_end,
            step: steps.index_of(span.start()),
            nanos: nanos as f64,
            group: other_end.map_or(span.outline().name, |other| other.outline().service),
            typical: 0.0,
            share: 1.0,
        };
        found.extend(
            steps
                .full_range()
                .contains(span.start())
                .then_some((symptom, measurement)),
        );
    };
    // The pauses between retries are caused by the failure. A refused request does other work than the usual one.
    let successful = trace.requests.iter().filter(|request| !request.has_failure);
    for request in successful.filter(|request| request.entry.outline().outcome != Outcome::Refused) {
        add(AnomalySymptom::SlowSelfTime, request.entry, None, request.self_time());
    }
    for hop in &trace.hops {
        add(AnomalySymptom::SlowInbound, hop.server, Some(hop.client), hop.lost_time);
        add(
            AnomalySymptom::SlowOutbound,
            hop.client,
            Some(hop.server),
            hop.lost_time,
        );
    }
    let key = |(symptom, measurement): &(AnomalySymptom, TimeMeasurement<'_>)| {
        (*symptom, measurement.span.outline().service, measurement.group)
    };
    found.sort_by_key(key);
    for group in found.chunk_by_mut(|a, b| key(a) == key(b)) {
        let share = 1.0 / group.len() as f64;
        group.iter_mut().for_each(|(_, measurement)| measurement.share = share);
    }
    found
}

/// A rare operation may take any time, so it is dropped. A rare hop is kept, because hops normally take next to none.
fn set_typical_values(symptom: AnomalySymptom, measurements: &mut Vec<TimeMeasurement<'_>>) {
    let oldest_quarter = |values: &[f64]| {
        let count = (values.len() / 4).max(MIN_GROUP_SIZE);
        lower_median(values.get(..count)?.iter().copied())
    };
    let typical = summarize_groups(measurements, oldest_quarter);
    measurements.retain_mut(|measurement| {
        let typical = typical.get(&measurement.group);
        measurement.typical = typical.copied().unwrap_or_default();
        typical.is_some() || symptom != AnomalySymptom::SlowSelfTime
    });
}

/// Applies `summarize` to the values of each group, oldest first.
pub(super) fn summarize_groups(
    measurements: &[TimeMeasurement<'_>],
    summarize: impl Fn(&[f64]) -> Option<f64>,
) -> HashMap<u32, f64> {
    let mut groups: HashMap<u32, Vec<f64>> = HashMap::new();
    for measurement in measurements {
        groups.entry(measurement.group).or_default().push(measurement.nanos);
    }
    let groups = groups.into_iter();
    groups
        .filter_map(|(group, values)| Some((group, summarize(&values)?)))
        .collect()
}
