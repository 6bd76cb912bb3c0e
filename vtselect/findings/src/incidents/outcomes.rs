//! Reads how requests have ended: how many were unsuccessful, and how long the others took or waited in their queue.

use super::harm_type::HarmType;
use super::severity::{LONGEST_WINDOW, SHORTEST_STEP, WINDOW_PARTS};
use super::{Evaluation, MINUTE, steps_before};
use crate::queue_waits::read_queue_waits;
use crate::reader::{count, group_number, median_duration, starts_in};
use crate::statistics::weighted_quantile;
use crate::time_steps::TimeSteps;
use crate::{Proportion, SpanOperation};
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::states::StateList;
use common_plan::query::{AggregateFunction, AggregateGroups, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;
use std::time::Duration;

const BUCKETS_PER_DOUBLING: f64 = 8.0;
/// Rollups have no queue waits per operation, so these are read from the end of each step, up to about this many spans.
const MAX_SPANS_PER_WAIT_STEP: f64 = 20_000.0;

/// The outcomes of some requests.
#[derive(Clone, Default)]
pub(super) struct Outcomes {
    /// Those that match [`HarmType::unsuccessful`]
    failed: f64,
    /// A histogram of the others' times. Failures are often fast, and their end would otherwise look like a slowdown
    times: BTreeMap<u16, f64>,
}

/// The outcomes in those steps that have requests.
pub(super) type OutcomesByStep = BTreeMap<usize, Outcomes>;
type OutcomesByOperation = BTreeMap<SpanOperation, OutcomesByStep>;

/// The outcomes of all operations in some steps. Each request also counts for its service's operation without a name.
pub(super) struct OutcomeTable {
    pub(super) steps: TimeSteps,
    pub(super) operations: OutcomesByOperation,
}

impl Outcomes {
    fn add_time(&mut self, nanos: f64, requests: f64) {
        *self.times.entry(bucket_of(nanos)).or_default() += requests;
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.failed += other.failed;
        for (bucket, requests) in &other.times {
            *self.times.entry(*bucket).or_default() += requests;
        }
    }

    /// Returns the successful requests that exceed a threshold in nanoseconds, or the failed ones if there is none.
    pub(super) fn harmed(&self, threshold: Option<f64>) -> Proportion {
        let succeeded: f64 = self.times.values().sum();
        let (hits, total) = match threshold {
            None => (self.failed, self.failed + succeeded),
            Some(nanos) => (
                self.times.range(bucket_of(nanos)..).map(|(_, requests)| requests).sum(),
                succeeded,
            ),
        };
        Proportion { hits, total }
    }

    pub(super) fn median_nanos(&self) -> f64 {
        let nanos = |bucket: u16| (f64::from(bucket) / BUCKETS_PER_DOUBLING).exp2();
        weighted_quantile(self.times.iter().map(|(bucket, count)| (nanos(*bucket), *count)), 0.5)
    }
}

fn bucket_of(nanos: f64) -> u16 {
    (nanos.max(1.0).log2() * BUCKETS_PER_DOUBLING).round() as u16
}

/// Returns the shortest time that counts as exceeding a threshold.
pub(super) fn bucket_start(nanos: f64) -> u64 {
    ((f64::from(bucket_of(nanos)) - 0.5) / BUCKETS_PER_DOUBLING).exp2() as u64
}

impl OutcomeTable {
    /// Reads the shortest window, in short steps.
    pub(super) fn read_latest(evaluation: &Evaluation<'_>, harm_type: HarmType) -> Result<Self, QueryError> {
        let steps = steps_before(evaluation.end, SHORTEST_STEP * WINDOW_PARTS as u32, SHORTEST_STEP);
        Self::read_all(evaluation, harm_type, steps)
    }

    /// Reads the longest window, in minutes.
    pub(super) fn read_minutes(evaluation: &Evaluation<'_>, harm_type: HarmType) -> Result<Self, QueryError> {
        Self::read_all(
            evaluation,
            harm_type,
            steps_before(evaluation.end, LONGEST_WINDOW, MINUTE),
        )
    }

    fn read_all(evaluation: &Evaluation<'_>, harm_type: HarmType, steps: TimeSteps) -> Result<Self, QueryError> {
        if harm_type == HarmType::Waiting {
            return Self::read_waits(evaluation, SpanFilter::All, steps);
        }
        let groups = evaluation.reader.aggregate_operations(
            steps.full_range(),
            &harm_type.population(),
            vec![steps.group_key()],
            &outcome_functions(harm_type),
        )?;
        let mut table = Self::empty(steps);
        for group in 0..groups.len() {
            maybe_yield()?;
            let mut key = groups.key(group);
            let step = steps.index_of_key(key.next());
            table.add(
                SpanOperation::from_group_key(&mut key),
                step,
                &group_outcomes(&groups, group)?,
            );
        }
        Ok(table)
    }

    /// Reads a table with one operation.
    pub(super) fn read_operation(
        evaluation: &Evaluation<'_>,
        harm_type: HarmType,
        operation: &SpanOperation,
        steps: TimeSteps,
    ) -> Result<Self, QueryError> {
        if harm_type == HarmType::Waiting {
            return Self::read_waits(evaluation, operation.filter(), steps);
        }
        let filter = operation.filter().and(harm_type.population());
        let groups = evaluation.reader.aggregate(
            steps.full_range(),
            filter,
            vec![steps.group_key()],
            outcome_functions(harm_type),
        )?;
        let mut table = Self::empty(steps);
        for group in 0..groups.len() {
            let step = steps.index_of_key(groups.key(group).next());
            table.add(operation.clone(), step, &group_outcomes(&groups, group)?);
        }
        Ok(table)
    }

    fn read_waits(evaluation: &Evaluation<'_>, mut filter: SpanFilter, steps: TimeSteps) -> Result<Self, QueryError> {
        let sampled_time = Duration::from_secs_f64(MAX_SPANS_PER_WAIT_STEP / evaluation.spans_per_second.max(1.0));
        if sampled_time < Duration::from_nanos(steps.length()) {
            let ends = (0..steps.count()).map(|step| steps.range(&(step..step + 1)).end);
            let windows = ends.map(|end| TimeRange::new(end.saturating_sub(sampled_time), end));
            filter = filter.and(starts_in(windows));
        }
        let mut table = Self::empty(steps);
        for series in read_queue_waits(&evaluation.reader.restricted(filter), steps)?.unwrap_or_default() {
            for cell in &series.cells {
                let mut outcomes = Outcomes::default();
                outcomes.add_time(cell.sum / cell.count, cell.count);
                table.add(series.operation.clone(), cell.step, &outcomes);
            }
        }
        Ok(table)
    }

    fn empty(steps: TimeSteps) -> Self {
        let operations = BTreeMap::new();
        Self { steps, operations }
    }

    fn add(&mut self, operation: SpanOperation, step: usize, outcomes: &Outcomes) {
        if operation.name.is_some() {
            self.add(operation.without_name(), step, outcomes);
        }
        self.operations
            .entry(operation)
            .or_default()
            .entry(step)
            .or_default()
            .add(outcomes);
    }

    /// Returns [`Outcomes::harmed`] for every step.
    pub(super) fn harmed(&self, operation: &SpanOperation, threshold: Option<f64>) -> Vec<Proportion> {
        let by_step = self.operations.get(operation);
        let in_step = |step| Some(by_step?.get(&step)?.harmed(threshold));
        (0..self.steps.count())
            .map(|step| in_step(step).unwrap_or_default())
            .collect()
    }

    /// Returns [`Outcomes::harmed`] over all steps, for every operation.
    pub(super) fn totals(&self, threshold: Option<f64>) -> impl Iterator<Item = (&SpanOperation, Proportion)> {
        self.operations.iter().map(move |(operation, by_step)| {
            (
                operation,
                by_step.values().map(|outcomes| outcomes.harmed(threshold)).sum(),
            )
        })
    }
}

/// Failures and delays are read together. The other types of harm need no durations.
fn outcome_functions(harm_type: HarmType) -> Vec<AggregateFunction> {
    let successful = Some(!harm_type.unsuccessful());
    let successes = match harm_type {
        HarmType::Refused | HarmType::FailedInside => count(successful),
        _ => AggregateFunction {
            condition: successful,
            ..median_duration()
        },
    };
    vec![successes, count(Some(harm_type.unsuccessful()))]
}

fn group_outcomes(groups: &AggregateGroups, group: usize) -> Result<Outcomes, QueryError> {
    let mut outcomes = Outcomes {
        failed: group_number(groups, 1, group),
        times: BTreeMap::new(),
    };
    let Some(StateList::Quantile(sketches)) = groups.states(0) else {
        outcomes.add_time(0.0, group_number(groups, 0, group));
        return Ok(outcomes);
    };
    let durations = sketches.get(group).ok_or_else(QueryError::unexpected)?;
    for (nanos, requests) in durations.numbers().filter(|(_, requests)| *requests > 0) {
        outcomes.add_time(nanos, requests as f64);
    }
    Ok(outcomes)
}
