//! The columns in which senders record their [sampling rate](common_model::span::sampling), for code that has column
//! values instead of whole spans.

use super::{Column, SpanField};
use common_model::span::sampling::{
    SAMPLE_RATE_KEYS, SAMPLER_PARAM_KEY, SAMPLER_TYPE_KEY, count_from_probability, count_from_sample_rate,
    count_from_trace_state, is_probabilistic, rounded_weight,
};
use common_model::value::AttrValue;

/// Returns the columns that may hold Honeycomb's sample rate, in order of precedence.
pub fn sample_rate_columns() -> impl Iterator<Item = Column> {
    let levels = |key: &str| [Column::span(key), Column::scope(key), Column::resource(key)];
    SAMPLE_RATE_KEYS.into_iter().flat_map(levels)
}

/// Returns all columns that the adjusted count of a span depends on.
pub fn sampling_columns() -> Vec<Column> {
    let mut columns = vec![
        Column::Field(SpanField::TraceState),
        Column::span(SAMPLER_TYPE_KEY),
        Column::span(SAMPLER_PARAM_KEY),
    ];
    columns.extend(sample_rate_columns());
    columns
}

/// Returns the adjusted count of a span from its values in the [`sampling_columns`], or 1 if it records none.
pub fn count_from_columns(values: &[Option<AttrValue>]) -> f64 {
    let [trace_state, sampler_type, sampler_param, rates @ ..] = values else {
        return 1.0;
    };
    let probability = sampler_param
        .as_ref()
        .filter(|_| sampler_type.as_ref().is_some_and(is_probabilistic));
    trace_state
        .as_ref()
        .and_then(count_from_trace_state)
        .or_else(|| probability.and_then(count_from_probability))
        .or_else(|| rates.iter().flatten().find_map(count_from_sample_rate))
        .unwrap_or(1.0)
}

/// Returns all columns that the sampling weight of a span depends on: the trace id and the [`sampling_columns`].
pub fn weight_columns() -> Vec<Column> {
    let trace_id = Column::Field(SpanField::TraceId);
    std::iter::once(trace_id).chain(sampling_columns()).collect()
}

/// Returns the sampling weight of a span from its values in the [`weight_columns`], or 1 if there are none.
pub fn row_weight(values: &[Option<AttrValue>]) -> u32 {
    let Some((trace_id, values)) = values.split_first() else {
        return 1;
    };
    let trace_id = trace_id.as_ref().and_then(|id| id.as_str()?.parse().ok());
    rounded_weight(count_from_columns(values), &trace_id.unwrap_or_default())
}
