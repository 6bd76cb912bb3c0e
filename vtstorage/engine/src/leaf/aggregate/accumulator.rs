//! Accumulates the aggregate states of groups across sources, and accounts for their memory.

use super::grouping::RowGrouping;
use super::prepared::PreparedAggregation;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::states::{State, StateList, StateMut, Uniq};
use common_plan::query::{AggregateGroups, exceeds_soft_limit};
use common_plan::schedule::{maybe_yield, wait_for_room};
use vtstorage_disk::error::StorageError;

/// The groups that one thread has seen, with their states.
pub(super) struct GroupAccumulator {
    groups: AggregateGroups,
    /// The states of an empty group.
    initial_states: Vec<State>,
    /// Heap memory of the states at the last measurement, in bytes.
    heap_bytes: usize,
    /// Number of spans added since the last measurement.
    unmeasured_spans: usize,
    /// The value of `heap_bytes` after the last compaction.
    compacted_heap_bytes: usize,
    /// Bytes reserved from the query's memory budget.
    reserved_bytes: usize,
}

/// The states of one function, addressed by the group numbers of one source.
pub(super) struct FunctionStates<'a> {
    states: Option<&'a mut StateList>,
    group_indexes: &'a [usize],
}

impl FunctionStates<'_> {
    /// Returns the state of one of the source's groups.
    #[inline]
    pub(super) fn get(&mut self, group: usize) -> Option<StateMut<'_>> {
        self.states.as_mut()?.get_mut(*self.group_indexes.get(group)?)
    }
}

impl GroupAccumulator {
    pub(super) fn new(aggregation: &PreparedAggregation) -> Self {
        Self::with_groups(aggregation.query.empty_groups(), aggregation.query.new_states())
    }

    /// Creates an accumulator that starts with `groups`. `initial_states` are the states of an empty group.
    pub(super) fn with_groups(groups: AggregateGroups, initial_states: Vec<State>) -> Self {
        Self {
            groups,
            initial_states,
            heap_bytes: 0,
            unmeasured_spans: 0,
            compacted_heap_bytes: 0,
            reserved_bytes: 0,
        }
    }

    /// Returns an accumulator for the same query, without any groups.
    pub(super) fn empty_copy(&self) -> Self {
        Self::with_groups(self.groups.select(&[]), self.initial_states.clone())
    }

    /// Returns the index of the group with this key, and inserts the group if it is new.
    pub(super) fn get_or_insert_group(&mut self, key: &[u8]) -> usize {
        self.groups.get_or_insert(key, &self.initial_states)
    }

    /// Maps each group of a source to its index in the accumulator, inserting new groups. Groups without rows map to
    /// `usize::MAX`.
    pub(super) fn get_or_insert_groups(&mut self, grouping: &RowGrouping) -> Vec<usize> {
        let groups = grouping.keys.iter().zip(&grouping.counts);
        let used = groups.filter(|(_, count)| **count > 0).map(|(key, _)| key);
        let group_indexes = self.groups.get_or_insert_many(used, &self.initial_states);
        if group_indexes.len() == grouping.len() {
            return group_indexes;
        }
        let mut group_indexes = group_indexes.into_iter();
        let next_index = |count: &u64| if *count > 0 { group_indexes.next() } else { None };
        let indexes = grouping.counts.iter().map(next_index);
        indexes.map(|index| index.unwrap_or(usize::MAX)).collect()
    }

    /// Returns the states of the function with index `function` for the groups at `group_indexes`.
    pub(super) fn states<'a>(&'a mut self, function: usize, group_indexes: &'a [usize]) -> FunctionStates<'a> {
        let states = self.groups.states_mut(function);
        FunctionStates { states, group_indexes }
    }

    /// Runs `add` and counts everything it adds `weight` times.
    pub(super) fn add_scaled(
        &mut self,
        weight: u32,
        add: impl FnOnce(&mut Self) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if weight == 1 {
            return add(self);
        }
        let mut unscaled = self.empty_copy();
        add(&mut unscaled)?;
        unscaled.groups.scale(weight);
        Ok(self.merge(unscaled)?)
    }

    /// Records that `span_count` more spans were added to the states.
    pub(super) fn record_added_spans(&mut self, span_count: usize) {
        self.unmeasured_spans = self.unmeasured_spans.saturating_add(span_count);
    }

    /// Adjusts the reservation to the current memory usage. Compacts the groups first if the query is low on memory.
    pub(super) fn update_reservation(&mut self, context: &QueryContext) -> Result<(), QueryError> {
        // Measuring all states after every source would take longer than updating them.
        if self.unmeasured_spans >= self.groups.len() {
            self.heap_bytes = self.groups.state_heap_bytes();
            self.unmeasured_spans = 0;
        }
        // A compaction reads all exact values. Waiting for 25 % of growth keeps its cost proportional to the values
        // added.
        let has_grown = self.heap_bytes > self.compacted_heap_bytes + self.compacted_heap_bytes / 4;
        if has_grown && exceeds_soft_limit(context, self.memory_bytes().saturating_sub(self.reserved_bytes)) {
            self.groups.compact_yielding(&mut maybe_yield)?;
            self.heap_bytes = self.groups.state_heap_bytes();
            self.compacted_heap_bytes = self.heap_bytes;
        }
        let bytes = self.memory_bytes();
        wait_for_room(bytes.saturating_sub(self.reserved_bytes))?;
        let previous_bytes = std::mem::replace(&mut self.reserved_bytes, bytes);
        match bytes.checked_sub(previous_bytes) {
            Some(additional) => context.reserve(additional, "grouping spans")?,
            None => context.release(previous_bytes - bytes),
        }
        Ok(())
    }

    /// Returns the memory used by the groups, as last measured.
    pub(super) fn memory_bytes(&self) -> usize {
        self.groups.shallow_bytes() + self.heap_bytes
    }

    /// Merges another thread's accumulator into this one.
    pub(super) fn merge(&mut self, other: Self) -> Result<(), QueryError> {
        self.reserved_bytes += other.reserved_bytes;
        self.unmeasured_spans = usize::MAX;
        self.compacted_heap_bytes = self.compacted_heap_bytes.max(other.compacted_heap_bytes);
        self.groups.merge_yielding(other.groups, &mut maybe_yield)
    }

    /// True if all functions are distinct counts that have reached their limit in the first group.
    pub(super) fn has_reached_limits(&self) -> bool {
        let is_full = |function: usize| match self.groups.states(function) {
            Some(StateList::Uniq(states)) => states.first().is_some_and(Uniq::is_full),
            _ => false,
        };
        !self.initial_states.is_empty() && (0..self.initial_states.len()).all(is_full)
    }

    pub(super) fn groups(&self) -> &AggregateGroups {
        &self.groups
    }

    /// Returns the groups and the number of bytes reserved for them.
    pub(super) fn into_groups(self) -> (AggregateGroups, usize) {
        (self.groups, self.reserved_bytes)
    }
}
