//! Conditions on `nestedSetParent` that only ask whether a span is a root, which is a span without a parent id.
//! Grafana's Traces Drilldown starts every query with one, so they must not need whole traces.

use crate::ast::FieldExpr;
use crate::attribute::{AttributeName, IntrinsicField};
use common_model::value::AttrValue;
use common_plan::query::{CompareOp, Predicate, SpanExpr, SpanFilter, TraceField};

const NESTED_PARENT: SpanExpr = SpanExpr::Trace(TraceField::NestedParent);

/// Returns the value of `nestedSetParent`. Storage yields -1 for roots and orphans alike, whereas an orphan has 0 here.
pub(super) fn nested_set_parent() -> SpanExpr {
    let is_orphan = (!SpanFilter::without_parent()).and(lacks_stored_parent());
    SpanExpr::First(vec![
        SpanExpr::when(is_orphan, SpanExpr::Value(AttrValue::Int(0))),
        NESTED_PARENT,
    ])
}

fn lacks_stored_parent() -> SpanFilter {
    SpanFilter::value(NESTED_PARENT, Predicate::Compare(CompareOp::Less, AttrValue::Int(0)))
}

/// Returns the condition on the parent id that is equivalent to a comparison, if there is one.
pub(super) fn root_test(left: &SpanExpr, op: CompareOp, right: &SpanExpr) -> Option<SpanFilter> {
    let (op, bound) = match (left, right) {
        (field, SpanExpr::Value(AttrValue::Int(bound))) if *field == nested_set_parent() => (op, bound),
        (SpanExpr::Value(AttrValue::Int(bound)), field) if *field == nested_set_parent() => (op.mirrored(), bound),
        _ => return None,
    };
    match (op, bound) {
        (CompareOp::Less, 0) | (CompareOp::Equal | CompareOp::AtMost, -1) => Some(SpanFilter::without_parent()),
        (CompareOp::AtLeast, 0) | (CompareOp::NotEqual | CompareOp::Greater, -1) => Some(!SpanFilter::without_parent()),
        _ => None,
    }
}

/// Reads `nestedSetParent = -1 && span:parentID != nil` as the search for orphans, because it could match nothing
/// otherwise.
pub(super) fn rewrite_orphan_search(conditions: &[FieldExpr], filters: &mut [SpanFilter]) {
    let position = |intrinsic: IntrinsicField, expected: SpanFilter| {
        let mut pairs = conditions.iter().zip(&*filters);
        pairs.position(|(condition, filter)| *filter == expected && mentions(condition, intrinsic))
    };
    if let Some(index) = position(IntrinsicField::NestedSetParent, SpanFilter::without_parent())
        && position(IntrinsicField::ParentId, !SpanFilter::without_parent()).is_some()
        && let Some(filter) = filters.get_mut(index)
    {
        *filter = lacks_stored_parent();
    }
}

fn mentions(condition: &FieldExpr, intrinsic: IntrinsicField) -> bool {
    let mut is_found = false;
    condition.for_each_attribute(&mut |attribute| {
        is_found |= matches!(attribute.name, AttributeName::Intrinsic(other, _) if other == intrinsic);
    });
    is_found
}
