//! Conditions and values of single spans.

use super::super::traceql::Type;
use super::super::traceql::ast::{Constant, Field, Operator};
use super::super::traceql::attribute::{Attribute, Intrinsic, Name, Scope};
use common::ids::{SpanId, TraceId};
use common::query::eval::ColumnValue;
use common::query::regexp::{RegexpError, to_regex};
use common::query::{
    Arithmetic, Column, Comparison, EventField, Expr, Filter, LinkField, Predicate, SpanField, TextMatch, TraceField,
};
use common::value::AttrValue;
use std::sync::Arc;

/// Which spans a field is true for.
pub(super) fn condition(field: &Field) -> Filter {
    match field {
        Field::Value(Constant::Bool(true)) => Filter::All,
        Field::Attribute(_) => Filter::compare(value(field), Comparison::Equal, Expr::Value(true.into())),
        // Where there is no value, it is neither true nor false.
        Field::Not(of) if matches!(**of, Field::Attribute(_)) => {
            Filter::compare(value(of), Comparison::Equal, Expr::Value(false.into()))
        }
        Field::Not(of) => !condition(of),
        Field::All(parts) => parts.iter().map(condition).fold(Filter::All, Filter::and),
        Field::Any(parts) => Filter::any(parts.iter().map(condition).collect()),
        Field::Binary(Operator::Compare(how), sides) => compared(&sides.0, *how, &sides.1),
        Field::Binary(Operator::Like, sides) => matched(&sides.0, &sides.1, Predicate::Like),
        Field::Binary(Operator::Unlike, sides) => matched(&sides.0, &sides.1, Predicate::Unlike),
        // Numbers are not true; the parser refuses them here.
        Field::Value(_) | Field::Minus(_) | Field::Binary(Operator::Arithmetic(_), _) => Filter::None,
    }
}

fn compared(left: &Field, how: Comparison, right: &Field) -> Filter {
    let of = match (is_nil(left, right), is_nil(right, left)) {
        // Nothing equals nil, and nothing differs from it.
        (true, true) => return Filter::None,
        (true, false) => Some(right),
        (false, true) => Some(left),
        (false, false) => None,
    };
    if let Some(of) = of {
        let exists = Filter::value(value(of), Predicate::Exists);
        return if how == Comparison::Equal { !exists } else { exists };
    }
    // An attribute is never a status: as numbers they might be equal.
    let types = [left.type_of(), right.type_of()];
    if types.contains(&Type::Any) && (types.contains(&Type::Status) || types.contains(&Type::Kind)) {
        return Filter::None;
    }
    match (side(left, right), side(right, left)) {
        (Expr::Value(left), Expr::Value(right)) => {
            match how.holds(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right)) {
                true => Filter::All,
                false => Filter::None,
            }
        }
        (left, right) => Filter::compare(left, how, right),
    }
}

/// Whether a side stands for no value. For parents' ids, zeros do: so Tempo shows that a span has no parent.
fn is_nil(side: &Field, other: &Field) -> bool {
    match (side, other) {
        (Field::Value(Constant::Nil), _) => true,
        (Field::Value(Constant::Text(text)), Field::Attribute(other)) => {
            matches!(other.name, Name::Intrinsic(Intrinsic::ParentId, _))
                && text.parse().is_ok_and(|id: SpanId| id.is_zero())
        }
        _ => false,
    }
}

/// A side of a comparison.
fn side(field: &Field, other: &Field) -> Expr {
    match field {
        Field::Value(Constant::Text(text)) => Expr::Value(AttrValue::Str(in_full(text, other))),
        field => value(field),
    }
}

/// A text that a field is compared with. Ids are compared in full, however many zeros they are written with.
fn in_full(text: &Arc<str>, of: &Field) -> Arc<str> {
    let Field::Attribute(of) = of else {
        return text.clone();
    };
    let id = match of.name {
        Name::Intrinsic(Intrinsic::TraceId | Intrinsic::LinkTraceId, _) => {
            text.parse().map(|id: TraceId| id.to_string()).ok()
        }
        Name::Intrinsic(Intrinsic::SpanId | Intrinsic::ParentId | Intrinsic::LinkSpanId, _) => {
            text.parse().map(|id: SpanId| id.to_string()).ok()
        }
        _ => None,
    };
    id.map_or_else(|| text.clone(), Arc::from)
}

fn matched(of: &Field, pattern: &Field, predicate: fn(TextMatch) -> Predicate) -> Filter {
    let Field::Value(Constant::Text(pattern)) = pattern else {
        return Filter::None;
    };
    let pattern = match text_match(pattern) {
        Ok(TextMatch::In(texts)) => TextMatch::In(texts.iter().map(|text| in_full(text, of)).collect()),
        Ok(pattern) => pattern,
        // The parser refuses it.
        Err(_) => return Filter::None,
    };
    Filter::value(value(of), predicate(pattern))
}

/// What means more than itself in regular expressions, but for `|`.
const META: &str = r"\.+*?()[]{}^$";

/// A regular expression for whole texts. Lists of texts, as Grafana makes them, are looked up.
fn text_match(pattern: &str) -> Result<TextMatch, RegexpError> {
    Ok(match pattern.contains(|c| META.contains(c)) {
        true => TextMatch::Regex(format!("^(?s:{})$", to_regex(pattern)?).into()),
        false => TextMatch::In(pattern.split('|').map(Arc::from).collect()),
    })
}

/// What a field has for a span.
pub(crate) fn value(field: &Field) -> Expr {
    match field {
        Field::Value(value) => Expr::Value(constant(value)),
        Field::Attribute(attribute) => attribute_value(attribute),
        Field::Minus(of) => computed(Expr::Value(0i64.into()), Arithmetic::Subtract, value(of)),
        Field::Binary(Operator::Arithmetic(how), sides) => {
            let mut right = value(&sides.1);
            if keeps_rest(*how, [sides.0.type_of(), sides.1.type_of()]) {
                right = computed(right, Arithmetic::Multiply, Expr::Value(1f64.into()));
            }
            computed(value(&sides.0), *how, right)
        }
        condition_of_spans => Expr::Holds(condition(condition_of_spans).into()),
    }
}

/// Whether a division keeps its rest, as that of durations does. Storage has these as whole nanoseconds, and drops the rest unless
/// one side is no whole number.
pub(super) fn keeps_rest(how: Arithmetic, sides: [Type; 2]) -> bool {
    how == Arithmetic::Divide && sides.contains(&Type::Duration)
}

/// Constants are computed once.
fn computed(left: Expr, how: Arithmetic, right: Expr) -> Expr {
    if let (Expr::Value(left), Expr::Value(right)) = (&left, &right)
        && let Some(result) = how.of(&ColumnValue::Attr(left), &ColumnValue::Attr(right))
    {
        return Expr::Value(result.to_value());
    }
    Expr::Arithmetic(how, Box::new((left, right)))
}

/// Kinds and statuses are their numbers, durations nanoseconds.
pub(super) fn constant(constant: &Constant) -> AttrValue {
    match constant {
        Constant::Nil => AttrValue::Empty,
        Constant::Bool(value) => (*value).into(),
        Constant::Int(number) | Constant::Duration(number) => (*number).into(),
        Constant::Float(number) => (*number).into(),
        Constant::Text(text) => AttrValue::Str(text.clone()),
        Constant::Status(status) => i64::from(status.0).into(),
        Constant::Kind(kind) => i64::from(kind.0).into(),
    }
}

pub(super) fn attribute_value(attribute: &Attribute) -> Expr {
    let own = match &attribute.name {
        Name::Intrinsic(intrinsic, _) => intrinsic_value(*intrinsic),
        Name::Key(Scope::Any, key) => Expr::span_or_resource(key.clone()),
        Name::Key(Scope::Span, key) => Column::span(key.clone()).into(),
        Name::Key(Scope::Resource, key) => Column::resource(key.clone()).into(),
        Name::Key(Scope::Event, key) => Column::event(key.clone()).into(),
        Name::Key(Scope::Link, key) => Column::link(key.clone()).into(),
        Name::Key(Scope::Instrumentation, key) => Column::scope(key.clone()).into(),
    };
    match attribute.of_parent {
        true => Expr::Parent(own.into()),
        false => own,
    }
}

fn intrinsic_value(intrinsic: Intrinsic) -> Expr {
    let field = |field| Expr::Column(Column::Field(field));
    let event = |field| Expr::Column(Column::Event { field, index: None });
    let link = |field| Expr::Column(Column::Link { field, index: None });
    match intrinsic {
        Intrinsic::Duration => field(SpanField::Duration),
        Intrinsic::Name => field(SpanField::Name),
        Intrinsic::Status => field(SpanField::StatusCode),
        Intrinsic::StatusMessage => field(SpanField::StatusMessage),
        Intrinsic::Kind => field(SpanField::Kind),
        Intrinsic::TraceId => field(SpanField::TraceId),
        Intrinsic::SpanId => field(SpanField::SpanId),
        Intrinsic::ParentId => field(SpanField::ParentSpanId),
        Intrinsic::InstrumentationName => field(SpanField::ScopeName),
        Intrinsic::InstrumentationVersion => field(SpanField::ScopeVersion),
        Intrinsic::RootName => Expr::Trace(TraceField::RootName),
        Intrinsic::RootService => Expr::Trace(TraceField::RootService),
        Intrinsic::TraceDuration => Expr::Trace(TraceField::Duration),
        Intrinsic::NestedSetLeft => Expr::Trace(TraceField::NestedLeft),
        Intrinsic::NestedSetRight => Expr::Trace(TraceField::NestedRight),
        Intrinsic::NestedSetParent => Expr::Trace(TraceField::NestedParent),
        Intrinsic::ChildCount => Expr::Trace(TraceField::Children),
        Intrinsic::EventName => event(EventField::Name),
        Intrinsic::EventTime => {
            let sides = (event(EventField::Time), field(SpanField::Start));
            Expr::Arithmetic(Arithmetic::Subtract, sides.into())
        }
        Intrinsic::LinkTraceId => link(LinkField::TraceId),
        Intrinsic::LinkSpanId => link(LinkField::SpanId),
        Intrinsic::GenAi(field) => field.in_trace(),
    }
}
