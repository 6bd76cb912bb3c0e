//! The state of counting functions.

use super::MergeableState;
use serde::{Deserialize, Serialize};

/// A number of rows or bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Count(u64);

impl Count {
    /// Adds `n` to the count.
    pub fn add(&mut self, n: u64) {
        self.0 = self.0.saturating_add(n);
    }

    /// Returns the current count.
    pub fn get(self) -> u64 {
        self.0
    }
}

impl MergeableState for Count {
    fn merge(&mut self, other: Self) {
        self.add(other.0);
    }

    fn scale(&mut self, times: u64) {
        self.0 = self.0.saturating_mul(times);
    }

    fn memory_bytes(&self) -> usize {
        0
    }
}
