//! The row range and the span counts per minute of each slot in a block. Rows are sorted by trace hash and a slot is
//! the top bits of that hash, so the rows of a slot are contiguous.

use crate::rows::RowSet;
use common_cluster::{Slot, SlotSet};
use common_model::ids::TraceId;
use std::ops::Range;

/// The slots in which one tenant has rows, in ascending order, with the end of each slot's rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SlotRows {
    /// Total number of slots.
    slot_count: u16,
    first_row: u32,
    /// Each slot with the end (exclusive) of its rows.
    ends: Box<[(Slot, u32)]>,
}

/// The rows of a source that belong to a set of slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotRowSelection {
    Nothing,
    All,
    Some(RowSet),
}

impl SlotRows {
    /// Builds the ranges from each trace's id and end row, in block order.
    pub(super) fn new(slot_count: u16, first_row: u32, traces: impl Iterator<Item = (TraceId, u32)>) -> Self {
        let mut ends: Vec<(Slot, u32)> = Vec::new();
        for (trace, end) in traces {
            let slot = Slot::for_trace(trace, slot_count);
            match ends.last_mut() {
                Some((last, rows)) if *last == slot => *rows = end,
                _ => ends.push((slot, end)),
            }
        }
        Self {
            slot_count,
            first_row,
            ends: ends.into(),
        }
    }

    /// Returns the rows whose slot is in `set`. `rows` is the block's row count.
    pub(super) fn select(&self, set: &SlotSet, rows: u32) -> SlotRowSelection {
        let mut ranges: Vec<Range<u32>> = Vec::new();
        let mut begin = self.first_row;
        for (slot, end) in &self.ends {
            if set.contains(*slot) {
                match ranges.last_mut().filter(|last| last.end == begin) {
                    Some(last) => last.end = *end,
                    None => ranges.push(begin..*end),
                }
            }
            begin = *end;
        }
        match ranges.as_slice() {
            [] => SlotRowSelection::Nothing,
            [all] if *all == (self.first_row..begin) => SlotRowSelection::All,
            ranges => {
                let mut out = RowSet::empty(rows);
                ranges.iter().for_each(|range| out.insert_range(range.clone()));
                SlotRowSelection::Some(out)
            }
        }
    }

    /// Returns the total number of slots.
    pub(super) fn slot_count(&self) -> u16 {
        self.slot_count
    }

    /// Returns the non-empty slots in ascending order, each with the end (exclusive) of its rows.
    pub(super) fn ends(&self) -> &[(Slot, u32)] {
        &self.ends
    }

    /// Memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.ends)
    }
}

/// The span counts of one tenant by slot and minute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SlotMinutes {
    /// Total number of slots.
    pub(super) slot_count: u16,
    /// For each non-empty slot, one count per minute that the header lists.
    pub(super) counts: Box<[u32]>,
}

impl SlotMinutes {
    /// Memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.counts)
    }
}
