//! Keeps the service graph from counting a retry that is stored after the search for [duplicates](super::duplicates).
//!
//! The nodes leave out the spans that this search would have seen, had they been stored. They arrived during the query,
//! which therefore need not include them. Repeating the query instead would not end while a client replays its queue.

use super::crossing::{TraceList, listed_by_others, listed_starts, trace_count, traces_per_part_in_budget};
use super::parts::{ListingScope, SplitParts};
use crate::query::cluster::extent_reader::FanoutContext;
use common_plan::query::parts::{HiddenSpans, HiddenTraces};

/// Limits on what one part adds to a plan. The search begins with the newest overlap, where retries are most likely.
const MAX_TRACES_PER_PART: usize = 1 << 15;
const MAX_ENTRIES_PER_PART: usize = 8;

/// The spans that each part leaves out.
#[derive(Default)]
pub(super) struct LateRetries {
    hidden: Vec<Vec<HiddenSpans>>,
    max_traces_per_part: usize,
}

impl LateRetries {
    pub(super) fn new(fanout: &FanoutContext, split: &SplitParts) -> Self {
        Self {
            hidden: vec![Vec::new(); split.parts.len()],
            max_traces_per_part: traces_per_part_in_budget(fanout, split).min(MAX_TRACES_PER_PART),
        }
    }

    /// Adds an overlap. `lists` has all traces in `scopes`, and those that another part has must count as crossing.
    pub(super) fn add_overlap(&mut self, split: &SplitParts, scopes: &[ListingScope], lists: &[TraceList]) {
        let listings = scopes.iter().zip(lists);
        for ((part, hidden), (scope, list)) in split.parts.iter().zip(&mut self.hidden).zip(listings) {
            let mut added = Vec::from_iter(list.unlisted_spans(part, scope));
            let listed_elsewhere = listed_by_others(split, lists, TraceList::all, part);
            if !listed_elsewhere.is_empty() {
                added.push(HiddenSpans {
                    starts: listed_starts(lists),
                    traces: HiddenTraces::Listed(listed_elsewhere),
                });
            }
            if hidden.len() + added.len() <= MAX_ENTRIES_PER_PART
                && trace_count(hidden) + trace_count(&added) <= self.max_traces_per_part
            {
                hidden.extend(added);
            }
        }
    }

    /// Returns the spans that the read with this index leaves out.
    pub(super) fn hidden_spans(&self, split: &SplitParts, read: usize) -> Vec<HiddenSpans> {
        let parts = split.parts.iter().zip(&self.hidden);
        let own_parts = parts.filter(|(part, _)| part.read == read);
        own_parts.flat_map(|(_, hidden)| hidden).cloned().collect()
    }
}
