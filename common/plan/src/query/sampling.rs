//! The columns in which senders record their [sampling rate](common_model::span::sampling), for code that has column
//! values instead of whole spans.

use super::{Column, SpanField};
use common_model::ids::TraceId;
use common_model::span::sampling::{RateInput, SAMPLER_PARAM_KEY, SAMPLER_TYPE_KEY, SamplingRules, SamplingWeight};
use common_model::value::AttrValue;
use std::sync::LazyLock;

pub fn input_column(input: &RateInput) -> Column {
    // This runs for every batch and block, so it must not allocate.
    static SAMPLER_TYPE: LazyLock<Column> = LazyLock::new(|| Column::span(SAMPLER_TYPE_KEY));
    static SAMPLER_PARAM: LazyLock<Column> = LazyLock::new(|| Column::span(SAMPLER_PARAM_KEY));
    match input {
        RateInput::TraceState => Column::Field(SpanField::TraceState),
        RateInput::SamplerType => SAMPLER_TYPE.clone(),
        RateInput::SamplerParam => SAMPLER_PARAM.clone(),
        RateInput::Span(key) => Column::span(key.clone()),
        RateInput::Scope(key) => Column::scope(key.clone()),
        RateInput::Resource(key) => Column::resource(key.clone()),
    }
}

/// The positions in the [`weight_columns`].
const TRACE_ID: usize = 0;
const PARENT_ID: usize = 1;
const FIRST_INPUT: usize = 2;

/// Returns all columns that the sampling weight of a span and its signs depend on.
pub fn weight_columns(rules: &SamplingRules) -> Vec<Column> {
    let ids = [SpanField::TraceId, SpanField::ParentSpanId].map(Column::Field);
    let inputs = rules.readers().iter().map(|reader| input_column(&reader.input));
    ids.into_iter().chain(inputs).collect()
}

/// Returns the sampling weight of a span. `value` returns its value for an index into the [`weight_columns`].
pub fn row_weight(rules: &SamplingRules, value: impl Fn(usize) -> Option<AttrValue>) -> SamplingWeight {
    let rates = rules.read((FIRST_INPUT..).map(&value));
    let trace: Option<TraceId> = if rates.needs_trace_id() {
        value(TRACE_ID).and_then(|id| id.as_str()?.parse().ok())
    } else {
        None
    };
    rules
        .weight(&rates, &trace.unwrap_or_default())
        .with_position(value(PARENT_ID).is_none())
}
