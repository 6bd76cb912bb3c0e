//! Picks one span per group. Column values determine the candidate rows, and only those are read in full.

use super::accumulator::FunctionStates;
use super::columns::DisplayValue;
use super::grouping::{GroupAssignment, NO_GROUP};
use super::update::FunctionUpdate;
use crate::leaf::rows::SourceReader;
use common_plan::contract::QueryContext;
use common_plan::query::double_text;
use common_plan::query::natural_order::OrderKey;
use common_plan::query::states::{MinOrMax, PickStrategy, StateMut};
use common_plan::schedule::maybe_yield;
use vtstorage_disk::error::StorageError;
use vtstorage_format::rows::RowSet;

/// A row that may become the picked span of its group.
pub(super) struct PickCandidate {
    /// The position of the row among the matched rows.
    position: usize,
    group: usize,
    key: OrderKey,
}

/// The value by which a row is ranked. Most values are integers, which are cheap to compare.
#[derive(Clone)]
enum PickValue {
    Int(i64),
    Other(OrderKey),
}

impl PickValue {
    fn from_display_value(displayed: DisplayValue<'_>) -> Option<Self> {
        Some(match displayed {
            DisplayValue::Missing => return None,
            DisplayValue::Int(int) => Self::Int(int),
            DisplayValue::Double(double) => Self::Other(OrderKey::new(&double_text(double).into())),
            DisplayValue::Text(text) => Self::Other(OrderKey::new(&text.into())),
        })
    }

    fn order_key(&self) -> OrderKey {
        match self {
            Self::Int(int) => OrderKey::integer(*int),
            Self::Other(key) => key.clone(),
        }
    }

    /// True if this value beats `other` as the minimum or maximum, depending on `direction`.
    fn is_better(&self, other: &Self, direction: MinOrMax) -> bool {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => direction.prefers(a.cmp(b)),
            _ => direction.prefers(self.order_key().cmp(&other.order_key())),
        }
    }
}

/// Returns the best row of each of the source's groups, if it beats the span picked so far.
pub(super) fn find_candidates<A: GroupAssignment>(
    update: &FunctionUpdate<'_, A>,
    strategy: PickStrategy,
    states: &mut FunctionStates<'_>,
) -> Vec<PickCandidate> {
    let mut best: Vec<Option<(usize, PickValue)>> = vec![None; update.counts.len()];
    match strategy {
        PickStrategy::Any => {
            for position in 0..update.columns.matched.len {
                if let Some(best @ None) = best.get_mut(update.assignment.group(position) as usize) {
                    *best = Some((position, PickValue::Other(OrderKey::Empty)));
                }
            }
        }
        PickStrategy::By(direction) => {
            let column = update.function.columns.first();
            if let Some(data) = column.and_then(|column| update.columns.get(*column)) {
                data.for_each_display_value(update.columns.matched, |position, displayed| {
                    let group = update.assignment.group(position);
                    let (Some(value), true) = (PickValue::from_display_value(displayed), group != NO_GROUP) else {
                        return;
                    };
                    if let Some(best) = best.get_mut(group as usize)
                        && best.as_ref().is_none_or(|(_, best)| value.is_better(best, direction))
                    {
                        *best = Some((position, value));
                    }
                });
            }
        }
    }
    let found = best.into_iter().enumerate().filter_map(|(group, best)| {
        let (position, value) = best?;
        let key = value.order_key();
        let is_improvement = matches!(states.get(group), Some(StateMut::PickedSpan(state)) if state.would_pick(&key));
        is_improvement.then_some(PickCandidate { position, group, key })
    });
    found.collect()
}

/// Number of spans read at a time.
const SPANS_PER_READ: usize = 256;

/// Reads the candidates' spans into the states. `rows` are the matched rows. The spans' memory is reserved until the
/// states own it.
pub(super) fn read_candidates(
    mut candidates: Vec<PickCandidate>,
    reader: &mut SourceReader<'_, '_>,
    rows: &RowSet,
    states: &mut FunctionStates<'_>,
    context: &QueryContext,
) -> Result<(), StorageError> {
    let mut reserved = 0;
    candidates.sort_unstable_by_key(|candidate| candidate.position);
    let mut rows_by_position = rows.iter().enumerate();
    while !candidates.is_empty() {
        maybe_yield()?;
        let rest = candidates.split_off(candidates.len().min(SPANS_PER_READ));
        let row = |candidate: &PickCandidate| rows_by_position.find(|(position, _)| *position == candidate.position);
        let rows_to_read: Vec<u32> = candidates.iter().filter_map(row).map(|(_, row)| row).collect();
        let (spans, bytes) = reader.spans(&rows_to_read)?;
        reserved += bytes;
        context.reserve(bytes, "picking spans")?;
        let bytes = bytes / spans.len().max(1);
        for (candidate, span) in candidates.into_iter().zip(spans) {
            if let Some(StateMut::PickedSpan(state)) = states.get(candidate.group) {
                state.offer(candidate.key, span, bytes);
            }
        }
        candidates = rest;
    }
    context.release(reserved);
    Ok(())
}
