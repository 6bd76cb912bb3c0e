//! Adds the rows of one source to the states of a function.

use super::accumulator::FunctionStates;
use super::columns::{AggregateColumns, ColumnWithValues, DisplayValue};
use super::grouping::{GroupAssignment, NO_GROUP, PerRowGroups, RowGrouping, SingleGroup, count_by_group};
use super::pick_span::{self, PickCandidate};
use super::prepared::PreparedFunction;
use super::{numbers, uniq};
use common_plan::query::FunctionKind;
use common_plan::query::states::StateMut;
use vtstorage_format::rows::RowSet;

/// Applies one aggregate function to the rows of one source.
pub(super) struct FunctionUpdate<'a, A> {
    pub(super) function: &'a PreparedFunction,
    pub(super) columns: &'a AggregateColumns<'a>,
    /// Maps row positions to groups.
    pub(super) assignment: A,
    /// Number of included rows in each group.
    pub(super) counts: &'a [u64],
}

/// Adds the rows of `grouping`, restricted to `condition` if there is one. Returns the rows that have to be read in
/// full.
pub(super) fn update(
    function: &PreparedFunction,
    columns: &AggregateColumns<'_>,
    grouping: &RowGrouping,
    condition: Option<&RowSet>,
    states: &mut FunctionStates<'_>,
) -> Vec<PickCandidate> {
    macro_rules! with {
        ($assign:expr, $counts:expr) => {
            FunctionUpdate {
                function,
                columns,
                assignment: $assign,
                counts: $counts,
            }
            .run(states)
        };
    }
    match (&grouping.row_groups, condition) {
        (None, None) => with!(SingleGroup, &grouping.counts),
        (Some(row_groups), None) => with!(PerRowGroups(row_groups), &grouping.counts),
        (_, Some(condition)) if function.kind == FunctionKind::Count && function.columns.is_empty() => {
            with!(SingleGroup, &grouping.counts_within(columns.matched, condition))
        }
        (_, Some(condition)) => {
            let included: Vec<bool> = columns.matched.rows.iter().map(|row| condition.contains(row)).collect();
            let (row_groups, counts) = grouping.restrict_to(&included);
            with!(PerRowGroups(&row_groups), &counts)
        }
    }
}

impl<A: GroupAssignment> FunctionUpdate<'_, A> {
    fn run(&self, states: &mut FunctionStates<'_>) -> Vec<PickCandidate> {
        let columns = &self.function.columns;
        match self.function.kind {
            FunctionKind::Count if columns.is_empty() => self.add_counts(self.counts.iter().copied(), states),
            FunctionKind::Count => self.add_counts(self.non_empty_counts().into_iter(), states),
            FunctionKind::CountEmpty => {
                let non_empty = self.non_empty_counts();
                let empty = self
                    .counts
                    .iter()
                    .zip(non_empty)
                    .map(|(total, non_empty)| total.saturating_sub(non_empty));
                self.add_counts(empty, states);
            }
            FunctionKind::SumLen => self.add_counts(self.total_lengths().into_iter(), states),
            FunctionKind::CountUniq { .. } => uniq::update(self, states),
            FunctionKind::Sum
            | FunctionKind::Min
            | FunctionKind::Max
            | FunctionKind::Quantile { .. }
            | FunctionKind::Reserved(_) => {
                for data in columns.iter().filter_map(|column| self.columns.get(*column)) {
                    numbers::update(self, data, states);
                }
            }
            FunctionKind::PickSpan(pick) => return pick_span::find_candidates(self, pick, states),
        }
        Vec::new()
    }

    /// Adds to the count of each group.
    fn add_counts(&self, counts: impl Iterator<Item = u64>, states: &mut FunctionStates<'_>) {
        for (group, count) in counts.enumerate() {
            if let Some(StateMut::Count(state)) = states.get(group) {
                state.add(count);
            }
        }
    }

    /// Returns for each group the number of rows with a non-empty value in at least one of the columns.
    fn non_empty_counts(&self) -> Vec<u64> {
        let mut groups = vec![NO_GROUP; self.columns.matched.len];
        for data in self
            .function
            .columns
            .iter()
            .filter_map(|column| self.columns.get(*column))
        {
            data.for_each_display_value(self.columns.matched, |position, value| {
                if let (false, Some(group)) = (value == DisplayValue::Missing, groups.get_mut(position)) {
                    *group = self.assignment.group(position);
                }
            });
        }
        count_by_group(&groups, self.counts.len())
    }

    /// Returns for each group the total length of the displayed values, in bytes.
    fn total_lengths(&self) -> Vec<u64> {
        let mut lengths = vec![0; self.counts.len()];
        for data in self
            .function
            .columns
            .iter()
            .filter_map(|column| self.columns.get(*column))
        {
            self.for_each_display_value(data, |group, value| {
                if let Some(length) = lengths.get_mut(group) {
                    *length += match value {
                        DisplayValue::Missing => 0,
                        DisplayValue::Int(int) => int
                            .checked_ilog10()
                            .map_or_else(|| int.to_string().len() as u64, |n| u64::from(n) + 1),
                        DisplayValue::Double(double) => common_plan::query::double_text(double).len() as u64,
                        DisplayValue::Text(text) => text.len() as u64,
                    };
                }
            });
        }
        lengths
    }

    /// Calls `visit` with the group and value of each included row.
    pub(super) fn for_each_display_value(
        &self,
        data: ColumnWithValues<'_>,
        mut visit: impl FnMut(usize, DisplayValue<'_>),
    ) {
        data.for_each_display_value(self.columns.matched, |position, value| {
            let group = self.assignment.group(position);
            if group != NO_GROUP {
                visit(group as usize, value);
            }
        });
    }
}
