//! Columns that are computed from stored columns. Plans filter, group and aggregate by them like by any other column,
//! so a store does not need to know what they mean.

use super::compute::{ColumnAccess, any_expr_value, first_expr_value};
use super::derived::{DerivedField, ErrorColumn};
use super::eval::{ColumnValue, CompiledExpr};
use super::{Column, EventField, SpanExpr, SpanField, trace_sample};
use crate::contract::QueryError;
use common_model::depth;
use common_model::value::AttrValue;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A column that exposes the first value of an expression as if it were an attribute. A span with none of the
/// expression's [attributes](Self::attributes) has no value, so stores can skip such rows.
///
/// Within a plan, a name identifies one expression: computed columns are compared by name.
#[derive(Clone)]
pub struct ComputedColumn(Arc<ComputedColumnInner>);

struct ComputedColumnInner {
    name: Arc<str>,
    evaluation: Evaluation,
    expr: SpanExpr,
    compiled: Result<CompiledExpr, QueryError>,
    attributes: Vec<Column>,
    other_columns: Vec<Column>,
}

/// How a column gets its value from its expression.
///
/// It is encoded as a prefix of the column's name, because retention rules store plans in a wire schema that cannot
/// change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Evaluation {
    FirstValue,
    FirstNumber,
    EachEvent,
    /// The expression is ignored.
    Derived(DerivedField),
    /// Like `Derived`. See [`trace_sample`].
    TraceHashRange,
    /// Like `Derived`.
    Error(ErrorColumn),
}

const FIRST_NUMBER_PREFIX: &str = "number/";
const EACH_EVENT_PREFIX: &str = "event/";

impl Evaluation {
    fn from_name(name: &str) -> Self {
        if name.starts_with(FIRST_NUMBER_PREFIX) {
            Self::FirstNumber
        } else if name.starts_with(EACH_EVENT_PREFIX) {
            Self::EachEvent
        } else if name == trace_sample::COLUMN_NAME {
            Self::TraceHashRange
        } else if let Some(column) = ErrorColumn::from_name(name) {
            Self::Error(column)
        } else {
            DerivedField::from_name(name).map_or(Self::FirstValue, Self::Derived)
        }
    }
}

impl ComputedColumn {
    /// Creates a column with the first value of `expr` that is a number, or a string that holds one.
    pub fn first_number(name: &str, expr: SpanExpr) -> Self {
        Self::new(format!("{FIRST_NUMBER_PREFIX}{name}"), expr)
    }

    /// Creates a column that evaluates `expr` with the name and time of each event in place of those of event 0, until
    /// it yields a value.
    pub fn for_each_event(name: &str, expr: SpanExpr) -> Self {
        Self::new(format!("{EACH_EVENT_PREFIX}{name}"), expr)
    }

    /// Creates a column whose name selects its evaluation, so that it needs no expression.
    pub(super) fn built_in(name: &str) -> Self {
        Self::new(name, SpanExpr::Any(Vec::new()))
    }

    /// Creates a named column. Use [`Self::check`] to validate the expression.
    pub fn new(name: impl Into<Arc<str>>, expr: SpanExpr) -> Self {
        let name = name.into();
        let evaluation = Evaluation::from_name(&name);
        let mut inputs = Vec::new();
        expr.for_each_column(&mut |column| inputs.push(column.clone()));
        if evaluation == Evaluation::EachEvent {
            inputs.extend([all_events(EventField::Name), all_events(EventField::Time)]);
        }
        inputs.sort();
        inputs.dedup();
        let is_attribute = |column: &Column| matches!(column, Column::Attr { .. } | Column::Computed(_));
        let (attributes, other_columns) = match evaluation {
            Evaluation::Derived(field) => field.inputs(),
            Evaluation::Error(_) => DerivedField::Error.inputs(),
            Evaluation::TraceHashRange => (vec![Column::Field(SpanField::TraceId)], Vec::new()),
            _ => inputs.into_iter().partition(is_attribute),
        };
        let compiled = if expr.needs_trace() {
            Err(QueryError::Invalid(format!(
                "the column {name} asks for more than its span"
            )))
        } else {
            expr.compile()
        };
        Self(Arc::new(ComputedColumnInner {
            name,
            evaluation,
            expr,
            compiled,
            attributes,
            other_columns,
        }))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn expr(&self) -> &SpanExpr {
        &self.0.expr
    }

    /// Returns a column with the same name, whose expression is derived from this one's.
    pub fn map_expr(&self, map: impl FnOnce(SpanExpr) -> SpanExpr) -> Self {
        Self::new(self.0.name.clone(), map(self.0.expr.clone()))
    }

    /// The columns of which a span needs one to have a value: usually the attributes and computed columns that it reads.
    pub fn attributes(&self) -> &[Column] {
        &self.0.attributes
    }

    /// The other columns that it reads.
    pub fn other_columns(&self) -> &[Column] {
        &self.0.other_columns
    }

    /// # Errors
    /// Fails for an invalid regular expression, and if the expression needs the whole trace.
    pub fn check(&self) -> Result<(), QueryError> {
        self.0.compiled.as_ref().map(drop).map_err(QueryError::clone)
    }

    /// Evaluates the column for a span.
    pub fn evaluate(&self, span: &dyn ColumnAccess) -> Option<AttrValue> {
        let has = |column: &Column| span.any_value(column, &mut |_| true);
        let compiled = self.0.compiled.as_ref().ok()?;
        if !self.attributes().iter().any(has) {
            return None;
        }
        match self.0.evaluation {
            Evaluation::FirstValue => first_expr_value(compiled, span),
            Evaluation::FirstNumber => first_number(compiled, span),
            Evaluation::EachEvent => first_value_for_an_event(compiled, span),
            Evaluation::Derived(field) => field.value(span).map(AttrValue::from),
            Evaluation::Error(column) => column.value(span),
            Evaluation::TraceHashRange => trace_sample::column_value(span).map(AttrValue::Int),
        }
    }
}

fn first_number(expr: &CompiledExpr, span: &dyn ColumnAccess) -> Option<AttrValue> {
    let mut number = None;
    any_expr_value(expr, span, &mut |value| {
        number = match value.to_value() {
            value @ (AttrValue::Int(_) | AttrValue::Double(_)) => Some(value),
            AttrValue::Str(text) => parse_number(&text),
            _ => None,
        };
        number.is_some()
    });
    number
}

fn parse_number(text: &str) -> Option<AttrValue> {
    let double = || text.parse().ok().filter(|number: &f64| number.is_finite());
    let int = text.parse().ok().map(AttrValue::Int);
    int.or_else(|| double().map(AttrValue::Double))
}

fn all_events(field: EventField) -> Column {
    Column::Event { field, index: None }
}

fn first_value_for_an_event(expr: &CompiledExpr, span: &dyn ColumnAccess) -> Option<AttrValue> {
    let mut times = Vec::new();
    span.any_value(&all_events(EventField::Time), &mut |time| {
        times.push(time.to_value());
        false
    });
    // Every event has a name and a time, so both columns have the same length.
    let mut times = times.iter();
    let mut found = None;
    span.any_value(&all_events(EventField::Name), &mut |name| {
        let Some(time) = times.next() else { return true };
        found = first_expr_value(expr, &SpanWithEvent { span, name, time });
        found.is_some()
    });
    found
}

/// A span in which one of its events takes the place of event 0.
struct SpanWithEvent<'a> {
    span: &'a dyn ColumnAccess,
    name: &'a ColumnValue<'a>,
    time: &'a AttrValue,
}

impl ColumnAccess for SpanWithEvent<'_> {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        match column {
            Column::Event {
                field: EventField::Name,
                index: Some(0),
            } => test(self.name),
            Column::Event {
                field: EventField::Time,
                index: Some(0),
            } => test(&ColumnValue::Attr(self.time)),
            _ => self.span.any_value(column, test),
        }
    }
}

impl fmt::Debug for ComputedColumn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.name(), f)
    }
}

impl PartialEq for ComputedColumn {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for ComputedColumn {}

impl PartialOrd for ComputedColumn {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for ComputedColumn {
    fn cmp(&self, other: &Self) -> Ordering {
        self.name().cmp(other.name())
    }
}

impl Hash for ComputedColumn {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name().hash(state);
    }
}

impl Serialize for ComputedColumn {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.0.name, &self.0.expr).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ComputedColumn {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (name, expr): (Arc<str>, SpanExpr) = depth::bounded(deserializer)?;
        Ok(Self::new(name, expr))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::{Predicate, SpanField, SpanFilter};
    use common_model::span::Span;
    use common_model::value::Attribute;

    fn value(expr: SpanExpr, attributes: &[(&str, &str)]) -> Option<AttrValue> {
        let span = Span {
            name: "call".into(),
            attributes: attributes
                .iter()
                .map(|(key, text)| Attribute::new(*key, *text))
                .collect(),
            ..Span::default()
        };
        ComputedColumn::new("c", expr).evaluate(&span)
    }

    #[test]
    fn a_span_without_any_of_its_attributes_has_no_value() {
        let name = || SpanExpr::from(Column::Field(SpanField::Name));
        let or_name = || SpanExpr::when(!SpanFilter::Test(Column::span("a"), Predicate::Exists), name());
        let expr = || SpanExpr::First(vec![or_name(), Column::span("b").into()]);
        assert_eq!(value(expr(), &[("a", "1"), ("b", "2")]), Some("2".into()));
        assert_eq!(value(expr(), &[("b", "2")]), Some("call".into()));
        assert_eq!(value(expr(), &[("a", "1")]), None);
        assert_eq!(value(expr(), &[]), None);
    }

    #[test]
    fn by_text_selects_the_first_matching_pattern() {
        let case = |pattern: &str, number: i64| (Arc::from(pattern), SpanExpr::Value(number.into()));
        let cases = vec![
            (Arc::from("*"), Column::span("missing").into()),
            case("ab", 1),
            case("ab*ba", 2),
            case("*é*é", 3),
            case("ab*", 4),
        ];
        let texts = SpanExpr::Any(vec![Column::span("a").into(), Column::span("b").into()]);
        let evaluate = |a, b| value(SpanExpr::by_text(texts.clone(), cases.clone()), &[("a", a), ("b", b)]);
        for (text, number) in [("ab", 1i64), ("abba", 2), ("ab-ba", 2), ("aba", 4), ("xéé", 3)] {
            assert_eq!(evaluate(text, "ab"), Some(number.into()), "{text}");
        }
        assert_eq!((evaluate("xé", "ab"), evaluate("a", "AB")), (Some(1i64.into()), None));
    }

    #[test]
    fn first_number_parses_strings_and_skips_other_values() {
        let keys = SpanExpr::Any(vec![Column::span("a").into(), Column::span("b").into()]);
        let column = ComputedColumn::first_number("c", keys);
        let number = |a: AttrValue| {
            column.evaluate(&Span {
                attributes: vec![Attribute::new("a", a), Attribute::new("b", 7i64)],
                ..Span::default()
            })
        };
        assert_eq!(number("1200".into()), Some(1200i64.into()));
        assert_eq!(number("0.5".into()), Some(0.5.into()));
        assert_eq!(number(0.5.into()), Some(0.5.into()));
        for other in ["".into(), "12 tokens".into(), "NaN".into(), "inf".into(), true.into()] {
            assert_eq!(number(other), Some(7i64.into()));
        }
    }

    #[test]
    fn trace_level_expressions_are_rejected() {
        let parent_attribute = SpanExpr::Parent(Box::new(Column::span("a").into()));
        assert!(ComputedColumn::new("c", parent_attribute).check().is_err());
    }
}
