//! Aggregates by definition: the values and texts of fields, span by span.

use crate::contract::{QueryContext, QueryError};
use crate::query::eval::{ColumnValue, CompiledFilter, first_value, matches};
use crate::query::natural_order::OrderKey;
use crate::query::scalar::parse_number;
use crate::query::states::{Pick, StateMut, Text};
use crate::query::{AggregateQuery, Column, Filter, Function, FunctionKind, Groups};
use crate::span::Span;

/// The groups of the spans.
pub(super) fn groups(query: &AggregateQuery, spans: &[&Span], context: &QueryContext) -> Result<Groups, QueryError> {
    let conditions = query
        .functions
        .iter()
        .map(|f| f.condition.as_ref().map(Filter::compile).transpose());
    let conditions: Vec<Option<CompiledFilter>> = conditions.collect::<Result<_, _>>()?;
    let (mut groups, fresh) = (query.empty_groups(), query.new_states());
    let mut key = Vec::new();
    for span in spans {
        context.check()?;
        key.clear();
        query.by.iter().for_each(|part| part.write_of(span, &mut key));
        let group = groups.place(&key, &fresh);
        for (number, (function, condition)) in query.functions.iter().zip(&conditions).enumerate() {
            let state = groups.states_mut(number).and_then(|states| states.get_mut(group));
            if let Some(state) = state
                && condition.as_ref().is_none_or(|condition| matches(condition, span))
            {
                update(function, state, span);
            }
        }
    }
    Ok(groups)
}

/// The text of a field, empty where there is no value.
fn text(column: &Column, span: &Span) -> Text {
    first_value(column, span).map_or_else(Text::default, |value| Text::from(value.field_text()))
}

fn update(function: &Function, state: StateMut<'_>, span: &Span) {
    let texts: Vec<Text> = function.columns.iter().map(|column| text(column, span)).collect();
    let any = texts.iter().any(|text| !text.is_empty());
    match (&function.kind, state) {
        (FunctionKind::Count, StateMut::Count(count)) => count.add(u64::from(any || texts.is_empty())),
        (FunctionKind::CountEmpty, StateMut::Count(count)) => count.add(u64::from(!any)),
        (FunctionKind::SumLen, StateMut::Count(count)) => texts.iter().for_each(|text| count.add(text.len() as u64)),
        (FunctionKind::CountUniq { .. }, StateMut::Uniq(uniq)) if any => match texts.as_slice() {
            [text] => uniq.update_text(text),
            texts => uniq.update_tuple(texts.iter().map(|text| &**text), &mut String::new()),
        },
        (FunctionKind::Min | FunctionKind::Max, StateMut::Extreme(extreme)) => {
            texts.iter().for_each(|text| extreme.update_text(text));
        }
        (FunctionKind::Quantile { .. } | FunctionKind::QuantileOfPart { .. }, StateMut::Quantile(quantile)) => {
            texts.iter().for_each(|text| quantile.update_text(text));
        }
        (FunctionKind::PickSpan(pick), StateMut::PickedSpan(picked)) => {
            let value = texts.first().filter(|_| *pick != Pick::Any);
            picked.offer(value.map_or(OrderKey::Empty, OrderKey::new), span.clone(), 0);
        }
        (FunctionKind::Sum, StateMut::Sum(sum)) => {
            for (column, text) in function.columns.iter().zip(&texts) {
                match whole_number(column, span) {
                    Some(number) => sum.update_i64(number),
                    None => parse_number(text).into_iter().for_each(|number| sum.update_f64(number)),
                }
            }
        }
        _ => {}
    }
}

/// A whole number that is shown.
fn whole_number(column: &Column, span: &Span) -> Option<i64> {
    match first_value(column, span)? {
        ColumnValue::Int(0) => None,
        value => i64::try_from(value.whole()?).ok(),
    }
}
