//! Conditions on `nestedSetParent` that only ask whether a span is a root, which is a span without a parent id.
//! Grafana's Traces Drilldown starts every query with one, so they must not need whole traces.

use crate::ast::FieldExpr;
use crate::attribute::{AttributeName, IntrinsicField};
use common_model::value::AttrValue;
use common_plan::query::{CompareOp, Predicate, SpanExpr, SpanFilter, TraceField};

const NESTED_PARENT: SpanExpr = SpanExpr::Trace(TraceField::NestedParent);

/// Returns the equivalent condition on the parent id if there is one, and otherwise `comparison`.
pub(super) fn simplify_root_test(comparison: SpanFilter) -> SpanFilter {
    let SpanFilter::Value(test) = &comparison else {
        return comparison;
    };
    let (SpanExpr::Trace(TraceField::NestedParent), Predicate::Compare(op, AttrValue::Int(bound))) = &**test else {
        return comparison;
    };
    match (op, bound) {
        (CompareOp::Less, 0) | (CompareOp::Equal | CompareOp::AtMost, -1) => SpanFilter::without_parent(),
        (CompareOp::AtLeast, 0) | (CompareOp::NotEqual | CompareOp::Greater, -1) => !SpanFilter::without_parent(),
        _ => comparison,
    }
}

/// Releases up to 0.5.0 documented `nestedSetParent = -1 && span:parentID != nil` as the search for orphans. It keeps
/// that meaning, because it could match nothing otherwise.
pub(super) fn rewrite_orphan_search(conditions: &[FieldExpr], filters: &mut [SpanFilter]) {
    let position = |intrinsic: IntrinsicField, expected: SpanFilter| {
        let mut pairs = conditions.iter().zip(&*filters);
        pairs.position(|(condition, filter)| *filter == expected && mentions(condition, intrinsic))
    };
    if let Some(index) = position(IntrinsicField::NestedSetParent, SpanFilter::without_parent())
        && position(IntrinsicField::ParentId, !SpanFilter::without_parent()).is_some()
        && let Some(filter) = filters.get_mut(index)
    {
        *filter = SpanFilter::value(NESTED_PARENT, Predicate::Compare(CompareOp::AtMost, AttrValue::Int(0)));
    }
}

fn mentions(condition: &FieldExpr, intrinsic: IntrinsicField) -> bool {
    let mut is_found = false;
    condition.for_each_attribute(&mut |attribute| {
        is_found |= matches!(attribute.name, AttributeName::Intrinsic(other, _) if other == intrinsic);
    });
    is_found
}
