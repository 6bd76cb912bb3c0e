//! What a query asks of the bucket: its limit, and its price.

use crate::bucket::config::BucketConfig;
use crate::bucket::error::BucketError;
use common::contract::{BucketCost, CostMeter, QueryError};
use common::ids::TenantId;
use metrics::{describe_histogram, histogram};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A query with so many requests is logged.
const NOTABLE: u64 = 100;

#[derive(Clone, Copy, Debug)]
pub(super) struct Tariff {
    max_requests: u64,
    price_per_million: f64,
}

impl Tariff {
    pub(super) fn new(config: &BucketConfig) -> Self {
        describe_histogram!(
            "vt_bucket_query_requests",
            "Requests to the bucket per query on this node, for queries that made at least one"
        );
        Self {
            max_requests: match config.bucket_max_requests_per_query {
                0 => u64::MAX,
                most => most,
            },
            price_per_million: config.bucket_price_per_million_reads,
        }
    }

    pub(super) fn without_limit(self) -> Self {
        let max_requests = u64::MAX;
        Self { max_requests, ..self }
    }

    fn price(self, requests: u64) -> f64 {
        requests as f64 * self.price_per_million / 1e6
    }
}

/// Of one query on this node. It is told when it is dropped.
#[derive(Debug)]
pub(super) struct Bill {
    tariff: Tariff,
    tenant: TenantId,
    /// Of the whole query
    meter: CostMeter,
    requests: AtomicU64,
    bytes: AtomicU64,
    has_failed: AtomicBool,
}

impl Bill {
    pub(super) fn new(tariff: Tariff, tenant: TenantId, meter: CostMeter) -> Self {
        Self {
            tariff,
            tenant,
            meter,
            requests: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Counts a request that is about to be made, unless it is one too many.
    pub(super) fn charge(&self, bytes: u64) -> Result<(), QueryError> {
        let most = self.tariff.max_requests;
        match self.charge_up_to(most, bytes) {
            true => Ok(()),
            false => Err(QueryError::Invalid(format!(
                "the query needs more than {most} requests to the bucket, which cost {:.4} \
                 (--bucket.maxRequestsPerQuery): use a shorter time range",
                self.tariff.price(most)
            ))),
        }
    }

    /// The same for a block that may not be needed: it leaves `spare` requests to those that are.
    pub(super) fn charge_ahead(&self, bytes: u64, spare: u64) -> bool {
        self.charge_up_to(self.tariff.max_requests.saturating_sub(spare), bytes)
    }

    fn charge_up_to(&self, most: u64, bytes: u64) -> bool {
        let one_more = |made: u64| (made < most).then_some(made + 1);
        let counted = self.requests.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more);
        if counted.is_ok() {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            let (requests, price) = (1, self.tariff.price(1));
            self.meter.add(BucketCost { requests, price });
        }
        counted.is_ok()
    }

    /// What ends the query. The first of its errors is logged in full.
    pub(super) fn failed(&self, error: BucketError) -> QueryError {
        if !matches!(error, BucketError::Storage(_)) && !self.has_failed.swap(true, Ordering::Relaxed) {
            tracing::warn!(%error, "a query cannot read the bucket");
        }
        error.into()
    }
}

impl Drop for Bill {
    fn drop(&mut self) {
        let (requests, bytes) = (*self.requests.get_mut(), *self.bytes.get_mut());
        if requests > 0 {
            histogram!("vt_bucket_query_requests").record(requests as f64);
        }
        if requests >= NOTABLE {
            let price = format!("{:.6}", self.tariff.price(requests));
            tracing::info!(
                tenant = %self.tenant, requests, bytes, %price,
                "a query read a large amount of data from the bucket"
            );
        }
    }
}
