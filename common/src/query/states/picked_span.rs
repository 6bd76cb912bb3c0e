//! One span of a group: any, or the one with the least or the greatest value of a column.

use super::super::natural_order::OrderKey;
use super::{End, Partial};
use crate::span::Span;
use serde::{Deserialize, Serialize};

/// Which span or row of a group is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pick {
    /// The first that comes.
    Any,
    /// The one whose value is nearest to this end.
    By(End),
}

impl Pick {
    /// Whether a value is taken in the place of the best one so far.
    pub fn prefers(self, key: &OrderKey, best: Option<&OrderKey>) -> bool {
        match (best, self) {
            (None, _) => true,
            (Some(_), Self::Any) => false,
            (Some(best), Self::By(end)) => end.prefers(key.cmp(best)),
        }
    }
}

/// The span picked so far.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PickedSpan {
    pick: Pick,
    best: Option<Best>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Best {
    key: OrderKey,
    /// One: lists of spans are what is sent
    #[serde(with = "crate::wire::spans")]
    spans: Vec<Span>,
    /// About how much memory it takes
    bytes: usize,
}

impl PickedSpan {
    /// No span yet.
    pub fn new(pick: Pick) -> Self {
        Self { pick, best: None }
    }

    /// Whether a span with this value would be picked. One without a value never is, unless any will do.
    pub fn wants(&self, key: &OrderKey) -> bool {
        let has_value = self.pick == Pick::Any || *key != OrderKey::Empty;
        has_value && self.pick.prefers(key, self.best.as_ref().map(|best| &best.key))
    }

    /// Offers a span by its value; it takes about `bytes` of memory.
    pub fn offer(&mut self, key: OrderKey, span: Span, bytes: usize) {
        if self.wants(&key) {
            let spans = vec![span];
            self.best = Some(Best { key, spans, bytes });
        }
    }

    /// The value of the span, and the span.
    pub fn into_best(self) -> Option<(OrderKey, Span)> {
        let mut best = self.best?;
        Some((best.key, best.spans.pop()?))
    }
}

impl Partial for PickedSpan {
    fn scale(&mut self, _: u64) {}

    fn merge(&mut self, other: Self) {
        if let Some(best) = other.best.filter(|best| self.wants(&best.key)) {
            self.best = Some(best);
        }
    }

    fn memory_bytes(&self) -> usize {
        self.best.as_ref().map_or(0, |best| size_of::<Span>() + best.bytes)
    }
}
