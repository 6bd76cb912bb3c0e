//! Rules traces out by how their spans are related, without reading them whole. Most traces lie in one block, where a span knows
//! the row of its parent: there conditions are looked at for all traces together, column by column.

use crate::engine::block::BlockRows;
use crate::engine::error::StorageError;
use crate::engine::rows::{Loaded, RowSet, RowSource as _, Values};
use crate::leaf::filter::RowFilter;
use crate::leaf::query::Query;
use common::contract::QueryError;
use common::ids::{SpanId, TenantId};
use common::query::traces::{Choice, Keep, Relation, Stage, candidates};
use common::query::{Column, Filter, SpanField};
use common::schedule::give_way;
use std::ops::Range;

/// Spans with more ancestors are taken to have any.
const MAX_DEPTH: usize = 64;

/// Which spans may be left after the stages of a query, of traces that are known whole.
pub(super) struct Kinship(Vec<Possible>);

/// A [`Choice`], or something that chooses no fewer spans.
enum Possible {
    Spans(RowFilter),
    Stages(Vec<Possible>),
    /// Those of both, of traces that have some of each
    Both(Box<(Possible, Possible)>),
    Either(Box<(Possible, Possible)>),
    Related(Relation, Keep, Box<(Possible, Possible)>),
}

impl Kinship {
    /// `None` where the stages do not ask for it. Fails on a bad regular expression.
    pub(super) fn new(filter: &Filter, stages: &[Stage]) -> Result<Option<Self>, QueryError> {
        if !asks(stages) {
            return Ok(None);
        }
        let mut all = vec![Possible::of_spans(filter)?];
        all.extend(Possible::of_stages(stages)?);
        Ok(Some(Self(all)))
    }

    /// Whether each trace would not be found if it had no other spans than these rows.
    pub(super) fn rules_out(
        &self,
        query: &Query,
        rows: &mut BlockRows<'_>,
        traces: &[Range<u32>],
    ) -> Result<Vec<bool>, StorageError> {
        let mut all = RowSet::empty(rows.rows());
        traces.iter().for_each(|trace| all.insert_range(trace.clone()));
        let parents = parents(rows)?;
        let mut family = Family {
            rows,
            tenant: query.tenant(),
            traces,
            parents,
        };
        let left = family.after(&self.0, all)?;
        let mut hopeless: Vec<bool> = traces.iter().map(|trace| !left.has_any(trace)).collect();
        // Where spans share an id, only the whole order of the trace tells which of them is the parent.
        let ids = family.ids()?;
        let mut of_trace: Vec<SpanId> = Vec::new();
        for (trace, is_hopeless) in traces.iter().zip(&mut hopeless).filter(|(_, hopeless)| **hopeless) {
            of_trace.clear();
            of_trace.extend(ids.get(trace.start as usize..trace.end as usize).unwrap_or_default());
            of_trace.sort_unstable();
            *is_hopeless = of_trace.is_sorted_by(|a, b| a < b);
        }
        Ok(hopeless)
    }
}

/// Whether any stage relates spans to others, so that some spans are not chosen for want of others.
fn asks(stages: &[Stage]) -> bool {
    fn relates(choice: &Choice) -> bool {
        match choice {
            Choice::Spans(_) => false,
            Choice::Stages(stages) => asks(stages),
            Choice::Both(_) => true,
            Choice::Either(sides) => relates(&sides.0) || relates(&sides.1),
            Choice::Related { keep, sides, .. } => *keep != Keep::Unrelated || relates(&sides.1),
        }
    }
    stages
        .iter()
        .any(|stage| matches!(stage, Stage::Choose(choice) if relates(choice)))
}

impl Possible {
    fn of_spans(filter: &Filter) -> Result<Self, QueryError> {
        Ok(Self::Spans(RowFilter::compile(&candidates(filter, &[]))?))
    }

    /// Other stages than choices may leave all spans.
    fn of_stages(stages: &[Stage]) -> Result<Vec<Self>, QueryError> {
        let choices = stages.iter().filter_map(|stage| match stage {
            Stage::Choose(choice) => Some(choice),
            Stage::GroupBy { .. } | Stage::Merge | Stage::Where { .. } => None,
        });
        choices.map(Self::of).collect()
    }

    fn of(choice: &Choice) -> Result<Self, QueryError> {
        let both = |sides: &(Choice, Choice)| Ok::<_, QueryError>(Box::new((Self::of(&sides.0)?, Self::of(&sides.1)?)));
        Ok(match choice {
            Choice::Spans(filter) => Self::of_spans(filter)?,
            Choice::Stages(stages) => Self::Stages(Self::of_stages(stages)?),
            Choice::Both(sides) => Self::Both(both(sides)?),
            Choice::Either(sides) => Self::Either(both(sides)?),
            Choice::Related { how, keep, sides } => match keep {
                // The more there may be on the left, the less is certain of the right.
                Keep::Unrelated => Self::of(&sides.1)?,
                Keep::Related | Keep::Both => Self::Related(*how, *keep, both(sides)?),
            },
        })
    }
}

/// The spans of some traces in a block, and who is whose parent.
struct Family<'f, 'b> {
    rows: &'f mut BlockRows<'b>,
    tenant: TenantId,
    traces: &'f [Range<u32>],
    /// The parent of each row of the block, or [`NONE`]
    parents: Vec<u32>,
}

/// No row.
const NONE: u32 = u32::MAX;

impl Family<'_, '_> {
    fn after(&mut self, stages: &[Possible], among: RowSet) -> Result<RowSet, StorageError> {
        stages.iter().try_fold(among, |left, stage| self.chosen(stage, &left))
    }

    fn chosen(&mut self, what: &Possible, among: &RowSet) -> Result<RowSet, StorageError> {
        give_way()?;
        Ok(match what {
            Possible::Spans(filter) => filter.narrow(self.rows, self.tenant, among.clone())?,
            Possible::Stages(stages) => self.after(stages, among.clone())?,
            Possible::Either(sides) => {
                let mut all = self.chosen(&sides.0, among)?;
                all.union(&self.chosen(&sides.1, among)?);
                all
            }
            Possible::Both(sides) => {
                let (left, right) = (self.chosen(&sides.0, among)?, self.chosen(&sides.1, among)?);
                let mut both = RowSet::empty(among.rows());
                let traces = self.traces.iter();
                traces
                    .filter(|trace| left.has_any(trace) && right.has_any(trace))
                    .for_each(|trace| both.insert_range((*trace).clone()));
                let mut all = left;
                all.union(&right);
                all.intersect(&both);
                all
            }
            Possible::Related(how, keep, sides) => {
                let (left, right) = (self.chosen(&sides.0, among)?, self.chosen(&sides.1, among)?);
                let mut related = self.related(*how, &left, &right);
                if *keep == Keep::Both {
                    related.union(&self.related(how.mirrored(), &right, &left));
                }
                related
            }
        })
    }

    /// Those of `among` that may be related like that to any of `to`.
    fn related(&self, how: Relation, to: &RowSet, among: &RowSet) -> RowSet {
        let mut found = RowSet::empty(among.rows());
        match how {
            Relation::Child => {
                let is_child = |row: &u32| self.parent(*row).is_some_and(|parent| to.contains(parent));
                among.iter().filter(is_child).for_each(|row| found.insert(row));
            }
            Relation::Descendant => {
                let is_below = |row: &u32| {
                    let above = std::iter::successors(self.parent(*row), |row| self.parent(*row));
                    above
                        .zip(0..)
                        .any(|(row, depth)| to.contains(row) || depth == MAX_DEPTH)
                };
                among.iter().filter(is_below).for_each(|row| found.insert(row));
            }
            Relation::Parent => {
                to.iter()
                    .filter_map(|row| self.parent(row))
                    .for_each(|row| found.insert(row));
                found.intersect(among);
            }
            Relation::Ancestor => {
                for row in to.iter() {
                    let mut above = self.parent(row);
                    // What is above a known one is known, too.
                    while let Some(row) = above.filter(|row| !found.contains(*row)) {
                        found.insert(row);
                        above = self.parent(row);
                    }
                }
                found.intersect(among);
            }
            // They may name a parent that is not stored.
            Relation::Sibling => return among.clone(),
        }
        found
    }

    fn parent(&self, row: u32) -> Option<u32> {
        self.parents.get(row as usize).copied().filter(|parent| *parent != NONE)
    }

    /// The id of each row of the block.
    fn ids(&mut self) -> Result<Vec<SpanId>, StorageError> {
        let count = self.rows.rows();
        let mut ids = vec![SpanId::default(); count as usize];
        let loaded = self
            .rows
            .load(&Column::Field(SpanField::SpanId), &RowSet::of_range(count, 0..count))?;
        if let Some(Loaded {
            rows,
            values: Values::SpanIds(found),
        }) = loaded
        {
            for (row, id) in rows.row_numbers(found.len()).zip(found) {
                if let Some(known) = ids.get_mut(row as usize) {
                    *known = id;
                }
            }
        }
        Ok(ids)
    }
}

/// The parent of each row of a block, or [`NONE`].
fn parents(rows: &mut BlockRows<'_>) -> Result<Vec<u32>, StorageError> {
    let known = rows.parent_places()?;
    let mut ends = known.traces.iter().map(|end| end as u32);
    let (mut start, mut end) = (0, ends.next().unwrap_or(NONE));
    let parent = |(row, place): (u32, u64)| {
        if row >= end {
            (start, end) = (end, ends.next().unwrap_or(NONE));
        }
        match place {
            0 => NONE,
            place => start + place as u32 - 1,
        }
    };
    Ok((0..).zip(known.places.iter()).map(parent).collect())
}
