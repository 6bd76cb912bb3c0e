//! Columns that are computed from stored columns. Plans filter, group and aggregate by them like by any other column,
//! so a store does not need to know what they mean.

use super::compute::{ColumnAccess, first_expr_value};
use super::eval::CompiledExpr;
use super::{Column, SpanExpr};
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
    expr: SpanExpr,
    compiled: Result<CompiledExpr, QueryError>,
    attributes: Vec<Column>,
    other_columns: Vec<Column>,
}

impl ComputedColumn {
    /// Creates a named column. Use [`Self::check`] to validate the expression.
    pub fn new(name: impl Into<Arc<str>>, expr: SpanExpr) -> Self {
        let name = name.into();
        let mut inputs = Vec::new();
        expr.for_each_column(&mut |column| inputs.push(column.clone()));
        inputs.sort();
        inputs.dedup();
        let is_attribute = |column: &Column| matches!(column, Column::Attr { .. } | Column::Computed(_));
        let (attributes, other_columns) = inputs.into_iter().partition(is_attribute);
        let compiled = if expr.needs_trace() {
            Err(QueryError::Invalid(format!(
                "the column {name} asks for more than its span"
            )))
        } else {
            expr.compile()
        };
        Self(Arc::new(ComputedColumnInner {
            name,
            expr,
            compiled,
            attributes,
            other_columns,
        }))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The attributes and computed columns that it reads.
    pub fn attributes(&self) -> &[Column] {
        &self.0.attributes
    }

    /// The fields, events and links that it reads.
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
        self.attributes()
            .iter()
            .any(has)
            .then(|| first_expr_value(compiled, span))?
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
    fn trace_level_expressions_are_rejected() {
        let parent_attribute = SpanExpr::Parent(Box::new(Column::span("a").into()));
        assert!(ComputedColumn::new("c", parent_attribute).check().is_err());
    }
}
