//! Remembers which attributes exist. A search for an absent value opens no block, so proving each time that its
//! attribute exists would cost more than the search.

use common_model::ids::TenantId;
use common_model::time::{TimeRange, UnixNanos};
use common_plan::query::Column;
use common_server::tenancy::QueryScope;
use quick_cache::sync::Cache;
use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};

const MAX_ENTRIES: usize = 4_096;

/// The spans that a request reads, and attributes of which a span needs one.
pub(super) type AttributeKey<'a> = (TenantId, &'a QueryScope, &'a BTreeSet<Column>);

/// For each key, the start of one span that has it. If that span is deleted, an empty result may lack its explanation.
pub(in crate::query) struct SeenAttributes {
    /// By the hash of the key, whose size a query determines.
    starts: Cache<u64, UnixNanos>,
    hasher: RandomState,
}

impl Default for SeenAttributes {
    fn default() -> Self {
        Self {
            starts: Cache::new(MAX_ENTRIES),
            hasher: RandomState::new(),
        }
    }
}

impl SeenAttributes {
    pub(super) fn insert(&self, key: AttributeKey<'_>, start: UnixNanos) {
        self.starts.insert(self.hasher.hash_one(key), start);
    }

    pub(super) fn contains(&self, key: AttributeKey<'_>, range: TimeRange) -> bool {
        let start = self.starts.get(&self.hasher.hash_one(key));
        start.is_some_and(|start| range.contains(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_counts_only_for_its_tenant_attribute_and_time() {
        let scope = QueryScope::default();
        let user = BTreeSet::from([Column::span("user")]);
        let other = BTreeSet::from([Column::resource("user")]);
        let range = TimeRange::new(UnixNanos(10), UnixNanos(20));
        let later = TimeRange::new(UnixNanos(16), UnixNanos(20));
        let seen = SeenAttributes::default();
        seen.insert((TenantId(1), &scope, &user), UnixNanos(15));
        assert!(seen.contains((TenantId(1), &scope, &user), range));
        assert!(!seen.contains((TenantId(1), &scope, &user), later));
        assert!(!seen.contains((TenantId(1), &scope, &other), range));
        assert!(!seen.contains((TenantId(2), &scope, &user), range));
    }
}
