//! Orders predicates so that cheap and selective ones run first. The estimate uses only the kinds of the column and the
//! predicate.

use super::value::ValuePredicate;
use common_plan::query::{AttrLevel, Column, SpanField};

/// The predicates of a conjunction are evaluated in ascending order of cost.
pub(super) type FilterCost = u32;

/// Cost of start time and duration, which are numeric columns present in every row.
pub(super) const TIME_COLUMN_COST: FilterCost = 20;

/// A search in many fields may read every column.
pub(super) const FIELD_SEARCH_COST: FilterCost = 1_000;

pub(super) fn predicate_cost(column: &Column, predicate: &ValuePredicate) -> FilterCost {
    let column = match column {
        Column::Field(SpanField::TraceId) => 0,
        Column::Field(SpanField::Kind | SpanField::StatusCode) => 4,
        Column::Attr {
            level: AttrLevel::Resource,
            ..
        } => 6,
        Column::Attr {
            level: AttrLevel::Scope,
            ..
        }
        | Column::Field(SpanField::ScopeName | SpanField::ScopeVersion) => 8,
        Column::Field(SpanField::Name) => 10,
        Column::Field(SpanField::Start | SpanField::End | SpanField::Duration) => TIME_COLUMN_COST,
        Column::Field(_) => 22,
        Column::Attr {
            level: AttrLevel::Span, ..
        } => 24,
        Column::Event { .. } | Column::Link { .. } => 40,
        Column::Computed(_) => 60,
    };
    column + value_cost(predicate)
}

/// A computed condition loads all its columns and is evaluated row by row.
pub(super) fn computed_cost(columns: &[Column]) -> FilterCost {
    let columns = columns
        .iter()
        .map(|column| predicate_cost(column, &ValuePredicate::Exists));
    columns.sum::<FilterCost>().saturating_add(50)
}

fn value_cost(predicate: &ValuePredicate) -> FilterCost {
    match predicate {
        ValuePredicate::Is(_) | ValuePredicate::Number { .. } | ValuePredicate::Int { .. } => 0,
        ValuePredicate::Text(text) if text.exact().is_some() => 0,
        ValuePredicate::Exists => 3,
        ValuePredicate::Text(text) if text.is_regex() => 30,
        ValuePredicate::Field(field) if field.matches_missing() => 13,
        ValuePredicate::Field(field) if field.exact_strings().is_some() || field.bounds().is_some() => 0,
        ValuePredicate::Field(field) if field.is_regex() => 30,
        ValuePredicate::Typed(predicate) if predicate.is_regex() => 30,
        ValuePredicate::Typed(predicate) if predicate.exact_strings().is_some() || predicate.bounds().is_some() => 0,
        ValuePredicate::Text(_) | ValuePredicate::Field(_) | ValuePredicate::Typed(_) => 5,
    }
}

/// A disjunction evaluates all its alternatives and is less selective.
pub(super) fn or_cost(parts: impl Iterator<Item = FilterCost>) -> FilterCost {
    parts.sum::<FilterCost>().saturating_add(1)
}

/// A negation usually excludes few rows.
pub(super) fn not_cost(inner: FilterCost) -> FilterCost {
    inner.saturating_add(10)
}
