//! All lists in force, as every span passes them on its way into a store.

use super::{ErasureList, Verdict};
use crate::ids::{TenantId, TraceId};
use crate::span::Span;
use hashbrown::HashMap;
use std::sync::Arc;

/// See the module.
#[derive(Debug, Default)]
pub struct Doors {
    /// By the hash of a trace id, the lists that name the trace: nearly all spans are cleared by one look-up
    lists: HashMap<u64, Vec<Arc<ErasureList>>>,
}

impl Doors {
    pub fn of<'l>(lists: impl IntoIterator<Item = &'l Arc<ErasureList>>) -> Self {
        let mut doors = Self::default();
        for list in lists {
            for hash in list.traces().iter().map(TraceId::hash) {
                let known = doors.lists.entry(hash).or_insert_with(|| Vec::with_capacity(1));
                known.push(list.clone());
            }
        }
        doors
    }

    /// No order is in force.
    pub fn are_open(&self) -> bool {
        self.lists.is_empty()
    }

    /// False if all spans stay whose trace id has this [hash](TraceId::hash), of whichever tenant.
    pub fn may_name(&self, hash: u64) -> bool {
        self.lists.contains_key(&hash)
    }

    /// Judges a span of a tenant, and takes out of it what has to go.
    pub fn judge(&self, tenant: TenantId, span: &mut Span) -> Verdict {
        let lists = self.lists.get(&span.trace_id.hash()).into_iter().flatten();
        let verdicts = lists.map(|list| list.judge(tenant, span));
        verdicts.fold(Verdict::Stays, Verdict::max)
    }
}
