//! Reads the time series of operations with queries that rollups can answer, so that the cost does not grow with the
//! number of spans. Rollups have no sums per range of durations, so these are derived from quantile sketches.

use super::SpanOperation;
use super::concurrent_reads::read_each;
use super::reader::{AnalysisReader, count, failed, group_number, median_duration};
use super::time_series::{HistogramCell, OperationSeries, bucket_power};
use super::time_steps::TimeSteps;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::derived::Outcome;
use common_plan::query::states::StateList;
use common_plan::query::{AggregateGroups, SpanFilter};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;

/// A sketch takes kilobytes, so only those of this many steps must fit into memory at once.
const STEPS_PER_QUERY: usize = 30;

type CellsByOperation = BTreeMap<SpanOperation, Vec<HistogramCell>>;

/// Returns the time series of each operation, sorted by operation. Returns `None` if the sketches exceed the memory
/// limit.
pub(super) fn read_operation_sketches(
    reader: &AnalysisReader<'_>,
    steps: TimeSteps,
) -> Result<Option<Vec<OperationSeries>>, QueryError> {
    let first_steps = (0..steps.count()).step_by(STEPS_PER_QUERY);
    let ranges = Vec::from_iter(first_steps.map(|first| steps.range(&(first..first + STEPS_PER_QUERY))));
    let parts = match read_each(reader, &ranges, |reader, range| read_range(reader, steps, *range)) {
        Err(QueryError::OverBudget { .. }) => return Ok(None),
        parts => parts?,
    };
    let mut operations = CellsByOperation::new();
    for (operation, cells) in parts.into_iter().flatten() {
        operations.entry(operation).or_default().extend(cells);
    }
    Ok(Some(OperationSeries::per_operation(steps, operations)))
}

fn read_range(reader: &AnalysisReader<'_>, steps: TimeSteps, range: TimeRange) -> Result<CellsByOperation, QueryError> {
    let by = std::iter::once(steps.group_key()).chain(SpanOperation::group_keys());
    let durations = median_duration();
    let functions = vec![durations, count(Some(failed())), count(Some(Outcome::Refused.filter()))];
    let groups = reader.aggregate(range, SpanFilter::All, by.collect(), functions)?;
    let mut operations = CellsByOperation::new();
    for group in 0..groups.len() {
        maybe_yield()?;
        let mut key = groups.key(group);
        let step = steps.index_of_key(key.next());
        let cells = operations.entry(SpanOperation::from_group_key(&mut key)).or_default();
        cells.extend(read_cells(&groups, group, step)?);
    }
    Ok(operations)
}

fn read_cells(groups: &AggregateGroups, group: usize, step: usize) -> Result<Vec<HistogramCell>, QueryError> {
    let Some(StateList::Quantile(sketches)) = groups.states(0) else {
        return Err(QueryError::unexpected());
    };
    let durations = sketches.get(group).ok_or_else(QueryError::unexpected)?;
    let mut cells: Vec<HistogramCell> = Vec::new();
    // Most numbers are in the same bucket as the one before.
    let (mut power, mut bucket) = (0, 0.0..=0.0);
    for (nanos, spans) in durations.numbers().filter(|(_, spans)| *spans > 0) {
        let spans = spans as f64;
        if !bucket.contains(&nanos) {
            power = bucket_power(nanos);
            bucket = nanos..=f64::from(power).exp2();
        }
        match cells.iter_mut().rfind(|cell| cell.power == power) {
            Some(cell) => {
                cell.count += spans;
                cell.sum += nanos * spans;
            }
            None => cells.push(HistogramCell::uniform(step, nanos, spans)),
        }
    }
    if let Some(first) = cells.first_mut() {
        first.failed = group_number(groups, 1, group);
        first.refused = group_number(groups, 2, group);
    }
    Ok(cells)
}
