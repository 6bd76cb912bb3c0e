//! Detects that the steady traffic of an entry operation, a service or a whole environment has suddenly stopped.

use super::causes::InspectedRequests;
use super::requests::{is_health_check, user_requests};
use super::severity::MIN_HARMED_REQUESTS;
use crate::reader::{AnalysisReader, strings_filter};
use crate::time_series::OperationSeries;
use crate::time_steps::TimeSteps;
use crate::{AnomalySymptom, SpanOperation};
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::query::{Column, SpanField};
use std::collections::BTreeMap;

/// Traffic is lost if at most this fraction remains, for this many minutes.
pub(super) const REMAINING_FRACTION: f64 = 0.2;
const MIN_LOST_MINUTES: usize = 3;
/// Before an earlier onset, too few minutes are known to tell steady traffic from a batch.
const MAX_LOST_MINUTES: usize = 100;
/// The rate before a loss is that of this many minutes.
const PRECEDING_MINUTES: usize = 10;
/// The lost traces must have had this share of all requests. Smaller clients come and go.
const MIN_LOST_SHARE: f64 = 0.1;
/// Only the busiest operations can have that share.
const MAX_TESTED_OPERATIONS: usize = 50;
const MAX_INSPECTED_LOSSES: usize = 5;

/// Requests that no longer arrive. Rates are per minute.
#[derive(Clone, Debug)]
pub(super) struct TrafficLoss {
    /// `None` stands for all operations
    pub(super) operation: Option<SpanOperation>,
    pub(super) first_step: usize,
    pub(super) usual_rate: f64,
    pub(super) remaining_rate: f64,
}

/// Returns the losses at the end of `minutes`, which are whole and may be fewer than those of the series.
pub(super) fn find_traffic_losses(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
    minutes: TimeSteps,
) -> Result<Vec<TrafficLoss>, QueryError> {
    let total = user_requests(all_series, minutes, None);
    let first_active_step = total.iter().position(|count| *count > 0.0).unwrap_or_default();
    let total_loss = find_loss(None, &total, first_active_step);
    if total_loss.is_some() && total.last() == Some(&0.0) {
        return Ok(Vec::from_iter(total_loss));
    }

    let names = all_series.iter().filter_map(|series| series.operation.name.clone());
    let is_user_request = !strings_filter(
        Column::Field(SpanField::Name),
        names.filter(|name| is_health_check(name)),
    );
    let candidates = busiest_operations(all_series).filter_map(|operation| {
        let counts = user_requests(all_series, minutes, Some(&operation));
        let loss = find_loss(Some(operation.clone()), &counts, first_active_step)?;
        let (before, after) = rates_around(&total, loss.first_step);
        // If the total has not fallen, the operation was renamed or replaced.
        (before - after >= MIN_LOST_SHARE * before).then_some((operation, loss, before, after))
    });
    let mut losses = Vec::new();
    for (operation, loss, before, after) in candidates.take(MAX_INSPECTED_LOSSES) {
        let earlier = InspectedRequests {
            operation: &operation,
            condition: is_user_request.clone(),
            range: minutes.range(&(0..loss.first_step - 1)),
            symptom: AnomalySymptom::NoSpans,
            since: minutes.start(loss.first_step),
        };
        let inspection = earlier.inspect(reader)?;
        // The requests that it used to cause must be missing too. Otherwise, only its own spans are late or lost.
        let own = loss.usual_rate - loss.remaining_rate;
        let expected = own * inspection.requests_per_trace;
        let has_stopped = before - after >= (1.0 - REMAINING_FRACTION) * own.midpoint(expected);
        if inspection.is_entry && has_stopped && expected >= MIN_LOST_SHARE * before {
            losses.push(total_loss.clone().unwrap_or(loss));
        }
    }
    Ok(losses)
}

/// Returns whole services before their operations.
fn busiest_operations(all_series: &[OperationSeries]) -> impl Iterator<Item = SpanOperation> + use<> {
    let mut counts: BTreeMap<SpanOperation, f64> = BTreeMap::new();
    for series in all_series
        .iter()
        .filter(|series| series.operation.kind == SpanKind::SERVER)
    {
        *counts.entry(series.operation.without_name()).or_default() += series.span_count();
        counts.insert(series.operation.clone(), series.span_count());
    }
    let mut ranked = Vec::from_iter(counts);
    ranked.sort_by(|a, b| b.1.total_cmp(&a.1));
    ranked
        .into_iter()
        .take(MAX_TESTED_OPERATIONS)
        .map(|(operation, _)| operation)
}

fn find_loss(operation: Option<SpanOperation>, counts: &[f64], first_active_step: usize) -> Option<TrafficLoss> {
    let latest = *counts.last()?;
    let earliest = (first_active_step + PRECEDING_MINUTES).max(counts.len().saturating_sub(MAX_LOST_MINUTES));
    let mut onsets = earliest..=counts.len().checked_sub(MIN_LOST_MINUTES)?;
    onsets.find_map(|first_step| {
        let (usual_rate, remaining_rate) = rates_around(counts, first_step);
        let highest = remaining_rate.max(counts[first_step]).max(latest);
        if highest > REMAINING_FRACTION * usual_rate {
            return None;
        }
        // The lower quartile ignores a load test or a batch that has ended.
        let mut earlier = counts[first_active_step..first_step].to_vec();
        earlier.sort_by(f64::total_cmp);
        let steady_rate = earlier[earlier.len() / 4].min(usual_rate);
        let missing = (steady_rate - remaining_rate) * (counts.len() - first_step) as f64;
        (highest <= REMAINING_FRACTION * steady_rate && missing >= 2.0 * MIN_HARMED_REQUESTS).then(|| TrafficLoss {
            operation: operation.clone(),
            first_step,
            usual_rate,
            remaining_rate,
        })
    })
}

/// Returns the mean counts shortly before a step, and from it on.
fn rates_around(counts: &[f64], step: usize) -> (f64, f64) {
    let mean = |counts: &[f64]| counts.iter().sum::<f64>() / counts.len().max(1) as f64;
    (
        mean(&counts[step.saturating_sub(PRECEDING_MINUTES)..step]),
        mean(&counts[step..]),
    )
}
