//! Top-N optimization for `stats` followed by a `sort` with a limit: only the groups that can pass the sort are
//! converted to rows.

use common_plan::contract::QueryContext;
use common_plan::query::AggregateGroups;
use common_plan::query::natural_order::OrderKey;
use common_plan::query::states::StateList;
use std::cmp::Ordering;

use super::AggregatePushdown;
use crate::ast::pipes::{SortField, SortPipe};
use crate::exec::{ExecError, MemoryReservation};
use crate::fields::is_status;

impl AggregatePushdown {
    /// Returns the groups that pass `sort`, in their original order. Returns all groups if that cannot be decided
    /// without building their rows.
    pub fn top_groups(
        &self,
        groups: AggregateGroups,
        sort: &SortPipe,
        rate_seconds: f64,
        query: &QueryContext,
    ) -> Result<AggregateGroups, ExecError> {
        let max_groups = usize::try_from(sort.offset.saturating_add(sort.limit)).unwrap_or(usize::MAX);
        let groups = groups.merge_by_string_form();
        if sort.limit == 0 || !sort.partition_by.is_empty() || sort.by.is_empty() || groups.len() <= max_groups {
            return Ok(groups);
        }
        let mut account = MemoryReservation::new(query, "sort");
        // If the sort keys do not fit in memory, all groups are converted to rows, of which the sort retains only a
        // few.
        if account
            .grow(groups.len() * (size_of::<usize>() + sort.by.len() * size_of::<OrderKey>()))
            .is_err()
        {
            return Ok(groups);
        }
        let keys = sort.by.iter().map(|by| self.order_keys(&groups, by, rate_seconds));
        let Some(keys) = keys.collect::<Option<Vec<Vec<OrderKey>>>>() else {
            return Ok(groups);
        };
        let fields = || keys.iter().zip(&sort.by);
        let compare = |a: &usize, b: &usize| {
            let orders = fields().map(|(keys, by)| {
                if by.descending != sort.descending {
                    keys.get(*b).cmp(&keys.get(*a))
                } else {
                    keys.get(*a).cmp(&keys.get(*b))
                }
            });
            // Ties keep their input order.
            orders.fold(Ordering::Equal, Ordering::then).then(a.cmp(b))
        };
        let mut top: Vec<usize> = (0..groups.len()).collect();
        top.select_nth_unstable_by(max_groups, compare);
        top.truncate(max_groups);
        top.sort_unstable();
        Ok(groups.select(&top))
    }

    /// Returns the sort key of each group for one field, or `None` if computing it requires their rows.
    fn order_keys(&self, groups: &AggregateGroups, by: &SortField, rate_seconds: f64) -> Option<Vec<OrderKey>> {
        // A result shadows a grouping field of the same name.
        if let Some(result) = self.results.iter().rev().find(|result| result.name == by.name) {
            return match groups.states(result.state_index)? {
                StateList::PickedSpan(_) => None,
                StateList::Count(counts) if result.is_count => {
                    let number =
                        |count: u64| i64::try_from(count).map_or(OrderKey::float(count as f64), OrderKey::integer);
                    Some(counts.iter().map(|count| number(count.get())).collect())
                }
                states => {
                    let key = |group| Some(OrderKey::new(&result.text(states.get(group)?, rate_seconds)));
                    (0..groups.len()).map(key).collect()
                }
            };
        }
        let field = self.by.iter().find(|field| field.name == by.name)?;
        if field.field.column().is_none_or(is_status) {
            return None;
        }
        let mut text = String::new();
        let key = |group| {
            text.clear();
            groups.key(group).nth(field.key_index)?.write_text(&mut text);
            Some(OrderKey::new(&text.as_str().into()))
        };
        (0..groups.len()).map(key).collect()
    }
}
