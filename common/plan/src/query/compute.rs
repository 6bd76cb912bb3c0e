//! Evaluates expressions on one span, independent of how its columns are stored.

use super::eval::{ColumnValue, CompiledExpr, any_value, matches};
use super::expr::SpanRelation;
use super::{Column, SpanExpr, TraceField};
use common_model::span::Span;
use common_model::value::AttrValue;

/// Read access to the columns of one span. Stores implement it for their own row representation.
pub trait ColumnAccess {
    /// True if `test` accepts any of the span's values in `column`.
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool;

    /// Returns the span if all its columns are available. A filter that
    /// [searches fields](super::SpanFilter::searches_fields) must not be evaluated without it.
    fn whole_span(&self) -> Option<&Span> {
        None
    }

    /// Calls `visit` with the span's parent and returns its result. Returns false if there is no parent, or if the
    /// trace is not available.
    fn visit_parent(&self, _visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        false
    }

    /// Calls `visit` with each span to which this span has the given relation, until it returns true. Ancestors are
    /// visited nearest first.
    fn visit_related(&self, _relation: SpanRelation, _visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        false
    }

    /// Returns a trace-level field for this span, if the trace is available.
    fn trace_field(&self, _field: TraceField) -> Option<AttrValue> {
        None
    }
}

impl ColumnAccess for Span {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        any_value(column, self, &mut |value| test(&value))
    }

    fn whole_span(&self) -> Option<&Span> {
        Some(self)
    }
}

impl<S: ColumnAccess + ?Sized> ColumnAccess for &S {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        (**self).any_value(column, test)
    }

    fn whole_span(&self) -> Option<&Span> {
        (**self).whole_span()
    }

    fn visit_parent(&self, visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        (**self).visit_parent(visit)
    }

    fn visit_related(&self, relation: SpanRelation, visit: &mut dyn FnMut(&dyn ColumnAccess) -> bool) -> bool {
        (**self).visit_related(relation, visit)
    }

    fn trace_field(&self, field: TraceField) -> Option<AttrValue> {
        (**self).trace_field(field)
    }
}

/// True if `test` accepts any of the values that `expr` yields for the span.
pub fn any_expr_value(
    expr: &CompiledExpr,
    span: &dyn ColumnAccess,
    test: &mut dyn FnMut(&ColumnValue<'_>) -> bool,
) -> bool {
    match expr {
        SpanExpr::Value(value) => test(&ColumnValue::Attr(value)),
        SpanExpr::Column(column) => span.any_value(column, test),
        SpanExpr::Any(parts) => parts.iter().any(|part| any_expr_value(part, span, test)),
        SpanExpr::First(parts) => test_first_present(parts.iter(), span, test).unwrap_or(false),
        SpanExpr::When(args) => matches(&args.0, span) && any_expr_value(&args.1, span, test),
        SpanExpr::ByText(args) => {
            let mut holds = None;
            any_expr_value(&args.0, span, &mut |value| {
                let text = value.to_text();
                let cases = args.1.iter().filter(|(pattern, _)| matches_wildcard(pattern, &text));
                holds = test_first_present(cases.map(|(_, case)| case), span, test);
                holds.is_some()
            });
            holds.unwrap_or(false)
        }
        SpanExpr::Arithmetic(op, sides) => any_expr_value(&sides.0, span, &mut |left| {
            any_expr_value(&sides.1, span, &mut |right| {
                op.apply(left, right).is_some_and(|result| test(&result))
            })
        }),
        SpanExpr::Holds(filter) => test(&ColumnValue::Computed(matches(filter, span).into())),
        SpanExpr::Parent(inner) => span.visit_parent(&mut |parent| any_expr_value(inner, parent, test)),
        SpanExpr::Trace(field) => span
            .trace_field(*field)
            .is_some_and(|value| test(&ColumnValue::Computed(value))),
        SpanExpr::Related(relation, args) => {
            let mut holds = false;
            span.visit_related(*relation, &mut |other| {
                let is_first = matches(&args.0, other);
                holds = is_first && any_expr_value(&args.1, other, test);
                is_first
            });
            holds
        }
    }
}

/// Applies `test` to the values of the first expression that yields any. Returns `None` if none does.
fn test_first_present<'e>(
    mut parts: impl Iterator<Item = &'e CompiledExpr>,
    span: &dyn ColumnAccess,
    test: &mut dyn FnMut(&ColumnValue<'_>) -> bool,
) -> Option<bool> {
    parts.find_map(|part| {
        let mut found = false;
        let holds = any_expr_value(part, span, &mut |value| {
            found = true;
            test(value)
        });
        found.then_some(holds)
    })
}

/// True if the entire string matches a pattern in which `*` matches any substring.
fn matches_wildcard(pattern: &str, text: &str) -> bool {
    // Most patterns already differ from the string before their first `*`.
    let common_prefix = pattern
        .bytes()
        .zip(text.bytes())
        .take_while(|(a, b)| a == b && *a != b'*');
    let prefix_len = common_prefix.count();
    match pattern.as_bytes().get(prefix_len) {
        None => prefix_len == text.len(),
        Some(b'*') => {
            let mut pieces = pattern.get(prefix_len + 1..).unwrap_or_default().split('*');
            let end = pieces.next_back().unwrap_or_default();
            let middle = text.get(prefix_len..).and_then(|rest| rest.strip_suffix(end));
            let remainder =
                middle.and_then(|middle| pieces.try_fold(middle, |rest, piece| Some(rest.split_once(piece)?.1)));
            remainder.is_some()
        }
        Some(_) => false,
    }
}

/// Returns the first value that `expr` yields for the span.
pub fn first_expr_value(expr: &CompiledExpr, span: &dyn ColumnAccess) -> Option<AttrValue> {
    let mut first = None;
    any_expr_value(expr, span, &mut |value| {
        first = Some(value.to_value());
        true
    });
    first
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::{ArithmeticOp, CompareOp, Predicate, SpanFilter, TextMatch};
    use common_model::span::{Resource, SpanEvent};
    use common_model::time::UnixNanos;
    use common_model::value::Attribute;

    fn span() -> Span {
        let event = |x: i64| SpanEvent {
            attributes: vec![Attribute::new("x", x)],
            ..SpanEvent::default()
        };
        let resource = Resource {
            attributes: vec![Attribute::new("a", "resource"), Attribute::new("b", "resource")],
            ..Resource::default()
        };
        Span {
            start: UnixNanos(100),
            end: UnixNanos(350),
            attributes: vec![
                Attribute::new("a", "span"),
                Attribute::new("limit", 200i64),
                Attribute::new("ratio", 0.5),
                Attribute::new("tags", AttrValue::Array(vec!["x".into(), "yes".into()])),
            ],
            events: vec![event(3), event(5)],
            resource: resource.into(),
            ..Span::default()
        }
    }

    fn first(expr: &SpanExpr) -> Option<AttrValue> {
        first_expr_value(&expr.compile().unwrap(), &span())
    }

    fn holds(filter: &SpanFilter) -> bool {
        matches(&filter.compile().unwrap(), &span())
    }

    fn column(key: &str) -> SpanExpr {
        Column::span(key).into()
    }

    fn duration() -> SpanExpr {
        Column::Field(crate::query::SpanField::Duration).into()
    }

    #[test]
    fn columns_support_arithmetic_and_comparison() {
        let twice = SpanExpr::Arithmetic(
            ArithmeticOp::Multiply,
            Box::new((column("limit"), SpanExpr::Value(2i64.into()))),
        );
        assert_eq!(first(&twice), Some(400i64.into()));
        assert!(holds(&SpanFilter::compare(
            duration(),
            CompareOp::Greater,
            column("limit")
        )));
        assert!(holds(&SpanFilter::compare(duration(), CompareOp::Less, twice)));
        let mixed = SpanExpr::Arithmetic(ArithmeticOp::Add, Box::new((column("ratio"), column("a"))));
        assert_eq!(first(&mixed), None);
        let missing = SpanFilter::compare(column("none"), CompareOp::NotEqual, column("limit"));
        assert!(!holds(&missing) && holds(&!missing));
    }

    #[test]
    fn first_uses_the_first_level_with_the_attribute_and_any_uses_all() {
        assert_eq!(first(&SpanExpr::span_or_resource("a")), Some("span".into()));
        assert_eq!(first(&SpanExpr::span_or_resource("b")), Some("resource".into()));
        assert_eq!(first(&SpanExpr::span_or_resource("c")), None);
        let is = |expr: SpanExpr, text: &str| {
            let compiled =
                SpanFilter::Compare(Box::new((expr.clone(), CompareOp::Equal, SpanExpr::Value(text.into()))));
            let decomposed = SpanFilter::compare(expr, CompareOp::Equal, SpanExpr::Value(text.into()));
            assert_eq!(holds(&compiled), holds(&decomposed), "{decomposed:?}");
            holds(&compiled)
        };
        assert!(is(SpanExpr::span_or_resource("a"), "span") && !is(SpanExpr::span_or_resource("a"), "resource"));
        let both = || SpanExpr::Any(vec![Column::span("a").into(), Column::resource("a").into()]);
        assert!(is(both(), "span") && is(both(), "resource") && !is(both(), "scope"));
    }

    #[test]
    fn any_event_may_satisfy_a_comparison() {
        let event = || SpanExpr::from(Column::event("x"));
        let sum = SpanExpr::Arithmetic(ArithmeticOp::Add, Box::new((event(), SpanExpr::Value(1i64.into()))));
        assert!(holds(&SpanFilter::compare(
            sum.clone(),
            CompareOp::Equal,
            SpanExpr::Value(6i64.into())
        )));
        assert!(!holds(&SpanFilter::compare(
            sum,
            CompareOp::Equal,
            SpanExpr::Value(5i64.into())
        )));
        let three = SpanFilter::compare(
            SpanExpr::Arithmetic(ArithmeticOp::Add, Box::new((event(), event()))),
            CompareOp::Equal,
            event(),
        );
        assert!(three.check().is_err());
    }

    #[test]
    fn maps_and_lists_of_maps_match_as_json() {
        let message = AttrValue::Map(vec![Attribute::new("content", "parcel 4711")]);
        let list = AttrValue::Array(vec!["first".into(), message.clone()]);
        let tested = |value: &AttrValue, part: &str| {
            let text = TextMatch::Contains(part.into());
            [Predicate::Like(text.clone()), Predicate::Unlike(text)]
                .map(|predicate| predicate.compile().unwrap().matches(&ColumnValue::Attr(value)))
        };
        for value in [&message, &list] {
            assert_eq!(tested(value, r#"{"content":"parcel 47"#), [true, false]);
            assert_eq!(tested(value, "letter"), [false, true]);
        }
        let numbers = AttrValue::Array(vec![1i64.into()]);
        assert_eq!([tested(&numbers, "1"), tested(&numbers, "2")], [[false; 2]; 2]);
    }

    #[test]
    fn strings_in_lists_match_like_plain_strings() {
        let starts = |start: &str| TextMatch::Prefix(start.into());
        let tags = |predicate| holds(&SpanFilter::value(Column::span("tags"), predicate));
        assert!(tags(Predicate::Like(starts("y"))) && !tags(Predicate::Like(starts("z"))));
        assert!(tags(Predicate::Unlike(starts("z"))) && !tags(Predicate::Unlike(starts("y"))));
        let limit = |predicate| holds(&SpanFilter::value(Column::span("limit"), predicate));
        assert!(!limit(Predicate::Like(starts("2"))) && !limit(Predicate::Unlike(starts("x"))));
        let negated = SpanExpr::Holds(Box::new(SpanFilter::value(column("none"), Predicate::Exists)));
        assert_eq!(first(&negated), Some(false.into()));
    }
}
