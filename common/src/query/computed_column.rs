//! Columns that are not stored, but computed from those that are. Plans filter, group and add up by them as by any other, so a store
//! need not know what they mean.

use super::compute::{Cells, first_result};
use super::eval::CompiledExpr;
use super::{Column, Expr};
use crate::contract::QueryError;
use crate::value::AttrValue;
use crate::wire::depth;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// The first value of an expression, as if it were an attribute. A span that has none of the expression's
/// [attributes](Self::attributes) has no value: so stores need not look at the rows that it is not about.
///
/// Within a plan a name stands for one expression: columns are compared by their names.
#[derive(Clone)]
pub struct ComputedColumn(Arc<Definition>);

struct Definition {
    name: Arc<str>,
    expr: Expr,
    compiled: Result<CompiledExpr, QueryError>,
    attributes: Vec<Column>,
    others: Vec<Column>,
}

impl ComputedColumn {
    /// A column of this name. [`Self::check`] says whether the expression can be one.
    pub fn new(name: impl Into<Arc<str>>, expr: Expr) -> Self {
        let name = name.into();
        let mut read = Vec::new();
        expr.each_column(&mut |column| read.push(column.clone()));
        read.sort();
        read.dedup();
        let is_attribute = |column: &Column| matches!(column, Column::Attr { .. } | Column::Computed(_));
        let (attributes, others) = read.into_iter().partition(is_attribute);
        let compiled = match expr.needs_trace() {
            true => Err(QueryError::Invalid(format!(
                "the column {name} asks for more than its span"
            ))),
            false => expr.compile(),
        };
        Self(Arc::new(Definition {
            name,
            expr,
            compiled,
            attributes,
            others,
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
    pub fn others(&self) -> &[Column] {
        &self.0.others
    }

    /// # Errors
    /// For a bad regular expression, and where the expression needs the trace.
    pub fn check(&self) -> Result<(), QueryError> {
        self.0.compiled.as_ref().map(drop).map_err(QueryError::clone)
    }

    /// What a span has in it.
    pub fn value_of(&self, span: &dyn Cells) -> Option<AttrValue> {
        let has = |column: &Column| span.any_cell(column, &mut |_| true);
        let compiled = self.0.compiled.as_ref().ok()?;
        self.attributes()
            .iter()
            .any(has)
            .then(|| first_result(compiled, span))?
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
        let (name, expr): (Arc<str>, Expr) = depth::bounded(deserializer)?;
        Ok(Self::new(name, expr))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::{Filter, Predicate, SpanField};
    use crate::span::Span;
    use crate::value::Attribute;

    fn value(expr: Expr, attributes: &[(&str, &str)]) -> Option<AttrValue> {
        let span = Span {
            name: "call".into(),
            attributes: attributes
                .iter()
                .map(|(key, text)| Attribute::new(*key, *text))
                .collect(),
            ..Span::default()
        };
        ComputedColumn::new("c", expr).value_of(&span)
    }

    #[test]
    fn a_span_without_any_of_its_attributes_has_no_value() {
        let name = || Expr::from(Column::Field(SpanField::Name));
        let or_name = || Expr::when(!Filter::Test(Column::span("a"), Predicate::Exists), name());
        let expr = || Expr::First(vec![or_name(), Column::span("b").into()]);
        assert_eq!(value(expr(), &[("a", "1"), ("b", "2")]), Some("2".into()));
        assert_eq!(value(expr(), &[("b", "2")]), Some("call".into()));
        assert_eq!(value(expr(), &[("a", "1")]), None);
        assert_eq!(value(expr(), &[]), None);
    }

    #[test]
    fn a_text_is_looked_up_by_patterns() {
        let case = |pattern: &str, number: i64| (Arc::from(pattern), Expr::Value(number.into()));
        let cases = vec![
            (Arc::from("*"), Column::span("missing").into()),
            case("ab", 1),
            case("ab*ba", 2),
            case("*é*é", 3),
            case("ab*", 4),
        ];
        let texts = Expr::Any(vec![Column::span("a").into(), Column::span("b").into()]);
        let of = |a, b| value(Expr::by_text(texts.clone(), cases.clone()), &[("a", a), ("b", b)]);
        for (text, number) in [("ab", 1i64), ("abba", 2), ("ab-ba", 2), ("aba", 4), ("xéé", 3)] {
            assert_eq!(of(text, "ab"), Some(number.into()), "{text}");
        }
        assert_eq!((of("xé", "ab"), of("a", "AB")), (Some(1i64.into()), None));
    }

    #[test]
    fn it_cannot_ask_for_the_trace() {
        let of_parent = Expr::Parent(Box::new(Column::span("a").into()));
        assert!(ComputedColumn::new("c", of_parent).check().is_err());
    }
}
