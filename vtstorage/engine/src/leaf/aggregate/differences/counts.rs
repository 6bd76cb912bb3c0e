//! Accumulates the value counts of all fields across sources. Fields with too many distinct values are dropped.

use super::FieldCounter;
use super::tally::FieldTally;
use crate::leaf::aggregate::coded::CodedColumn;
use crate::leaf::aggregate::grouping;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::states::{State, StateMut};
use common_plan::query::{AggregateGroups, Column, DifferencesQuery, GroupKeyValue, KeyList, TrackedFieldValues};
use common_plan::schedule::{maybe_yield, wait_for_room};
use hashbrown::{HashMap, HashSet};
use std::sync::Arc;

/// Maximum number of groups per field. A field with more is not counted, because nearly every span has a different
/// value.
pub(super) const MAX_GROUPS_PER_FIELD: usize = 1 << 15;

/// A group counts as one more group for each multiple of this key size. Otherwise stack traces would exhaust memory
/// before they reach the limit.
const BYTES_PER_GROUP: usize = 512;

/// Returns how much the group with this key counts toward the per-field limit.
pub(super) fn group_cost(key: &[u8]) -> usize {
    1 + key.len() / BYTES_PER_GROUP
}

/// Returns the key prefix of a field, or `None` if the column is never counted.
fn field_prefix(column: &Column) -> Option<Vec<u8>> {
    let mut field = Vec::new();
    DifferencesQuery::write_field(Some(column), &mut field).then_some(field)
}

/// The value counts of one thread.
pub(super) struct FieldCounts {
    groups: AggregateGroups,
    initial_states: [State; 1],
    /// The total group cost of each field, by key prefix.
    field_costs: HashMap<Vec<u8>, usize>,
    dropped_fields: HashSet<Vec<u8>>,
    tracked_fields: Option<Arc<[TrackedFieldValues]>>,
    reserved_bytes: usize,
    adopted_bytes: usize,
}

impl FieldCounts {
    pub(super) fn new(query: &DifferencesQuery) -> Self {
        Self {
            groups: query.empty_groups(),
            initial_states: [DifferencesQuery::initial_state()],
            field_costs: HashMap::new(),
            dropped_fields: HashSet::new(),
            tracked_fields: None,
            reserved_bytes: 0,
            adopted_bytes: 0,
        }
    }

    /// Creates a counter for `tracked_fields` only, or for all fields if that is `None`.
    pub(super) fn with_tracked_fields(
        query: &DifferencesQuery,
        tracked_fields: Option<Arc<[TrackedFieldValues]>>,
    ) -> Self {
        Self {
            tracked_fields,
            ..Self::new(query)
        }
    }

    pub(super) fn groups(&self) -> &AggregateGroups {
        &self.groups
    }

    /// Adds to the total number of spans with this key suffix, regardless of their fields.
    pub(super) fn add_spans(&mut self, suffix: &[u8], spans: u64) {
        let mut key = Vec::new();
        DifferencesQuery::write_field(None, &mut key);
        GroupKeyValue::Missing.write(&mut key);
        key.extend_from_slice(suffix);
        self.add_count(&key, spans);
    }

    /// Adds one source's counts for a field, multiplied by `weight`.
    pub(super) fn add(&mut self, column: &Column, tally: &FieldTally, suffixes: &KeyList, weight: u32) {
        if let Some(field) = field_prefix(column) {
            self.add_up_to(usize::MAX, &field, tally, suffixes, weight);
        }
    }

    /// Like `add`, but drops the field once it has too many distinct values.
    pub(super) fn add_unless_too_many(&mut self, column: &Column, tally: &FieldTally, suffixes: &KeyList, weight: u32) {
        let Some(field) = field_prefix(column).filter(|field| !self.dropped_fields.contains(field)) else {
            return;
        };
        let previous_cost = self.field_costs.get(&field).copied().unwrap_or_default();
        let cost =
            previous_cost + self.add_up_to(MAX_GROUPS_PER_FIELD - previous_cost, &field, tally, suffixes, weight);
        if cost > MAX_GROUPS_PER_FIELD {
            _ = self.dropped_fields.insert(field)
        } else {
            _ = self.field_costs.insert(field, cost)
        }
    }

    /// Adds the counts and returns the cost of the new groups. Stops as soon as that cost exceeds `max_cost`.
    fn add_up_to(
        &mut self,
        max_cost: usize,
        field: &[u8],
        tally: &FieldTally,
        suffixes: &KeyList,
        weight: u32,
    ) -> usize {
        let mut key = field.to_vec();
        let mut added_cost = 0;
        for pair in &tally.entries {
            key.truncate(field.len());
            key.extend_from_slice(tally.values.get(pair.value as usize));
            key.extend_from_slice(suffixes.get(pair.suffix as usize));
            let before = self.groups.len();
            self.add_count(&key, u64::from(pair.spans) * u64::from(weight));
            added_cost += (self.groups.len() - before) * group_cost(&key);
            if added_cost > max_cost {
                break;
            }
        }
        added_cost
    }

    /// Marks a field as having too many distinct values.
    pub(super) fn drop_field(&mut self, column: &Column) {
        self.dropped_fields.extend(field_prefix(column));
    }

    fn add_count(&mut self, key: &[u8], spans: u64) {
        let group_index = self.groups.get_or_insert(key, &self.initial_states);
        let state = self.groups.states_mut(0).and_then(|states| states.get_mut(group_index));
        if let Some(StateMut::Count(count)) = state {
            count.add(spans);
        }
    }

    /// Multiplies all counts so far by `weight`.
    pub(super) fn scale(&mut self, weight: u32) {
        self.groups.scale(weight);
    }

    /// Takes ownership of memory that another counter has reserved.
    pub(super) fn adopt_reservation(&mut self, reserved: usize) {
        self.adopted_bytes += reserved;
    }

    pub(super) fn merge(&mut self, other: Self) -> Result<(), QueryError> {
        self.reserved_bytes += other.reserved_bytes;
        self.dropped_fields.extend(other.dropped_fields);
        for (field, cost) in other.field_costs {
            *self.field_costs.entry(field).or_default() += cost;
        }
        self.groups.merge_yielding(other.groups, &mut maybe_yield)
    }

    /// Drops the fields that exceed the limit only after the groups of all threads have been merged.
    fn recheck_merged_fields(&mut self) {
        let over_limit = self
            .field_costs
            .drain()
            .filter(|(_, cost)| *cost > MAX_GROUPS_PER_FIELD);
        let mut costs: HashMap<Vec<u8>, usize> = over_limit.map(|(field, _)| (field, 0)).collect();
        if costs.is_empty() {
            return;
        }
        let mut field = Vec::new();
        for group in 0..self.groups.len() {
            field.clear();
            let mut key = self.groups.key(group);
            key.next().unwrap_or(GroupKeyValue::Missing).write(&mut field);
            if let Some(cost) = costs.get_mut(&field) {
                key.for_each(|value| value.write(&mut field));
                *cost += group_cost(&field);
            }
        }
        let over_limit = costs.into_iter().filter(|(_, cost)| *cost > MAX_GROUPS_PER_FIELD);
        self.dropped_fields.extend(over_limit.map(|(field, _)| field));
    }

    /// Replaces the groups of each dropped field with one marker group. Call this once, after all sources have been
    /// counted.
    pub(super) fn remove_dropped_fields(&mut self) {
        self.recheck_merged_fields();
        if self.dropped_fields.is_empty() {
            return;
        }
        let mut field = Vec::new();
        let is_kept = |group: &usize| {
            field.clear();
            let first = self.groups.key(*group).next();
            first.unwrap_or(GroupKeyValue::Missing).write(&mut field);
            !self.dropped_fields.contains(&field)
        };
        let kept: Vec<usize> = (0..self.groups.len()).filter(is_kept).collect();
        self.groups = self.groups.select(&kept);
        for mut key in std::mem::take(&mut self.dropped_fields) {
            DifferencesQuery::write_too_many(&mut key);
            self.add_count(&key, 0);
        }
    }

    /// Returns the groups and the number of bytes reserved for them.
    pub(super) fn into_groups(self) -> (AggregateGroups, usize) {
        (self.groups, self.reserved_bytes + self.adopted_bytes)
    }
}

impl FieldCounter for FieldCounts {
    fn add_totals(&mut self, suffixes: &CodedColumn) {
        let spans = grouping::count_by_group(&suffixes.codes, suffixes.values.len());
        for (suffix, spans) in suffixes.values.iter().zip(spans) {
            self.add_spans(suffix, spans);
        }
    }

    fn has_too_many_values(&self, column: &Column) -> bool {
        field_prefix(column).is_some_and(|field| self.dropped_fields.contains(&field))
    }

    fn add_field(&mut self, column: &Column, tally: &FieldTally, suffixes: &KeyList) {
        match TrackedFieldValues::tracked_values(self.tracked_fields.clone().as_deref(), column) {
            None => {}
            Some(None) => self.add_unless_too_many(column, tally, suffixes, 1),
            Some(Some(tracked_values)) => {
                self.add(column, &tally.restrict_to(tracked_values, suffixes.len()), suffixes, 1)
            }
        }
    }

    fn update_reservation(&mut self, context: &QueryContext) -> Result<(), QueryError> {
        let bytes = self.groups.shallow_bytes();
        if let Some(additional) = bytes.checked_sub(self.reserved_bytes) {
            wait_for_room(additional)?;
            self.reserved_bytes = bytes;
            context.reserve(additional, "counting the values of all fields")?;
        }
        Ok(())
    }
}
