//! Evaluates aggregates span by span.

use crate::contract::{QueryContext, QueryError};
use crate::query::eval::{ColumnValue, CompiledFilter, first_value, matches};
use crate::query::natural_order::OrderKey;
use crate::query::scalar::parse_number;
use crate::query::states::{PickStrategy, SharedStr, StateMut};
use crate::query::{AggregateFunction, AggregateGroups, AggregateQuery, Column, FunctionKind, SpanFilter};
use common_model::span::Span;

/// Groups and aggregates `spans`.
pub(super) fn groups(
    query: &AggregateQuery,
    spans: &[&Span],
    context: &QueryContext,
) -> Result<AggregateGroups, QueryError> {
    let conditions = query
        .functions
        .iter()
        .map(|f| f.condition.as_ref().map(SpanFilter::compile).transpose());
    let conditions: Vec<Option<CompiledFilter>> = conditions.collect::<Result<_, _>>()?;
    let mut groups = query.empty_groups();
    let initial_states = query.new_states();
    let mut key = Vec::new();
    for span in spans {
        context.check()?;
        key.clear();
        query.by.iter().for_each(|part| part.write_for_span(span, &mut key));
        let group = groups.get_or_insert(&key, &initial_states);
        for (index, (function, condition)) in query.functions.iter().zip(&conditions).enumerate() {
            let state = groups.states_mut(index).and_then(|states| states.get_mut(group));
            if let Some(state) = state
                && condition.as_ref().is_none_or(|condition| matches(condition, span))
            {
                update(function, state, span);
            }
        }
    }
    Ok(groups)
}

/// Returns the string form of a field, or an empty string if the span has no value for it.
fn text(column: &Column, span: &Span) -> SharedStr {
    first_value(column, span).map_or_else(SharedStr::default, |value| SharedStr::from(value.field_text()))
}

fn update(function: &AggregateFunction, state: StateMut<'_>, span: &Span) {
    let texts: Vec<SharedStr> = function.columns.iter().map(|column| text(column, span)).collect();
    let has_value = texts.iter().any(|text| !text.is_empty());
    match (&function.kind, state) {
        (FunctionKind::Count, StateMut::Count(count)) => count.add(u64::from(has_value || texts.is_empty())),
        (FunctionKind::CountEmpty, StateMut::Count(count)) => count.add(u64::from(!has_value)),
        (FunctionKind::SumLen, StateMut::Count(count)) => texts.iter().for_each(|text| count.add(text.len() as u64)),
        (FunctionKind::CountUniq { .. }, StateMut::Uniq(uniq)) if has_value => match texts.as_slice() {
            [text] => uniq.update_text(text),
            texts => uniq.update_tuple(texts.iter().map(|text| &**text), &mut String::new()),
        },
        (FunctionKind::Min | FunctionKind::Max, StateMut::Extreme(extreme)) => {
            texts.iter().for_each(|text| extreme.update_text(text));
        }
        (FunctionKind::Quantile { .. }, StateMut::Quantile(quantile)) => {
            texts.iter().for_each(|text| quantile.update_text(text));
        }
        (FunctionKind::PickSpan(pick), StateMut::PickedSpan(picked)) => {
            let value = texts.first().filter(|_| *pick != PickStrategy::Any);
            picked.offer(value.map_or(OrderKey::Empty, OrderKey::new), span.clone(), 0);
        }
        (FunctionKind::Sum, StateMut::Sum(sum)) => {
            for (column, text) in function.columns.iter().zip(&texts) {
                match integer_value(column, span) {
                    Some(number) => sum.update_i64(number),
                    None => parse_number(text).into_iter().for_each(|number| sum.update_f64(number)),
                }
            }
        }
        _ => {}
    }
}

/// Returns the value of a field if it is an integer. A built-in integer field that is 0 is not displayed, and yields
/// `None`.
fn integer_value(column: &Column, span: &Span) -> Option<i64> {
    match first_value(column, span)? {
        ColumnValue::Int(0) => None,
        value => i64::try_from(value.as_int()?).ok(),
    }
}
