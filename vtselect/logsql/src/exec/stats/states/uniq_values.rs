//! The state of `uniq_values`: a set of distinct values.

use hashbrown::HashSet;

use common_plan::query::natural_order::OrderKey;

use crate::exec::stats::ArcStr;

/// Approximate memory overhead per entry, excluding the string's bytes.
const ENTRY_BYTES: usize = 40;

/// Collects up to `limit` distinct non-empty values. A limit of 0 means unlimited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UniqValuesState {
    limit: u64,
    values: HashSet<ArcStr>,
    text_bytes: usize,
}

impl UniqValuesState {
    /// Creates an empty state.
    pub fn new(limit: u64) -> Self {
        Self {
            limit,
            values: HashSet::new(),
            text_bytes: 0,
        }
    }

    /// Adds a value unless it is empty.
    pub fn update_text(&mut self, value: &ArcStr) {
        if !self.is_full() && !value.is_empty() && !self.values.contains(value) {
            self.text_bytes += value.len();
            self.values.insert(value.clone());
        }
    }

    /// True if no further value would be kept.
    pub fn is_full(&self) -> bool {
        self.limit > 0 && self.values.len() as u64 >= self.limit
    }

    /// Returns the values in natural order.
    pub fn sorted(&self) -> Vec<ArcStr> {
        let mut values: Vec<_> = self.values.iter().map(|value| (OrderKey::new(value), value)).collect();
        values.sort_unstable();
        values.into_iter().map(|(_, value)| value.clone()).collect()
    }

    /// Approximate heap memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.values.capacity() * ENTRY_BYTES + self.text_bytes
    }
}
