//! The warning for queries whose totals omit attributes that were not understood.

use super::GenAiField;
use super::duplicates::without_computed_columns;
use common_plan::query::{AggregateFunction, AggregateGroups, AggregateQuery, Column, GroupKey, QueryPlan, QueryShape};
use std::collections::BTreeSet;

const MAX_NAMED_KEYS: usize = 5;

/// Returns a plan for the unknown usage attributes of the calls that `plan` may read, or `None` if it reads neither
/// tokens nor costs. [`unknown_usage_warning`] decodes its result.
pub fn unknown_usage_plan(plan: &mut QueryPlan) -> Option<QueryPlan> {
    let is_usage = |field: GenAiField| field.is_number() && field != GenAiField::FirstTokenSeconds;
    let mut reads_usage = false;
    plan.for_each_column_mut(&mut |column| {
        if let Column::Computed(column) = column {
            reads_usage |= GenAiField::from_name(column.name()).is_some_and(is_usage);
        }
    });
    reads_usage.then(|| QueryPlan {
        tenant: plan.tenant,
        range: plan.range,
        filter: without_computed_columns(&plan.filter).and(GenAiField::UnknownUsage.exists()),
        shape: QueryShape::Aggregate(AggregateQuery {
            by: vec![GroupKey::from(GenAiField::UnknownUsage.column())],
            functions: vec![AggregateFunction::count(None)],
        }),
    })
}

pub fn unknown_usage_warning(groups: &AggregateGroups) -> Option<String> {
    let quote = |key: &str| format!("{key:?}");
    let keys = (0..groups.len()).filter_map(|group| Some(quote(&groups.key(group).next()?.text())));
    let keys: Vec<String> = BTreeSet::from_iter(keys).into_iter().take(MAX_NAMED_KEYS).collect();
    (!keys.is_empty()).then(|| {
        format!(
            "tokens and costs omit usage attributes that were not understood, such as {}. To list the calls, search \
             for genai:unknown_usage:*",
            keys.join(", ")
        )
    })
}
