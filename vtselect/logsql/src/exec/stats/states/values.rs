//! The state of `values`: all values in input order.

use crate::exec::stats::ArcStr;

/// Collects up to `limit` values. A limit of 0 means unlimited.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValueListState {
    limit: u64,
    values: Vec<ArcStr>,
    text_bytes: usize,
}

impl ValueListState {
    /// Creates an empty state.
    pub fn new(limit: u64) -> Self {
        Self {
            limit,
            values: Vec::new(),
            text_bytes: 0,
        }
    }

    /// Adds a value, even if it is empty.
    pub fn update_text(&mut self, value: ArcStr) {
        if !self.is_full() {
            self.text_bytes += value.len();
            self.values.push(value);
        }
    }

    /// True if no further value would be kept.
    pub fn is_full(&self) -> bool {
        self.limit > 0 && self.values.len() as u64 >= self.limit
    }

    /// Returns the collected values.
    pub fn get(&self) -> &[ArcStr] {
        &self.values
    }

    /// Approximate heap memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.values.capacity() * (size_of::<ArcStr>() + 16) + self.text_bytes
    }
}
