//! Evaluation of a trace that does not fit into memory.
//!
//! A store splits such a trace by start time into *pieces*, and passes them on in that order. It adds the trace's root,
//! its first span and its last span to each piece, [excluded](super::TraceSpanTable::exclude_from_groups) from the
//! counts. So each piece has the duration and the root of the whole trace, and only conditions that relate or aggregate
//! spans can have a wrong result.

use super::{SpanSelector, SpanSetStage, TraceSummary};
use crate::query::{SpanExpr, SpanFilter, TraceField, TraceOrder};
use std::cmp::Reverse;

/// Limits on the summary of a trace with several pieces, whatever the query asks for.
const MAX_SETS: usize = 100;
const MAX_SPANS_PER_SET: usize = 1_000;

/// The summary of a whole trace, or of its first pieces.
#[derive(Debug)]
pub struct PartialSummary {
    pub(super) summary: TraceSummary,
    /// `None` if no span within the time range has matched so far.
    pub(super) rank: Option<u64>,
    pub(super) order: TraceOrder,
    pub(super) spans_per_set: usize,
}

impl PartialSummary {
    /// Adds the next piece. Returns false if the limits have cut off sets or spans that the query asks for.
    #[must_use]
    pub fn append(&mut self, mut next: Self) -> bool {
        self.rank = self.rank.max(next.rank);
        let mut is_complete = next.summary.sets.len() <= MAX_SETS;
        next.summary.sets.truncate(MAX_SETS);
        self.summary.join(next.summary, usize::MAX);
        is_complete &= self.summary.sets.len() <= MAX_SETS;
        self.summary.sets.truncate(MAX_SETS);
        for set in &mut self.summary.sets {
            if self.order == TraceOrder::Slowest {
                set.spans.sort_by_key(|span| Reverse(span.duration));
            }
            set.spans.truncate(self.spans_per_set);
            is_complete &= set.spans.len() <= MAX_SPANS_PER_SET;
            set.spans.truncate(MAX_SPANS_PER_SET);
        }
        is_complete
    }

    /// Returns the number of spans so far.
    pub fn span_count(&self) -> u64 {
        self.summary.counts().spans
    }

    /// Returns the summary if the trace matches.
    pub fn finish(self) -> Option<TraceSummary> {
        let rank = self.rank?;
        Some(TraceSummary { rank, ..self.summary })
    }
}

impl SpanSetStage {
    /// True if the result for a span can depend on spans in other pieces.
    pub(super) fn crosses_pieces(&self) -> bool {
        match self {
            Self::Select(selector) => selector.crosses_pieces(),
            Self::GroupBy { by, .. } => by.crosses_pieces(),
            Self::Merge => false,
            Self::Where { .. } => true,
        }
    }
}

impl SpanSelector {
    fn crosses_pieces(&self) -> bool {
        match self {
            Self::Spans(filter) => filter.crosses_pieces(),
            Self::Stages(stages) => stages.iter().any(SpanSetStage::crosses_pieces),
            Self::Either(sides) => sides.0.crosses_pieces() || sides.1.crosses_pieces(),
            Self::Both(_) | Self::Related { .. } => true,
        }
    }
}

impl SpanFilter {
    pub(super) fn crosses_pieces(&self) -> bool {
        self.any_expr(SpanExpr::crosses_pieces)
    }
}

impl SpanExpr {
    pub(super) fn crosses_pieces(&self) -> bool {
        match self {
            Self::Trace(TraceField::Duration | TraceField::RootName | TraceField::RootService) => false,
            Self::Trace(_) | Self::Parent(_) | Self::Related(..) => true,
            _ => self.any_operand(Self::crosses_pieces),
        }
    }
}
