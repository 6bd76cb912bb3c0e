//! The state that picks one span per group: an arbitrary one, or the one with the minimum or maximum value in a column.

use super::{MergeableState, MinOrMax};
use crate::query::natural_order::OrderKey;
use common_model::span::Span;
use serde::{Deserialize, Serialize};

/// Determines which span or row of a group is picked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PickStrategy {
    /// The first one seen.
    Any,
    /// The one with the minimum or maximum value.
    By(MinOrMax),
}

impl PickStrategy {
    /// True if a value should replace the best one so far.
    pub fn prefers(self, key: &OrderKey, best: Option<&OrderKey>) -> bool {
        match (best, self) {
            (None, _) => true,
            (Some(_), Self::Any) => false,
            (Some(best), Self::By(direction)) => direction.prefers(key.cmp(best)),
        }
    }
}

/// The span picked so far.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PickedSpan {
    pick: PickStrategy,
    best: Option<PickedCandidate>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct PickedCandidate {
    key: OrderKey,
    /// Exactly one span. It is a list because the wire format encodes lists of spans.
    #[serde(with = "crate::wire::spans")]
    spans: Vec<Span>,
    /// Approximate memory usage of the span.
    bytes: usize,
}

impl PickedSpan {
    /// Creates an empty state.
    pub fn new(pick: PickStrategy) -> Self {
        Self { pick, best: None }
    }

    /// True if a span with this value would be picked. A span without a value is only picked with `PickStrategy::Any`.
    pub fn would_pick(&self, key: &OrderKey) -> bool {
        let has_value = self.pick == PickStrategy::Any || *key != OrderKey::Empty;
        has_value && self.pick.prefers(key, self.best.as_ref().map(|best| &best.key))
    }

    /// Offers a span with the value `key`. `bytes` is its approximate memory usage.
    pub fn offer(&mut self, key: OrderKey, span: Span, bytes: usize) {
        if self.would_pick(&key) {
            let spans = vec![span];
            self.best = Some(PickedCandidate { key, spans, bytes });
        }
    }

    /// Returns the picked span and its value.
    pub fn into_best(self) -> Option<(OrderKey, Span)> {
        let mut best = self.best?;
        Some((best.key, best.spans.pop()?))
    }
}

impl MergeableState for PickedSpan {
    fn scale(&mut self, _: u64) {}

    fn merge(&mut self, other: Self) {
        if let Some(best) = other.best.filter(|best| self.would_pick(&best.key)) {
            self.best = Some(best);
        }
    }

    fn memory_bytes(&self) -> usize {
        self.best.as_ref().map_or(0, |best| size_of::<Span>() + best.bytes)
    }
}
