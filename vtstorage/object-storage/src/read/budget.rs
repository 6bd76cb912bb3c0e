//! Limits the requests of a query to the bucket, and accounts for their cost.

use crate::config::BucketConfig;
use crate::error::BucketError;
use common_model::ids::TenantId;
use common_plan::contract::{CostMeter, ObjectStorageCost, QueryError};
use metrics::{describe_histogram, histogram};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A query with at least this many requests is logged.
const MIN_REQUESTS_TO_LOG: u64 = 100;

/// The request limit per query, and the price of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestPricing {
    max_requests: u64,
    price_per_million: f64,
}

impl RequestPricing {
    pub(super) fn new(config: &BucketConfig) -> Self {
        describe_histogram!(
            "vt_bucket_query_requests",
            "Requests to the bucket per query on this node, for queries that made at least one"
        );
        Self {
            max_requests: match config.bucket_max_requests_per_query {
                0 => u64::MAX,
                limit => limit,
            },
            price_per_million: config.bucket_price_per_million_reads,
        }
    }

    pub(super) fn without_limit(self) -> Self {
        Self {
            max_requests: u64::MAX,
            ..self
        }
    }

    fn price(self, requests: u64) -> f64 {
        requests as f64 * self.price_per_million / 1e6
    }
}

/// The bucket requests of one query on this node. The totals are reported when it is dropped.
#[derive(Debug)]
pub(super) struct BucketRequestBudget {
    pricing: RequestPricing,
    tenant: TenantId,
    /// Accumulates the cost of the whole query.
    meter: CostMeter,
    requests: AtomicU64,
    bytes: AtomicU64,
    has_failed: AtomicBool,
}

impl BucketRequestBudget {
    pub(super) fn new(pricing: RequestPricing, tenant: TenantId, meter: CostMeter) -> Self {
        Self {
            pricing,
            tenant,
            meter,
            requests: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Counts a request that is about to be made. Fails if it would exceed the limit.
    pub(super) fn charge(&self, bytes: u64) -> Result<(), QueryError> {
        let limit = self.pricing.max_requests;
        if self.try_charge_up_to(limit, bytes) {
            Ok(())
        } else {
            Err(QueryError::OverBucketLimit(format!(
                "the query needs more than {limit} requests to the bucket, which cost {:.4} \
                 (--bucket.maxRequestsPerQuery): use a shorter time range",
                self.pricing.price(limit)
            )))
        }
    }

    /// Like `charge`, for a prefetch that may not be needed. Leaves `spare` requests for the blocks that are. Returns
    /// false if the budget does not allow it.
    pub(super) fn try_charge_prefetch(&self, bytes: u64, spare: u64) -> bool {
        self.try_charge_up_to(self.pricing.max_requests.saturating_sub(spare), bytes)
    }

    fn try_charge_up_to(&self, limit: u64, bytes: u64) -> bool {
        let increment = |count: u64| (count < limit).then_some(count + 1);
        let counted = self
            .requests
            .try_update(Ordering::Relaxed, Ordering::Relaxed, increment);
        if counted.is_ok() {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            let price = self.pricing.price(1);
            self.meter.add(ObjectStorageCost { requests: 1, price });
        }
        counted.is_ok()
    }

    /// Converts an error to the one that fails the query. The query's first bucket error is logged in full.
    pub(super) fn report_error(&self, error: BucketError) -> QueryError {
        if !matches!(error, BucketError::Storage(_)) && !self.has_failed.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "a query cannot read the bucket");
        }
        error.into()
    }
}

impl Drop for BucketRequestBudget {
    fn drop(&mut self) {
        let requests = *self.requests.get_mut();
        let bytes = *self.bytes.get_mut();
        if requests > 0 {
            histogram!("vt_bucket_query_requests").record(requests as f64);
        }
        if requests >= MIN_REQUESTS_TO_LOG {
            let price = format!("{:.6}", self.pricing.price(requests));
            tracing::info!(
                tenant = %self.tenant, requests, bytes, %price,
                "a query read a large amount of data from the bucket"
            );
        }
    }
}
