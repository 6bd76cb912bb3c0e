//! Merges groups that are computed slice by slice, and accounts for their memory as an aggregation does.

use super::accumulator::GroupAccumulator;
use common_plan::contract::{QueryContext, QueryError};
use common_plan::query::AggregateGroups;

/// The merged groups of the slices processed so far.
pub(in crate::leaf) struct MergedGroups(GroupAccumulator);

impl MergedGroups {
    /// `empty` is the result for an input without spans.
    pub(in crate::leaf) fn new(empty: AggregateGroups) -> Self {
        // Groups are only merged in, so no initial states are needed.
        Self(GroupAccumulator::with_groups(empty, Vec::new()))
    }

    /// Merges `groups` into the total. The caller must release its own reservation for them.
    pub(in crate::leaf) fn add(&mut self, groups: AggregateGroups, context: &QueryContext) -> Result<(), QueryError> {
        self.0.merge(GroupAccumulator::with_groups(groups, Vec::new()))?;
        self.0.update_reservation(context)
    }

    /// Returns the groups and the number of bytes reserved for them.
    pub(in crate::leaf) fn into_groups(self) -> (AggregateGroups, usize) {
        self.0.into_groups()
    }
}
