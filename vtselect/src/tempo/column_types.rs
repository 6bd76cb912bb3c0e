//! Makes the attribute types in a search response consistent, because Grafana shows each attribute as a table column.

use super::message::any_value::Value;
use super::message::{AnyValue, KeyValue, SpanSet, TraceSearchMetadata};
use common_model::value::AttrValue;
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;
use std::collections::HashMap;

/// The type of a table column. Integers and floats share one type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum GrafanaColumnType {
    Str,
    Number,
    Bool,
}

/// Gives each attribute a single type across the whole response. If some services send a number and others a string,
/// all values become strings. Grafana infers the type of a column from one value, and fails on the first value of
/// another type.
///
/// # Errors
/// Fails if the query is canceled or times out.
pub(super) fn unify_attribute_types(traces: &mut [TraceSearchMetadata]) -> Result<(), QueryError> {
    let mut column_types: HashMap<String, GrafanaColumnType> = HashMap::new();
    let mut is_mixed = false;
    for trace in traces.iter_mut() {
        maybe_yield()?;
        for_each_attribute(trace, &mut |KeyValue { key, value }| {
            let Some(value_type) = value.as_ref().and_then(column_type_of) else {
                return;
            };
            match column_types.get_mut(key.as_str()) {
                Some(column_type) if *column_type == value_type => {}
                Some(column_type) => {
                    *column_type = GrafanaColumnType::Str;
                    is_mixed = true;
                }
                None => _ = column_types.insert(key.clone(), value_type),
            }
        });
    }
    if !is_mixed {
        return Ok(());
    }
    for trace in traces {
        maybe_yield()?;
        for_each_attribute(trace, &mut |KeyValue { key, value }| {
            if let Some(value) = value
                && column_types.get(key.as_str()) == Some(&GrafanaColumnType::Str)
            {
                convert_to_string(value);
            }
        });
    }
    Ok(())
}

fn for_each_attribute(trace: &mut TraceSearchMetadata, visit: &mut dyn FnMut(&mut KeyValue)) {
    let mut visit_set = |set: &mut SpanSet| {
        let span_attributes = set.spans.iter_mut().flat_map(|span| &mut span.attributes);
        set.attributes.iter_mut().chain(span_attributes).for_each(&mut *visit);
    };
    trace.span_set.iter_mut().for_each(&mut visit_set);
    trace.span_sets.iter_mut().for_each(&mut visit_set);
}

fn column_type_of(value: &AnyValue) -> Option<GrafanaColumnType> {
    Some(match value.value.as_ref()? {
        Value::IntValue(_) | Value::DoubleValue(_) => GrafanaColumnType::Number,
        Value::BoolValue(_) => GrafanaColumnType::Bool,
        _ => GrafanaColumnType::Str,
    })
}

fn convert_to_string(value: &mut AnyValue) {
    let text = match &value.value {
        Some(Value::IntValue(number)) => AttrValue::Int(*number).to_text(),
        Some(Value::DoubleValue(number)) => AttrValue::Double(*number).to_text(),
        Some(Value::BoolValue(value)) => AttrValue::Bool(*value).to_text(),
        _ => return,
    };
    value.value = Some(Value::StringValue(text));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tempo::message::Span;

    fn trace(attributes: &[(&str, Value)]) -> TraceSearchMetadata {
        let attribute = |(key, value): &(&str, Value)| KeyValue {
            key: (*key).to_owned(),
            value: Some(AnyValue {
                value: Some(value.clone()),
            }),
        };
        let span = Span {
            attributes: attributes.iter().map(attribute).collect(),
            ..Span::default()
        };
        let set = SpanSet {
            spans: vec![span],
            ..SpanSet::default()
        };
        TraceSearchMetadata {
            span_set: Some(set.clone()),
            span_sets: vec![set],
            ..TraceSearchMetadata::default()
        }
    }

    #[test]
    fn mixed_type_attributes_become_strings() {
        let text = |text: &str| Value::StringValue(text.to_owned());
        let mut traces = [
            trace(&[("code", Value::IntValue(500)), ("ratio", Value::IntValue(1))]),
            trace(&[("code", text("500")), ("ratio", Value::DoubleValue(0.5))]),
            trace(&[("code", Value::BoolValue(true)), ("ok", Value::BoolValue(true))]),
        ];
        unify_attribute_types(&mut traces).unwrap();
        let expected = [
            trace(&[("code", text("500")), ("ratio", Value::IntValue(1))]),
            trace(&[("code", text("500")), ("ratio", Value::DoubleValue(0.5))]),
            trace(&[("code", text("true")), ("ok", Value::BoolValue(true))]),
        ];
        assert_eq!(traces, expected);
    }
}
