//! Recognizes the plans that read only certain traces.

use common_model::ids::TraceId;
use common_plan::query::{Column, Predicate, QueryPlan, QueryShape, SpanField, SpanFilter, TextMatch};
use std::sync::Arc;

/// Returns the traces to which `plan` is confined, if it lists them.
pub fn required_traces(plan: &QueryPlan) -> Option<Vec<TraceId>> {
    match &plan.shape {
        QueryShape::TracesById(ids) => Some(ids.clone()),
        QueryShape::Rows(_)
        | QueryShape::Aggregate(_)
        | QueryShape::SpanGroups(_)
        | QueryShape::Columns
        | QueryShape::Summaries(_) => required_values(&plan.filter)?
            .iter()
            .map(|id| id.parse().ok())
            .collect(),
        _ => None,
    }
}

fn required_values(filter: &SpanFilter) -> Option<&[Arc<str>]> {
    match filter {
        SpanFilter::And(filters) => filters.iter().find_map(required_values),
        SpanFilter::Test(Column::Field(SpanField::TraceId), Predicate::Text(text)) => match text {
            TextMatch::In(ids) => Some(ids),
            TextMatch::Equals(id) => Some(std::slice::from_ref(id)),
            _ => None,
        },
        _ => None,
    }
}
