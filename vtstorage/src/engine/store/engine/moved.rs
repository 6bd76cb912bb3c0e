//! What is asked of the store about its days in a bucket.

use super::Engine;
use crate::engine::error::StorageError;
use crate::engine::store::control::background::blocking;
use crate::engine::store::control::moved::BucketFindings;
use common::cluster::{BucketDays, BucketReport};
use common::ids::TenantId;
use common::time::UnixNanos;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Engine {
    /// As the store was last told.
    pub fn bucket_days(&self) -> Arc<BucketDays> {
        self.inner.moved.days()
    }

    /// Days that the disks no longer keep are in no view from now on, and soon deleted.
    pub fn follow_bucket(&self, days: Arc<BucketDays>) {
        *self.inner.moved.agreed.lock() = days;
    }

    /// Writes down what a store that is alone has moved; `None` once a cluster has taken that over.
    pub(crate) async fn set_own_bucket_days(&self, days: Option<Arc<BucketDays>>) -> Result<(), StorageError> {
        let inner = self.inner.clone();
        blocking(move || inner.write_own_bucket_days(days.as_deref())).await
    }

    /// Reads or changes what this node has found in the bucket.
    pub(crate) fn bucket_findings<T>(&self, with: impl FnOnce(&mut BucketFindings) -> T) -> T {
        with(&mut self.inner.moved.findings.lock())
    }

    /// Whether days are in a bucket, or are to move there.
    pub(crate) fn uses_bucket(&self) -> bool {
        self.inner.moved.is_in_use()
    }

    /// `None` where there is no bucket.
    pub fn bucket_report(&self) -> Option<BucketReport> {
        self.bucket_findings(|findings| findings.report.clone())
    }

    /// Whether this node is sure that nothing of an erasure is left in the bucket, or in what it has cached of that.
    pub(crate) fn is_bucket_free_of(&self, erasure: u64) -> bool {
        self.bucket_days().home.is_none() || self.bucket_findings(|findings| findings.erased >= erasure)
    }

    /// Whether a tenant's spans of a day are shown, or in its bin.
    pub(crate) fn stores_day_of(&self, tenant: TenantId, day: u32) -> bool {
        day >= self.inner.retention_floor.stored().of(tenant)
    }

    /// The days before one that the disk has spans of.
    pub(crate) fn days_before(&self, before: u32) -> BTreeSet<u32> {
        let view = self.stored_view();
        let early = view.batches().filter(|head| UnixNanos(head.min_start).day() < before);
        let in_heads = early
            .flat_map(|head| &head.batch.rows)
            .map(|row| UnixNanos(row.start).day());
        let days = view.partitions().map(|partition| partition.day).chain(in_heads);
        days.filter(|day| *day < before).collect()
    }
}
