//! What a query has asked of a bucket.

use parking_lot::Mutex;
use std::sync::Arc;

/// Requests to a bucket, and what they cost in the currency of its flags.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct BucketCost {
    pub requests: u64,
    pub price: f64,
}

/// The cost of a query so far, on all nodes that have answered. Cheap to clone, and it keeps none of the query's memory.
#[derive(Clone, Debug, Default)]
pub struct CostMeter(Arc<Mutex<BucketCost>>);

impl BucketCost {
    /// Both together.
    #[must_use]
    pub fn and(self, more: Self) -> Self {
        Self {
            requests: self.requests.saturating_add(more.requests),
            price: self.price + more.price,
        }
    }
}

impl CostMeter {
    pub fn add(&self, more: BucketCost) {
        let mut cost = self.0.lock();
        *cost = cost.and(more);
    }

    pub fn read(&self) -> BucketCost {
        *self.0.lock()
    }
}
