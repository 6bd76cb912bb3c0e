//! The states of groups, across sources.

use super::grouping::Grouping;
use super::prepared::Aggregation;
use crate::engine::error::StorageError;
use common::contract::{QueryContext, QueryError};
use common::query::states::{State, StateList, StateMut};
use common::query::{Groups, exceeds_soft_limit};
use common::schedule::give_way;

/// What one thread knows of the groups that it has seen.
pub(super) struct Accumulator {
    groups: Groups,
    /// The states of a group without spans
    fresh: Vec<State>,
    /// Bytes that states held beyond their own size when they were last measured
    inner: usize,
    /// Spans that were added since
    unmeasured: usize,
    /// The value of `inner` after the last compaction
    compacted: usize,
    /// Bytes that are reserved with the query
    reserved: usize,
}

/// The states of one function in some groups.
pub(super) struct States<'a> {
    all: Option<&'a mut StateList>,
    places: &'a [usize],
}

impl States<'_> {
    /// The state of a group of the source.
    #[inline]
    pub(super) fn get(&mut self, group: usize) -> Option<StateMut<'_>> {
        self.all.as_mut()?.get_mut(*self.places.get(group)?)
    }
}

impl Accumulator {
    pub(super) fn new(what: &Aggregation) -> Self {
        Self::of(what.query.empty_groups(), what.query.new_states())
    }

    /// Begins with these groups. `fresh` are the states of a group without spans.
    pub(super) fn of(groups: Groups, fresh: Vec<State>) -> Self {
        Self {
            groups,
            fresh,
            inner: 0,
            unmeasured: 0,
            compacted: 0,
            reserved: 0,
        }
    }

    /// The place of the group with this key.
    pub(super) fn place(&mut self, key: &[u8]) -> usize {
        self.groups.place(key, &self.fresh)
    }

    /// The places of a source's groups. Those without rows have none.
    pub(super) fn places(&mut self, grouping: &Grouping) -> Vec<usize> {
        let groups = grouping.keys.iter().zip(&grouping.counts);
        let used = groups.filter(|(_, count)| **count > 0).map(|(key, _)| key);
        let places = self.groups.places(used, &self.fresh);
        if places.len() == grouping.len() {
            return places;
        }
        let mut places = places.into_iter();
        let place = |count: &u64| if *count > 0 { places.next() } else { None };
        let all = grouping.counts.iter().map(place);
        all.map(|place| place.unwrap_or(usize::MAX)).collect()
    }

    /// The states of function number `function` in the groups that lie at `places`.
    pub(super) fn states<'a>(&'a mut self, function: usize, places: &'a [usize]) -> States<'a> {
        let all = self.groups.states_mut(function);
        States { all, places }
    }

    /// Adds what `add` adds to an accumulator, so many times.
    pub(super) fn add_scaled(
        &mut self,
        weight: u32,
        add: impl FnOnce(&mut Self) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if weight == 1 {
            return add(self);
        }
        let mut once = Self::of(self.groups.pick(&[]), self.fresh.clone());
        add(&mut once)?;
        once.groups.scale(weight);
        Ok(self.merge(once)?)
    }

    /// Notes that states have seen so many spans more.
    pub(super) fn added(&mut self, spans: usize) {
        self.unmeasured = self.unmeasured.saturating_add(spans);
    }

    /// Adjusts the reservation to the memory that is used now. Compacts the groups first if the query is short of memory.
    pub(super) fn account(&mut self, context: &QueryContext) -> Result<(), QueryError> {
        // Measuring all states after each of many sources would take longer than adding to them.
        if self.unmeasured >= self.groups.len() {
            self.inner = self.groups.inner_bytes();
            self.unmeasured = 0;
        }
        // A compaction reads all exact values. Waiting for 25 % of growth keeps its cost proportional to the values added.
        let has_grown = self.inner > self.compacted + self.compacted / 4;
        if has_grown && exceeds_soft_limit(context, self.bytes().saturating_sub(self.reserved)) {
            self.groups.compact_by_turns(&mut give_way)?;
            self.inner = self.groups.inner_bytes();
            self.compacted = self.inner;
        }
        let bytes = self.bytes();
        let before = std::mem::replace(&mut self.reserved, bytes);
        match bytes.checked_sub(before) {
            Some(more) => context.reserve(more, "grouping spans")?,
            None => context.release(before - bytes),
        }
        Ok(())
    }

    /// The memory of the groups, as last measured.
    pub(super) fn bytes(&self) -> usize {
        self.groups.own_bytes() + self.inner
    }

    /// Adds what another thread knows.
    pub(super) fn merge(&mut self, other: Self) -> Result<(), QueryError> {
        self.reserved += other.reserved;
        self.unmeasured = usize::MAX;
        self.compacted = self.compacted.max(other.compacted);
        self.groups.merge_by_turns(other.groups, &mut give_way)
    }

    pub(super) fn groups(&self) -> &Groups {
        &self.groups
    }

    pub(super) fn groups_mut(&mut self) -> &mut Groups {
        &mut self.groups
    }

    /// The groups, and how much memory is reserved.
    pub(super) fn into_groups(self) -> (Groups, usize) {
        (self.groups, self.reserved)
    }
}
