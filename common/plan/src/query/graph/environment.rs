//! The deployment environment of a call. It is that of the caller, so that the graph of an environment has all its
//! dependencies. If the caller records no span or no environment, it is that of the callee.
//!
//! Stores apply a filter to one span of a call. So they are asked to group by the environments of both sides instead,
//! and the querying node selects and merges the groups.

use super::{CallKey, CallSide, KEY_PREFIX_LEN};
use crate::contract::QueryError;
use crate::query::eval::{self, ColumnValue, CompiledFilter};
use crate::query::{
    AggregateGroups, AttrLevel, Column, ColumnAccess, GroupKeyValue, Predicate, QueryPlan, QueryShape, SpanFilter,
};
use common_model::value::AttrValue;

/// Resource attributes, of which the first one with a value counts.
pub const ENVIRONMENT_KEYS: [&str; 2] = ["deployment.environment.name", "deployment.environment"];

/// Returns the group keys for the environment of one side of a call.
pub fn environment_keys(side: CallSide) -> [CallKey; 2] {
    ENVIRONMENT_KEYS.map(|key| CallKey::new(side, Column::resource(key)))
}

/// Returns the position of a column's key in [`ENVIRONMENT_KEYS`].
fn environment_index(column: &Column) -> Option<usize> {
    let Column::Attr {
        level: AttrLevel::Resource,
        key,
    } = column
    else {
        return None;
    };
    ENVIRONMENT_KEYS.iter().position(|known| **known == **key)
}

/// True if a filter reads the environment.
pub fn tests_environment(filter: &SpanFilter) -> bool {
    let mut found = false;
    filter.for_each_column(&mut |column| found |= environment_index(column).is_some());
    found
}

/// Splits a filter into the conditions that test only the environment, and the others.
pub fn split_environment_conditions(filter: &SpanFilter) -> (SpanFilter, SpanFilter) {
    let mut tests_only_environment = !filter.searches_fields();
    filter.for_each_column(&mut |column| tests_only_environment &= environment_index(column).is_some());
    match filter {
        _ if tests_only_environment => (filter.clone(), SpanFilter::All),
        SpanFilter::And(parts) => parts
            .iter()
            .map(split_environment_conditions)
            .fold((SpanFilter::All, SpanFilter::All), |(environment, others), part| {
                (environment.and(part.0), others.and(part.1))
            }),
        _ => (SpanFilter::All, filter.clone()),
    }
}

/// What a plan asks about the environments of calls.
pub struct CallEnvironments {
    condition: CompiledFilter,
    /// For each value in a group key of the original plan, the index into [`ENVIRONMENT_KEYS`] that it stands for.
    key_indexes: Vec<Option<usize>>,
}

impl CallEnvironments {
    /// Rewrites a plan for a service graph that selects or groups by environment. Leaves any other plan as it is.
    ///
    /// # Errors
    /// Fails if the plan is invalid, or if one condition tests both the environment and another field.
    pub fn take_from(plan: &mut QueryPlan) -> Result<Option<Self>, QueryError> {
        let QueryShape::ServiceGraph(query) = &mut plan.shape else {
            return Ok(None);
        };
        let of_call = environment_keys(CallSide::Call);
        let index_of = |by: &CallKey| of_call.iter().position(|key| key == by);
        let mut key_indexes = vec![None; KEY_PREFIX_LEN];
        key_indexes.extend(query.by.iter().map(index_of));
        let (condition, others) = split_environment_conditions(&plan.filter);
        if tests_environment(&others) {
            return Err(QueryError::Invalid(
                "a condition on calls cannot combine the environment with another field by `or` or `not (...)`: the \
                 environment is the caller's, and other fields are the callee's. Combine them with `and`"
                    .to_owned(),
            ));
        }
        if !tests_environment(&condition) && key_indexes.iter().all(Option::is_none) {
            return Ok(None);
        }
        condition.check_span_level()?;
        plan.filter = others;
        query.by.extend(environment_keys(CallSide::Client));
        query.by.extend(of_call);
        let condition = condition.compile()?;
        Ok(Some(Self { condition, key_indexes }))
    }

    /// Converts the result of the rewritten plan to that of the original one.
    pub fn apply(&self, groups: AggregateGroups) -> AggregateGroups {
        let width = self.key_indexes.len();
        groups.regroup(width, |key| {
            let environment = self.selected_environment(key)?;
            let mut new_key = Vec::new();
            for (value, index) in key.iter().zip(&self.key_indexes) {
                index.map_or(*value, |index| environment[index]).write(&mut new_key);
            }
            Some(new_key)
        })
    }

    /// Returns a filter that matches at least the spans that represent the selected calls among `groups`, the result of
    /// the rewritten plan. Returns `None` if all calls are selected, or if an environment is no text.
    pub fn selected_spans(&self, groups: &AggregateGroups) -> Option<SpanFilter> {
        let mut environments = Vec::new();
        let mut are_all_selected = true;
        for group in 0..groups.len() {
            let key = Vec::from_iter(groups.key(group));
            let of_span = *key.last_chunk::<2>()?;
            if self.selected_environment(&key).is_none() {
                are_all_selected = false;
            } else if !environments.contains(&of_span) {
                environments.push(of_span);
            }
        }
        let filters: Option<Vec<SpanFilter>> = environments.into_iter().map(environment_filter).collect();
        filters.filter(|_| !are_all_selected).map(SpanFilter::Or)
    }

    /// Returns the environment of the calls with this key of the rewritten plan, if it matches the condition.
    fn selected_environment<'k>(&self, key: &[GroupKeyValue<'k>]) -> Option<[GroupKeyValue<'k>; 2]> {
        let &[client, old_client, call, old_call] = key.get(self.key_indexes.len()..)? else {
            return None;
        };
        let environment = if is_unset(client) && is_unset(old_client) {
            [call, old_call]
        } else {
            [client, old_client]
        };
        eval::matches(&self.condition, &EnvironmentValues(environment)).then_some(environment)
    }
}

fn is_unset(value: GroupKeyValue<'_>) -> bool {
    matches!(value, GroupKeyValue::Missing | GroupKeyValue::Text(""))
}

/// Returns a filter for the spans that have these values of the [`ENVIRONMENT_KEYS`], or `None` if one is no text.
fn environment_filter(values: [GroupKeyValue<'_>; 2]) -> Option<SpanFilter> {
    let mut filter = SpanFilter::All;
    for (key, value) in ENVIRONMENT_KEYS.into_iter().zip(values) {
        let column = Column::resource(key);
        filter = filter.and(match value {
            _ if is_unset(value) => {
                let is_empty = SpanFilter::text_equals(column.clone(), "");
                SpanFilter::Or(vec![!SpanFilter::Test(column, Predicate::Exists), is_empty])
            }
            GroupKeyValue::Text(text) => SpanFilter::text_equals(column, text),
            _ => return None,
        });
    }
    Some(filter)
}

/// The value of each of the [`ENVIRONMENT_KEYS`].
struct EnvironmentValues<'k>([GroupKeyValue<'k>; 2]);

impl ColumnAccess for EnvironmentValues<'_> {
    fn any_value(&self, column: &Column, test: &mut dyn FnMut(&ColumnValue<'_>) -> bool) -> bool {
        match environment_index(column).map(|index| self.0[index]) {
            None | Some(GroupKeyValue::Missing) => false,
            Some(value) => test(&ColumnValue::Attr(&AttrValue::Str(value.text().into()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::graph::ServiceGraphQuery;
    use common_model::ids::TenantId;
    use common_model::time::TimeRange;

    #[test]
    fn a_condition_on_both_the_environment_and_another_field_is_refused() {
        let environment = |name| SpanFilter::text_equals(Column::resource(ENVIRONMENT_KEYS[0]), name);
        let service = || SpanFilter::text_equals(Column::resource("service.name"), "cart");
        let not = |filter| SpanFilter::Not(Box::new(filter));
        let either = SpanFilter::Or(vec![environment("us"), environment("eu")]);
        for (filter, is_valid) in [
            (not(either).and(service()), true),
            (SpanFilter::Or(vec![environment("us"), service()]), false),
            (not(environment("us").and(service())), false),
        ] {
            let mut plan = QueryPlan {
                tenant: TenantId::default(),
                range: TimeRange::ALL,
                filter,
                shape: QueryShape::ServiceGraph(ServiceGraphQuery::summary()),
            };
            assert_eq!(CallEnvironments::take_from(&mut plan).is_ok(), is_valid);
        }
    }
}
