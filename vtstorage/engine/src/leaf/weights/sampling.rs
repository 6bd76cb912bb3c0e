//! Computes [`Span::sampling_weight`](common_model::span::Span::sampling_weight) from the columns of a source.

use common_model::ids::TenantId;
use common_model::span::sampling::{
    SAMPLER_PARAM_KEY, SAMPLER_TYPE_KEY, count_from_probability, count_from_sample_rate, count_from_trace_state,
    exact_weight, is_probabilistic, rounded_weight,
};
use common_model::value::AttrValue;
use common_plan::query::sampling::sample_rate_columns;
use common_plan::query::{Column, SpanField};
use std::sync::LazyLock;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

static SAMPLER_TYPE: LazyLock<Column> = LazyLock::new(|| Column::span(SAMPLER_TYPE_KEY));
static SAMPLER_PARAM: LazyLock<Column> = LazyLock::new(|| Column::span(SAMPLER_PARAM_KEY));
static SAMPLE_RATES: LazyLock<Vec<Column>> = LazyLock::new(|| sample_rate_columns().collect());

/// Returns those of `selected` that have a sampling weight above 1, in ascending order, each with that weight.
pub(super) fn sampled_rows(
    source: &mut dyn RowSource,
    tenant: TenantId,
    selected: &RowSet,
) -> Result<Vec<(u32, u32)>, StorageError> {
    let counts = adjusted_counts(source, selected)?;
    if counts.is_empty() {
        return Ok(Vec::new());
    }
    let mut fractional = RowSet::empty(selected.row_count());
    let mut weights = Vec::with_capacity(counts.len());
    for run in counts.chunk_by(|a, b| a.1 == b.1) {
        let weight = run.first().and_then(|(_, count)| exact_weight(*count));
        if weight.is_none() {
            run.iter().for_each(|(row, _)| fractional.insert(*row));
        }
        weights.extend(run.iter().map(|(row, _)| (*row, weight.unwrap_or(1))));
    }
    // Trace ids are expensive to read, and only fractional counts need them.
    if !fractional.is_empty() {
        let mut traces = source.trace_runs(tenant, &fractional)?.into_iter().peekable();
        for ((row, count), (_, weight)) in counts.iter().zip(&mut weights) {
            while traces.next_if(|(_, rows)| rows.end <= *row).is_some() {}
            if let Some((trace, _)) = traces.peek().filter(|_| fractional.contains(*row)) {
                *weight = rounded_weight(*count, trace);
            }
        }
    }
    weights.retain(|(_, weight)| *weight > 1);
    Ok(weights)
}

/// Returns those of `selected` that have an adjusted count above 1, in ascending order, each with that count.
pub(super) fn adjusted_counts(source: &mut dyn RowSource, selected: &RowSet) -> Result<Vec<(u32, f64)>, StorageError> {
    let mut pending = selected.clone();
    let trace_state = Column::Field(SpanField::TraceState);
    let mut counts = take_parsed(source, &trace_state, &mut pending, count_from_trace_state)?;

    let as_probabilistic = |sampler: &AttrValue| is_probabilistic(sampler).then_some(());
    let samplers = parse_column(source, &SAMPLER_TYPE, &pending, as_probabilistic)?;
    if !samplers.is_empty() {
        let probabilistic = row_set(&samplers, selected.row_count());
        let found = parse_column(source, &SAMPLER_PARAM, &probabilistic, count_from_probability)?;
        pending.subtract(&row_set(&found, selected.row_count()));
        counts.extend(found);
    }

    for column in SAMPLE_RATES.iter() {
        counts.extend(take_parsed(source, column, &mut pending, count_from_sample_rate)?);
    }
    counts.retain(|(_, count)| *count > 1.0);
    // The stable sort merges the sorted runs of the columns in linear time.
    counts.sort_by_key(|(row, _)| *row);
    Ok(counts)
}

/// Like [`parse_column`], and removes the returned rows from `pending`.
fn take_parsed(
    source: &mut dyn RowSource,
    column: &Column,
    pending: &mut RowSet,
    parse: fn(&AttrValue) -> Option<f64>,
) -> Result<Vec<(u32, f64)>, StorageError> {
    let found = parse_column(source, column, pending, parse)?;
    if !found.is_empty() {
        pending.subtract(&row_set(&found, pending.row_count()));
    }
    Ok(found)
}

fn row_set<T>(rows: &[(u32, T)], row_count: u32) -> RowSet {
    let mut set = RowSet::empty(row_count);
    rows.iter().for_each(|(row, _)| set.insert(*row));
    set
}

/// Returns those of `selected` whose value in `column` is accepted by `parse`, each with the result.
fn parse_column<T: Copy>(
    source: &mut dyn RowSource,
    column: &Column,
    selected: &RowSet,
    parse: impl Fn(&AttrValue) -> Option<T>,
) -> Result<Vec<(u32, T)>, StorageError> {
    if selected.is_empty() {
        return Ok(Vec::new());
    }
    let Some(LoadedColumn { rows, values }) = source.load(column, selected)? else {
        return Ok(Vec::new());
    };
    let collect = |parse_at: &mut dyn FnMut(usize) -> Option<T>| -> Vec<(u32, T)> {
        let loaded_rows = rows.row_numbers(values.len()).enumerate();
        loaded_rows
            .filter(|(_, row)| selected.contains(*row))
            .filter_map(|(index, row)| Some((row, parse_at(index)?)))
            .collect()
    };
    let parse_string = |bytes: &[u8]| parse(&AttrValue::Str(std::str::from_utf8(bytes).ok()?.into()));
    Ok(match &values {
        LoadedValues::Const { value, .. } => match parse(value) {
            Some(parsed) => collect(&mut |_| Some(parsed)),
            None => Vec::new(),
        },
        LoadedValues::Dict { dict, codes } => {
            // Entries are parsed on demand: trace states with random values make the dictionary as large as the block.
            let mut parsed: Vec<Option<Option<T>>> = vec![None; dict.len()];
            collect(&mut |index| {
                let code = codes.get(index)? as usize;
                *parsed
                    .get_mut(code)?
                    .get_or_insert_with(|| parse_string(dict.get(code)))
            })
        }
        LoadedValues::Str(strings) => {
            // Consecutive rows mostly belong to one trace, and then have the same value.
            let mut previous: Option<(&[u8], Option<T>)> = None;
            collect(&mut |index| {
                let string = strings.get(index);
                if previous.is_none_or(|(previous, _)| previous != string) {
                    previous = Some((string, parse_string(string)));
                }
                previous?.1
            })
        }
        LoadedValues::Int(_) => collect(&mut |index| parse(&AttrValue::Int(values.int(index)?))),
        LoadedValues::Double(numbers) => collect(&mut |index| parse(&AttrValue::Double(*numbers.get(index)?))),
        LoadedValues::Mixed(mixed) => collect(&mut |index| parse(mixed.get(index)?)),
        LoadedValues::UInt(_) | LoadedValues::Bool(_) | LoadedValues::TraceIds(_) | LoadedValues::SpanIds(_) => {
            Vec::new()
        }
    })
}
