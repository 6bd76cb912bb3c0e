//! What expressions give for one span, wherever its columns are read from.

use super::eval::{ColumnValue, CompiledExpr, any_value, matches};
use super::expr::Relation;
use super::{Column, Expr, TraceField};
use crate::span::Span;
use crate::value::AttrValue;

/// A span whose columns can be read. Stores give theirs in the form in which they have them.
pub trait Cells {
    /// Whether `test` holds for any of the values that the span has in `column`.
    fn any_cell(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool;

    /// What `look` says of the span's parent; false where it has none, or where the trace is not known.
    fn look_at_parent(&self, _look: &mut dyn FnMut(&dyn Cells) -> bool) -> bool {
        false
    }

    /// Shows `look` the spans to which this one is related like that, until it returns true; of ancestors the nearest first.
    fn look_at_related(&self, _how: Relation, _look: &mut dyn FnMut(&dyn Cells) -> bool) -> bool {
        false
    }

    /// What the trace says of the span, where it is known.
    fn of_trace(&self, _field: TraceField) -> Option<AttrValue> {
        None
    }
}

impl Cells for Span {
    fn any_cell(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        any_value(column, self, &mut |value| test(&value))
    }
}

impl<S: Cells + ?Sized> Cells for &S {
    fn any_cell(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        (**self).any_cell(column, test)
    }

    fn look_at_parent(&self, look: &mut dyn FnMut(&dyn Cells) -> bool) -> bool {
        (**self).look_at_parent(look)
    }

    fn look_at_related(&self, how: Relation, look: &mut dyn FnMut(&dyn Cells) -> bool) -> bool {
        (**self).look_at_related(how, look)
    }

    fn of_trace(&self, field: TraceField) -> Option<AttrValue> {
        (**self).of_trace(field)
    }
}

/// Whether `test` holds for any of the values that `expr` has for the span.
pub fn any_result(expr: &CompiledExpr, span: &dyn Cells, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
    match expr {
        Expr::Value(value) => test(&ColumnValue::Attr(value)),
        Expr::Column(column) => span.any_cell(column, test),
        Expr::Any(parts) => parts.iter().any(|part| any_result(part, span, test)),
        Expr::First(parts) => of_first(parts.iter(), span, test).unwrap_or(false),
        Expr::When(of) => matches(&of.0, span) && any_result(&of.1, span, test),
        Expr::ByText(of) => {
            let mut holds = None;
            any_result(&of.0, span, &mut |value| {
                let text = value.to_text();
                let cases = of.1.iter().filter(|(pattern, _)| fits(pattern, &text));
                holds = of_first(cases.map(|(_, case)| case), span, test);
                holds.is_some()
            });
            holds.unwrap_or(false)
        }
        Expr::Arithmetic(how, sides) => any_result(&sides.0, span, &mut |left| {
            any_result(&sides.1, span, &mut |right| {
                how.of(left, right).is_some_and(|result| test(&result))
            })
        }),
        Expr::Holds(filter) => test(&ColumnValue::Computed(matches(filter, span).into())),
        Expr::Parent(inner) => span.look_at_parent(&mut |parent| any_result(inner, parent, test)),
        Expr::Trace(field) => span
            .of_trace(*field)
            .is_some_and(|value| test(&ColumnValue::Computed(value))),
        Expr::Related(how, of) => {
            let mut holds = false;
            span.look_at_related(*how, &mut |other| {
                let is_first = matches(&of.0, other);
                holds = is_first && any_result(&of.1, other, test);
                is_first
            });
            holds
        }
    }
}

/// Whether `test` holds for a value of the first expression that has one; `None` where none has.
fn of_first<'e>(
    mut parts: impl Iterator<Item = &'e CompiledExpr>,
    span: &dyn Cells,
    test: &mut dyn FnMut(&ColumnValue<'_>) -> bool,
) -> Option<bool> {
    parts.find_map(|part| {
        let mut found = false;
        let holds = any_result(part, span, &mut |value| {
            found = true;
            test(value)
        });
        found.then_some(holds)
    })
}

/// Whether a whole text matches a pattern in which `*` stands for anything.
fn fits(pattern: &str, text: &str) -> bool {
    // Most patterns differ from the text before their first star.
    let same = pattern
        .bytes()
        .zip(text.bytes())
        .take_while(|(a, b)| a == b && *a != b'*');
    let at = same.count();
    match pattern.as_bytes().get(at) {
        None => at == text.len(),
        Some(b'*') => {
            let mut pieces = pattern.get(at + 1..).unwrap_or_default().split('*');
            let end = pieces.next_back().unwrap_or_default();
            let middle = text.get(at..).and_then(|rest| rest.strip_suffix(end));
            let left = middle.and_then(|middle| pieces.try_fold(middle, |rest, piece| Some(rest.split_once(piece)?.1)));
            left.is_some()
        }
        Some(_) => false,
    }
}

/// The value that `expr` has for the span, or the first of several.
pub fn first_result(expr: &CompiledExpr, span: &dyn Cells) -> Option<AttrValue> {
    let mut first = None;
    any_result(expr, span, &mut |value| {
        first = Some(value.to_value());
        true
    });
    first
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::{Arithmetic, Comparison, Filter, Predicate, TextMatch};
    use crate::span::{Event, Resource};
    use crate::time::UnixNanos;
    use crate::value::Attribute;

    fn span() -> Span {
        let event = |x: i64| Event {
            attributes: vec![Attribute::new("x", x)],
            ..Event::default()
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

    fn first(expr: &Expr) -> Option<AttrValue> {
        first_result(&expr.compile().unwrap(), &span())
    }

    fn holds(filter: &Filter) -> bool {
        matches(&filter.compile().unwrap(), &span())
    }

    fn column(key: &str) -> Expr {
        Column::span(key).into()
    }

    fn duration() -> Expr {
        Column::Field(crate::query::SpanField::Duration).into()
    }

    #[test]
    fn columns_are_computed_with_and_compared() {
        let twice = Expr::Arithmetic(
            Arithmetic::Multiply,
            Box::new((column("limit"), Expr::Value(2i64.into()))),
        );
        assert_eq!(first(&twice), Some(400i64.into()));
        assert!(holds(&Filter::compare(
            duration(),
            Comparison::Greater,
            column("limit")
        )));
        assert!(holds(&Filter::compare(duration(), Comparison::Less, twice)));
        let mixed = Expr::Arithmetic(Arithmetic::Add, Box::new((column("ratio"), column("a"))));
        assert_eq!(first(&mixed), None);
        let missing = Filter::compare(column("none"), Comparison::NotEqual, column("limit"));
        assert!(!holds(&missing) && holds(&!missing));
    }

    #[test]
    fn the_first_level_that_has_an_attribute_counts_or_each() {
        assert_eq!(first(&Expr::span_or_resource("a")), Some("span".into()));
        assert_eq!(first(&Expr::span_or_resource("b")), Some("resource".into()));
        assert_eq!(first(&Expr::span_or_resource("c")), None);
        let is = |expr: Expr, text: &str| {
            let compiled = Filter::Compare(Box::new((expr.clone(), Comparison::Equal, Expr::Value(text.into()))));
            let taken_apart = Filter::compare(expr, Comparison::Equal, Expr::Value(text.into()));
            assert_eq!(holds(&compiled), holds(&taken_apart), "{taken_apart:?}");
            holds(&compiled)
        };
        assert!(is(Expr::span_or_resource("a"), "span") && !is(Expr::span_or_resource("a"), "resource"));
        let both = || Expr::Any(vec![Column::span("a").into(), Column::resource("a").into()]);
        assert!(is(both(), "span") && is(both(), "resource") && !is(both(), "scope"));
    }

    #[test]
    fn any_event_may_satisfy_a_comparison() {
        let event = || Expr::from(Column::event("x"));
        let sum = Expr::Arithmetic(Arithmetic::Add, Box::new((event(), Expr::Value(1i64.into()))));
        assert!(holds(&Filter::compare(
            sum.clone(),
            Comparison::Equal,
            Expr::Value(6i64.into())
        )));
        assert!(!holds(&Filter::compare(
            sum,
            Comparison::Equal,
            Expr::Value(5i64.into())
        )));
        let three = Filter::compare(
            Expr::Arithmetic(Arithmetic::Add, Box::new((event(), event()))),
            Comparison::Equal,
            event(),
        );
        assert!(three.check().is_err());
    }

    #[test]
    fn maps_and_lists_of_them_match_as_their_json() {
        let message = AttrValue::Map(vec![Attribute::new("content", "parcel 4711")]);
        let list = AttrValue::Array(vec!["first".into(), message.clone()]);
        let tested = |value: &AttrValue, part: &str| {
            let text = TextMatch::Contains(part.into());
            [Predicate::Like(text.clone()), Predicate::Unlike(text)]
                .map(|predicate| predicate.compile().unwrap().holds(&ColumnValue::Attr(value)))
        };
        for value in [&message, &list] {
            assert_eq!(tested(value, r#"{"content":"parcel 47"#), [true, false]);
            assert_eq!(tested(value, "letter"), [false, true]);
        }
        let numbers = AttrValue::Array(vec![1i64.into()]);
        assert_eq!([tested(&numbers, "1"), tested(&numbers, "2")], [[false; 2]; 2]);
    }

    #[test]
    fn texts_in_lists_match_as_texts_do() {
        let starts = |start: &str| TextMatch::Prefix(start.into());
        let tags = |predicate| holds(&Filter::value(Column::span("tags"), predicate));
        assert!(tags(Predicate::Like(starts("y"))) && !tags(Predicate::Like(starts("z"))));
        assert!(tags(Predicate::Unlike(starts("z"))) && !tags(Predicate::Unlike(starts("y"))));
        let limit = |predicate| holds(&Filter::value(Column::span("limit"), predicate));
        assert!(!limit(Predicate::Like(starts("2"))) && !limit(Predicate::Unlike(starts("x"))));
        let negated = Expr::Holds(Box::new(Filter::value(column("none"), Predicate::Exists)));
        assert_eq!(first(&negated), Some(false.into()));
    }
}
