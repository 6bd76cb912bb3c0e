//! Accounting of a query's object storage requests, and of the rows that it did not have to read.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A number of object storage requests and their cost, in the currency of the price flags.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct ObjectStorageCost {
    pub requests: u64,
    pub price: f64,
}

/// The cost of a query so far, summed over all nodes that have responded. Cheap to clone, and does not keep the query's
/// memory reserved.
#[derive(Clone, Debug, Default)]
pub struct CostMeter(Arc<Mutex<ObjectStorageCost>>);

impl ObjectStorageCost {
    /// Returns the sum of both costs.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests.saturating_add(other.requests),
            price: self.price + other.price,
        }
    }
}

impl CostMeter {
    pub fn add(&self, other: ObjectStorageCost) {
        let mut cost = self.0.lock();
        *cost = cost.plus(other);
    }

    pub fn read(&self) -> ObjectStorageCost {
        *self.0.lock()
    }
}

/// Counts the spans and calls that a query has taken from rollups instead of reading them, summed over all nodes that
/// have responded. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct RollupRowCounter(Arc<AtomicU64>);

impl RollupRowCounter {
    pub fn add(&self, rows: u64) {
        self.0.fetch_add(rows, Ordering::Relaxed);
    }

    pub fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
