//! Splits client operations by their callee. Many instrumentations name all outgoing requests `GET`, although each
//! callee has its own latency.

use super::change_point::is_sufficient_baseline;
use super::operation::kind_filter;
use super::operation_scan::{aggregate_histograms, read_cell};
use super::reader::{AnalysisReader, group_by};
use super::time_series::OperationSeries;
use super::{FieldValuePair, SpanOperation};
use common_model::span::SpanKind;
use common_plan::contract::QueryError;
use common_plan::query::derived::DerivedField;
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;

/// An operation is split if its established callees get this fraction of its calls. Addresses that change with every
/// deployment have no baseline of their own.
const MIN_ESTABLISHED_FRACTION: f64 = 0.9;

/// Returns a series per callee for the client operations in `all_series` that have several callees. Returns none if
/// there are too many addresses to group by.
pub(super) fn scan_callees(
    reader: &AnalysisReader<'_>,
    all_series: &[OperationSeries],
) -> Result<Vec<OperationSeries>, QueryError> {
    let clients = all_series.iter().filter(|s| s.operation.kind == SpanKind::CLIENT);
    let clients: BTreeMap<&SpanOperation, &OperationSeries> = clients.map(|s| (&s.operation, s)).collect();
    let Some(steps) = clients.values().next().map(|series| series.steps) else {
        return Ok(Vec::new());
    };
    let mut keys = SpanOperation::group_keys();
    keys.push(group_by(DerivedField::Peer.column()));
    let groups = aggregate_histograms(reader, steps, &kind_filter(SpanKind::CLIENT), keys);
    let Some(groups) = reader.optional_check("individual callees", groups)? else {
        return Ok(Vec::new());
    };
    let mut operations: BTreeMap<SpanOperation, BTreeMap<String, OperationSeries>> = BTreeMap::new();
    for group in 0..groups.len() {
        if group % 1024 == 0 {
            maybe_yield()?;
        }
        let mut key = groups.key(group).skip(2);
        let operation = SpanOperation::from_group_key(&mut key);
        let callee = key.next().map(|value| value.text().into_owned());
        let Some(callee) = callee.filter(|name| !name.is_empty()) else {
            continue;
        };
        let series = operations.entry(operation.clone()).or_default().entry(callee);
        let series = series.or_insert_with_key(|name| OperationSeries {
            subgroup: Some(FieldValuePair {
                column: DerivedField::Peer.column(),
                value: name.as_str().into(),
            }),
            ..OperationSeries::new(operation, steps, Vec::new())
        });
        series.cells.push(read_cell(&groups, group, steps));
    }
    let split = operations.into_iter().filter_map(|(operation, callees)| {
        let whole = clients.get(&operation)?;
        let established = callees.into_values().filter(|callee| is_established(callee, whole));
        let established: Vec<OperationSeries> = established.collect();
        let calls: f64 = established.iter().map(OperationSeries::span_count).sum();
        (established.len() > 1 && calls >= MIN_ESTABLISHED_FRACTION * whole.span_count()).then_some(established)
    });
    Ok(split.flatten().collect())
}

/// True if the callee has a baseline in the first half of the time in which the operation has spans.
fn is_established(callee: &OperationSeries, whole: &OperationSeries) -> bool {
    let steps = whole.cells.iter().map(|cell| cell.step);
    let middle = usize::midpoint(steps.clone().min().unwrap_or(0), steps.max().unwrap_or(0));
    let series = callee.proportions(|_| 0.0);
    series.get(..=middle).is_some_and(is_sufficient_baseline)
}
