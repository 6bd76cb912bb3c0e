//! Warns of TraceQL comparisons that are valid but never true. Plans do not show them, because they are compiled away.

use common_plan::contract::{CaveatReason, QueryCaveats};
use vtselect_traceql::TraceQlType;
use vtselect_traceql::ast::{FieldExpr, FieldOperator, TraceQlQuery};

pub(super) fn check_comparisons(query: &TraceQlQuery, caveats: &QueryCaveats) {
    _ = query.map_conditions(&|condition| {
        check_condition(condition, caveats);
        condition.clone()
    });
}

fn check_condition(condition: &FieldExpr, caveats: &QueryCaveats) {
    match condition {
        FieldExpr::All(parts) | FieldExpr::Any(parts) => parts.iter().for_each(|part| check_condition(part, caveats)),
        FieldExpr::Not(operand) => check_condition(operand, caveats),
        FieldExpr::Binary(FieldOperator::Compare(_), sides) => {
            let types = [sides.0.static_type(), sides.1.static_type()];
            for (field_type, field) in [(TraceQlType::Status, "status"), (TraceQlType::Kind, "kind")] {
                if types.contains(&TraceQlType::Any) && types.contains(&field_type) {
                    let message = format!(
                        "{condition} never matches, because no attribute is a {field}: write span:{field} for the \
                         span's own {field}, or quote the value"
                    );
                    caveats.add(CaveatReason::NoEffect, &message);
                }
            }
        }
        _ => {}
    }
}
