//! Reads from the service graph how long messages wait for their consumers.

use super::SpanOperation;
use super::detector::AnomalyCandidate;
use super::operation::kind_filter;
use super::reader::{AnalysisReader, group_by};
use super::time_series::{HistogramCell, OperationSeries};
use super::time_steps::TimeSteps;
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::query::graph::{
    CallFunction, CallGroup, CallKey, CallSide, ConnectionType, ServiceGraphQuery, split_environment_conditions,
    tests_environment,
};
use common_plan::query::states::{Quantile, StateList};
use common_plan::query::{ArithmeticOp, Column, CompareOp, QueryShape, SpanExpr, SpanField, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;

/// Each power of two is divided into this many histogram buckets. The waits of one step in one bucket form a cell.
const BUCKETS_PER_DOUBLING: f64 = 16.0;

/// Returns the time series of queue waits for each consumer. `None` if they cannot be read.
pub(super) fn read_queue_waits(
    reader: &AnalysisReader<'_>,
    steps: TimeSteps,
) -> Result<Option<Vec<OperationSeries>>, QueryError> {
    if tests_environment(&split_environment_conditions(&reader.filter).1) {
        reader.report_limit("queue wait times were not checked: a condition tests the environment and another field");
        return Ok(None);
    }
    let by = [steps.group_key(), group_by(Column::Field(SpanField::Name))];
    let query = ServiceGraphQuery {
        by: by
            .map(|key| CallKey {
                side: CallSide::Call,
                key,
            })
            .into(),
        functions: vec![CallFunction::Waits],
    };
    let groups = reader.query_groups(
        steps.full_range(),
        kind_filter(SpanKind::CONSUMER),
        QueryShape::ServiceGraph(query),
    );
    let Some(groups) = reader.optional_check("queue wait times", groups)? else {
        return Ok(None);
    };
    let waits = match groups.states(0) {
        Some(StateList::Quantile(waits)) => waits.as_slice(),
        _ => &[],
    };
    let mut cells_by_operation: BTreeMap<SpanOperation, Vec<HistogramCell>> = BTreeMap::new();
    for edge in CallGroup::all(&groups).filter(|edge| edge.connection == ConnectionType::Messaging) {
        maybe_yield()?;
        let (Some(waits), [step, name]) = (waits.get(edge.group), edge.keys.as_slice()) else {
            continue;
        };
        let operation = SpanOperation {
            service: edge.server.as_ref().into(),
            name: Some(name.text().into()),
            kind: SpanKind::CONSUMER,
        };
        let cells = to_cells(steps.index_of_key(Some(*step)), waits);
        cells_by_operation.entry(operation).or_default().extend(cells);
    }
    Ok(Some(OperationSeries::per_operation(steps, cells_by_operation)))
}

fn to_cells(step: usize, waits: &Quantile) -> impl Iterator<Item = HistogramCell> + use<> {
    let mut buckets: BTreeMap<u32, (f64, f64)> = BTreeMap::new();
    for (wait, occurrences) in waits.numbers() {
        let (sum, count) = buckets
            .entry((wait.max(1.0).log2() * BUCKETS_PER_DOUBLING).ceil() as u32)
            .or_default();
        *sum += wait * occurrences as f64;
        *count += occurrences as f64;
    }
    let buckets = buckets.into_values().filter(|(_, count)| *count > 0.0);
    buckets.map(move |(sum, count)| HistogramCell::uniform(step, sum / count, count))
}

/// Returns a trace search filter for consumers that started late after their parents. It does not find consumers that
/// only link to their producers.
pub(super) fn late_consumer_filter(candidate: &AnomalyCandidate) -> SpanFilter {
    let [start, end] = [SpanField::Start, SpanField::End].map(|field| SpanExpr::from(Column::Field(field)));
    let waited = SpanExpr::Arithmetic(
        ArithmeticOp::Subtract,
        Box::new((start, SpanExpr::Parent(Box::new(end)))),
    );
    let threshold = i64::try_from(candidate.finding.threshold).unwrap_or(i64::MAX);
    let is_late = SpanFilter::compare(waited, CompareOp::Greater, SpanExpr::Value(threshold.into()));
    (!SpanFilter::without_parent()).and(is_late)
}
