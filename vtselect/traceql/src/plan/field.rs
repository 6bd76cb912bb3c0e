//! Compiles TraceQL field expressions to span filters and span expressions.

use super::roots::{nested_set_parent, rewrite_orphan_search, root_test};
use crate::TraceQlType;
use crate::ast::{FieldExpr, FieldOperator, TraceQlLiteral};
use crate::attribute::{AttributeName, AttributeScope, IntrinsicField, TraceQlAttribute};
use crate::id_literals::{literal_alternatives, stored_id};
use common_model::ids::SpanId;
use common_model::pasted::PastedId as _;
use common_model::value::AttrValue;
use common_plan::query::eval::ColumnValue;
use common_plan::query::regexp::{RegexpError, to_regex};
use common_plan::query::{
    ArithmeticOp, Column, CompareOp, EventField, LinkField, Predicate, SpanExpr, SpanField, SpanFilter, TextMatch,
    TraceField,
};
use std::sync::Arc;

/// Compiles `field` to a filter that matches the spans for which it is true.
pub(super) fn compile_condition(field: &FieldExpr) -> SpanFilter {
    match field {
        FieldExpr::Value(TraceQlLiteral::Bool(true)) => SpanFilter::All,
        FieldExpr::Attribute(_) => {
            SpanFilter::compare(compile_value(field), CompareOp::Equal, SpanExpr::Value(true.into()))
        }
        // A missing attribute is neither true nor false.
        FieldExpr::Not(operand) if matches!(**operand, FieldExpr::Attribute(_)) => {
            SpanFilter::compare(compile_value(operand), CompareOp::Equal, SpanExpr::Value(false.into()))
        }
        FieldExpr::Not(operand) => !compile_condition(operand),
        FieldExpr::All(parts) => {
            let mut filters: Vec<SpanFilter> = parts.iter().map(compile_condition).collect();
            rewrite_orphan_search(parts, &mut filters);
            filters.into_iter().fold(SpanFilter::All, SpanFilter::and)
        }
        FieldExpr::Any(parts) => SpanFilter::any(parts.iter().map(compile_condition).collect()),
        FieldExpr::Binary(FieldOperator::Compare(op), sides) => compile_comparison(&sides.0, *op, &sides.1),
        FieldExpr::Binary(FieldOperator::RegexMatch, sides) => compile_regex_match(&sides.0, &sides.1, Predicate::Like),
        FieldExpr::Binary(FieldOperator::RegexNotMatch, sides) => {
            compile_regex_match(&sides.0, &sides.1, Predicate::Unlike)
        }
        // A number is never true. The parser rejects numbers here.
        FieldExpr::Value(_) | FieldExpr::Minus(_) | FieldExpr::Binary(FieldOperator::Arithmetic(_), _) => {
            SpanFilter::None
        }
    }
}

fn compile_comparison(left: &FieldExpr, op: CompareOp, right: &FieldExpr) -> SpanFilter {
    let non_nil_side = match (is_nil(left, right), is_nil(right, left)) {
        // Both `nil = nil` and `nil != nil` are false.
        (true, true) => return SpanFilter::None,
        (true, false) => Some(right),
        (false, true) => Some(left),
        (false, false) => None,
    };
    if let Some(non_nil_side) = non_nil_side {
        let exists = SpanFilter::value(compile_value(non_nil_side), Predicate::Exists);
        return if op == CompareOp::Equal { !exists } else { exists };
    }
    // An attribute never equals a status or a kind, although their numeric codes might.
    let types = [left.static_type(), right.static_type()];
    if types.contains(&TraceQlType::Any) && (types.contains(&TraceQlType::Status) || types.contains(&TraceQlType::Kind))
    {
        return SpanFilter::None;
    }
    match (compile_operand(left, right), compile_operand(right, left)) {
        (SpanExpr::Value(left), SpanExpr::Value(right)) => {
            if op.evaluate(&ColumnValue::Attr(&left), &ColumnValue::Attr(&right)) {
                SpanFilter::All
            } else {
                SpanFilter::None
            }
        }
        (left, right) => root_test(&left, op, &right).unwrap_or_else(|| SpanFilter::compare(left, op, right)),
    }
}

/// Returns true if `side` means "no value". An all-zero parent id does too, because that is how Tempo shows a span
/// without a parent.
fn is_nil(side: &FieldExpr, other: &FieldExpr) -> bool {
    match (side, other) {
        (FieldExpr::Value(TraceQlLiteral::Nil), _) => true,
        (FieldExpr::Value(TraceQlLiteral::Str(text)), FieldExpr::Attribute(other)) => {
            matches!(other.name, AttributeName::Intrinsic(IntrinsicField::ParentId, _))
                && SpanId::from_pasted(text).is_ok_and(|id| id.is_zero())
        }
        _ => false,
    }
}

/// Compiles one side of a comparison.
fn compile_operand(field: &FieldExpr, other: &FieldExpr) -> SpanExpr {
    match field {
        FieldExpr::Value(TraceQlLiteral::Str(text)) => SpanExpr::Value(AttrValue::Str(normalize_id(text, other))),
        field => compile_value(field),
    }
}

/// If `field` is an id field, converts the id in `text` to its stored form.
fn normalize_id(text: &Arc<str>, field: &FieldExpr) -> Arc<str> {
    let id = stored_id(field, text).and_then(Result::ok);
    id.map_or_else(|| text.clone(), Arc::from)
}

fn compile_regex_match(field: &FieldExpr, pattern: &FieldExpr, predicate: fn(TextMatch) -> Predicate) -> SpanFilter {
    let FieldExpr::Value(TraceQlLiteral::Str(pattern)) = pattern else {
        return SpanFilter::None;
    };
    let pattern = match compile_pattern(pattern) {
        Ok(TextMatch::In(texts)) => TextMatch::In(texts.iter().map(|text| normalize_id(text, field)).collect()),
        Ok(pattern) => pattern,
        // The parser rejects invalid patterns.
        Err(_) => return SpanFilter::None,
    };
    SpanFilter::value(compile_value(field), predicate(pattern))
}

/// Compiles a regex that must match the whole string. An alternation of literals, as Grafana generates, becomes a set
/// lookup.
fn compile_pattern(pattern: &str) -> Result<TextMatch, RegexpError> {
    Ok(match literal_alternatives(pattern) {
        Some(texts) => TextMatch::In(texts.map(Arc::from).collect()),
        None => TextMatch::Regex(format!("^(?s:{})$", to_regex(pattern)?).into()),
    })
}

/// Compiles `field` to an expression that is evaluated per span.
pub fn compile_value(field: &FieldExpr) -> SpanExpr {
    match field {
        FieldExpr::Value(value) => SpanExpr::Value(literal_value(value)),
        FieldExpr::Attribute(attribute) => compile_attribute(attribute),
        FieldExpr::Minus(operand) => fold_arithmetic(
            SpanExpr::Value(0i64.into()),
            ArithmeticOp::Subtract,
            compile_value(operand),
        ),
        FieldExpr::Binary(FieldOperator::Arithmetic(op), sides) => {
            let mut right = compile_value(&sides.1);
            if needs_float_division(*op, [sides.0.static_type(), sides.1.static_type()]) {
                right = fold_arithmetic(right, ArithmeticOp::Multiply, SpanExpr::Value(1f64.into()));
            }
            fold_arithmetic(compile_value(&sides.0), *op, right)
        }
        condition => SpanExpr::Holds(compile_condition(condition).into()),
    }
}

/// Returns true if a division must keep its fractional part, as with durations. Storage holds durations as integer
/// nanoseconds, and uses integer division unless one side is a float.
pub(super) fn needs_float_division(op: ArithmeticOp, sides: [TraceQlType; 2]) -> bool {
    op == ArithmeticOp::Divide && sides.contains(&TraceQlType::Duration)
}

/// Builds an arithmetic expression, with constant folding.
fn fold_arithmetic(left: SpanExpr, op: ArithmeticOp, right: SpanExpr) -> SpanExpr {
    if let (SpanExpr::Value(left), SpanExpr::Value(right)) = (&left, &right)
        && let Some(result) = op.apply(&ColumnValue::Attr(left), &ColumnValue::Attr(right))
    {
        return SpanExpr::Value(result.to_value());
    }
    SpanExpr::Arithmetic(op, Box::new((left, right)))
}

/// Converts a literal to a value. Kinds and statuses become their numeric codes, and durations become nanoseconds.
pub(super) fn literal_value(literal: &TraceQlLiteral) -> AttrValue {
    match literal {
        TraceQlLiteral::Nil => AttrValue::Empty,
        TraceQlLiteral::Bool(value) => (*value).into(),
        TraceQlLiteral::Int(number) | TraceQlLiteral::Duration(number) => (*number).into(),
        TraceQlLiteral::Float(number) => (*number).into(),
        TraceQlLiteral::Str(text) => AttrValue::Str(text.clone()),
        TraceQlLiteral::Status(status) => i64::from(status.0).into(),
        TraceQlLiteral::Kind(kind) => i64::from(kind.0).into(),
    }
}

pub(super) fn compile_attribute(attribute: &TraceQlAttribute) -> SpanExpr {
    let expr = match &attribute.name {
        AttributeName::Intrinsic(intrinsic, _) => compile_intrinsic(*intrinsic),
        AttributeName::Key(AttributeScope::Any, key) => SpanExpr::span_or_resource(key.clone()),
        AttributeName::Key(AttributeScope::Span, key) => Column::span(key.clone()).into(),
        AttributeName::Key(AttributeScope::Resource, key) => Column::resource(key.clone()).into(),
        AttributeName::Key(AttributeScope::Event, key) => Column::event(key.clone()).into(),
        AttributeName::Key(AttributeScope::Link, key) => Column::link(key.clone()).into(),
        AttributeName::Key(AttributeScope::Instrumentation, key) => Column::scope(key.clone()).into(),
    };
    if attribute.on_parent {
        SpanExpr::Parent(expr.into())
    } else {
        expr
    }
}

fn compile_intrinsic(intrinsic: IntrinsicField) -> SpanExpr {
    let field = |field| SpanExpr::Column(Column::Field(field));
    let event = |field| SpanExpr::Column(Column::Event { field, index: None });
    let link = |field| SpanExpr::Column(Column::Link { field, index: None });
    match intrinsic {
        IntrinsicField::Duration => field(SpanField::Duration),
        IntrinsicField::Name => field(SpanField::Name),
        IntrinsicField::Status => field(SpanField::StatusCode),
        IntrinsicField::StatusMessage => field(SpanField::StatusMessage),
        IntrinsicField::Kind => field(SpanField::Kind),
        IntrinsicField::TraceId => field(SpanField::TraceId),
        IntrinsicField::SpanId => field(SpanField::SpanId),
        IntrinsicField::ParentId => field(SpanField::ParentSpanId),
        IntrinsicField::InstrumentationName => field(SpanField::ScopeName),
        IntrinsicField::InstrumentationVersion => field(SpanField::ScopeVersion),
        IntrinsicField::RootName => SpanExpr::Trace(TraceField::RootName),
        IntrinsicField::RootService => SpanExpr::Trace(TraceField::RootService),
        IntrinsicField::TraceDuration => SpanExpr::Trace(TraceField::Duration),
        IntrinsicField::NestedSetLeft => SpanExpr::Trace(TraceField::NestedLeft),
        IntrinsicField::NestedSetRight => SpanExpr::Trace(TraceField::NestedRight),
        IntrinsicField::NestedSetParent => nested_set_parent(),
        IntrinsicField::ChildCount => SpanExpr::Trace(TraceField::Children),
        IntrinsicField::EventName => event(EventField::Name),
        IntrinsicField::EventTime => {
            let sides = (event(EventField::Time), field(SpanField::Start));
            SpanExpr::Arithmetic(ArithmeticOp::Subtract, sides.into())
        }
        IntrinsicField::LinkTraceId => link(LinkField::TraceId),
        IntrinsicField::LinkSpanId => link(LinkField::SpanId),
        IntrinsicField::GenAi(field) => field.in_trace(),
        IntrinsicField::Derived(derived) => SpanExpr::Column(derived.column()),
    }
}
