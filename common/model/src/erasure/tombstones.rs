//! Tombstones: the active erasure lists, which every span is checked against before it is stored.

use super::{ErasureList, ErasureVerdict};
use crate::ids::{TenantId, TraceId};
use crate::span::Span;
use hashbrown::HashMap;
use std::sync::Arc;

/// All active erasure lists, indexed for fast lookup by trace.
#[derive(Debug, Default)]
pub struct TombstoneSet {
    /// The lists that contain a trace, keyed by the hash of its id. Nearly all spans are cleared with a single lookup.
    lists: HashMap<u64, Vec<Arc<ErasureList>>>,
}

impl TombstoneSet {
    pub fn from_lists<'l>(lists: impl IntoIterator<Item = &'l Arc<ErasureList>>) -> Self {
        let mut tombstones = Self::default();
        for list in lists {
            for hash in list.traces().iter().map(TraceId::hash) {
                let trace_lists = tombstones.lists.entry(hash).or_insert_with(|| Vec::with_capacity(1));
                trace_lists.push(list.clone());
            }
        }
        tombstones
    }

    /// True if no erasure request is active.
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// False if no span of any tenant whose trace id has this [hash](TraceId::hash) is affected.
    pub fn may_contain(&self, hash: u64) -> bool {
        self.lists.contains_key(&hash)
    }

    /// Applies all lists to a tenant's span: removes erased attributes and returns the verdict.
    pub fn apply(&self, tenant: TenantId, span: &mut Span) -> ErasureVerdict {
        let lists = self.lists.get(&span.trace_id.hash()).into_iter().flatten();
        let verdicts = lists.map(|list| list.apply(tenant, span));
        verdicts.fold(ErasureVerdict::Unchanged, ErasureVerdict::max)
    }
}
