//! Computes [`SamplingRules::weigh`] from the columns of a source.

use common_model::ids::{TenantId, TraceId};
use common_model::span::sampling::{RateInput, RecordedRates, SamplingRules, SamplingWeight, is_probabilistic};
use common_model::value::AttrValue;
use common_plan::query::Column;
use common_plan::query::sampling::input_column;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::{LoadedColumn, LoadedValues, RowSet, RowSource};

/// Returns those of `selected` whose weight is not [`SamplingWeight::ONE`], in ascending order, each with that weight.
/// It lacks the sign for the span's position.
pub(super) fn sampled_rows(
    rules: &SamplingRules,
    source: &mut dyn RowSource,
    tenant: TenantId,
    selected: &RowSet,
) -> Result<Vec<(u32, SamplingWeight)>, StorageError> {
    let recorded = recorded_rates(rules, source, selected)?;
    if recorded.is_empty() {
        return Ok(Vec::new());
    }
    let mut needs_id = RowSet::empty(selected.row_count());
    let mut weights = Vec::with_capacity(recorded.len());
    for run in recorded.chunk_by(|a, b| a.1 == b.1) {
        let Some((_, rates)) = run.first() else { continue };
        if rates.needs_trace_id() {
            run.iter().for_each(|(row, _)| needs_id.insert(*row));
        }
        let weight = rules.weight(rates, &TraceId::default());
        weights.extend(run.iter().map(|(row, _)| (*row, weight)));
    }
    // Trace ids are expensive to read, and only fractional counts and large thresholds need them.
    if !needs_id.is_empty() {
        let mut traces = source.trace_runs(tenant, &needs_id)?.into_iter().peekable();
        for ((row, rates), (_, weight)) in recorded.iter().zip(&mut weights) {
            while traces.next_if(|(_, rows)| rows.end <= *row).is_some() {}
            if let Some((trace, _)) = traces.peek().filter(|_| needs_id.contains(*row)) {
                *weight = rules.weight(rates, trace);
            }
        }
    }
    weights.retain(|(_, weight)| *weight != SamplingWeight::ONE);
    Ok(weights)
}

/// Returns those of `selected` that [show sampling](RecordedRates::shows_sampling), in ascending order.
pub(super) fn recorded_rates(
    rules: &SamplingRules,
    source: &mut dyn RowSource,
    selected: &RowSet,
) -> Result<Vec<(u32, RecordedRates)>, StorageError> {
    let mut recorded = Vec::new();
    for reader in rules.readers() {
        let probabilistic;
        let rows = if reader.input == RateInput::SamplerParam {
            let as_probabilistic = |sampler: &AttrValue| is_probabilistic(sampler).then_some(());
            let samplers = parse_column(
                source,
                &input_column(&RateInput::SamplerType),
                selected,
                as_probabilistic,
            )?;
            probabilistic = row_set(&samplers, selected.row_count());
            &probabilistic
        } else {
            selected
        };
        let found = parse_column(source, &input_column(&reader.input), rows, |value| reader.read(value))?;
        if recorded.is_empty() {
            recorded = found;
        } else {
            recorded.extend(found);
        }
    }
    // The stable sort merges the sorted runs of the columns in linear time.
    recorded.sort_by_key(|(row, _)| *row);
    recorded.dedup_by(|(row, rates), (kept_row, kept)| {
        if row == kept_row {
            *kept = kept.merge(*rates);
        }
        row == kept_row
    });
    recorded.retain(|(_, rates)| rates.shows_sampling());
    Ok(recorded)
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
