//! Merges groups that are computed slice by slice, and accounts for their memory as an aggregation does.

use super::accumulator::Accumulator;
use common::contract::{QueryContext, QueryError};
use common::query::Groups;

/// The groups of the slices so far.
pub(in crate::leaf) struct MergedGroups(Accumulator);

impl MergedGroups {
    /// `empty` are the groups of no spans.
    pub(in crate::leaf) fn new(empty: Groups) -> Self {
        // Groups are only merged in, so no fresh states are needed.
        Self(Accumulator::of(empty, Vec::new()))
    }

    /// The caller releases what it has reserved for `groups`.
    pub(in crate::leaf) fn add(&mut self, groups: Groups, context: &QueryContext) -> Result<(), QueryError> {
        self.0.merge(Accumulator::of(groups, Vec::new()))?;
        self.0.account(context)
    }

    /// The groups, and how much memory is reserved for them.
    pub(in crate::leaf) fn into_groups(self) -> (Groups, usize) {
        self.0.into_groups()
    }
}
