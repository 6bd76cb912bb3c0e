//! What the store is told of its days in a bucket. It never asks the bucket itself.

use common::cluster::{BucketDays, BucketReport, DayStocks};
use common::ids::TenantId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Moved {
    /// As the cluster has agreed on them, or as a store that is alone has written them down
    pub(crate) agreed: Mutex<Arc<BucketDays>>,
    pub(crate) findings: Mutex<BucketFindings>,
}

/// What this node has found in the bucket, and done there.
#[derive(Clone, Debug, Default)]
pub(crate) struct BucketFindings {
    pub(crate) report: Option<BucketReport>,
    /// One copy of each tenant's days
    pub(crate) stocks: Arc<BTreeMap<TenantId, DayStocks>>,
    /// Neither its caches nor what it has left in the bucket have anything of the erasures up to this number
    pub(crate) erased: u64,
    /// It was started without `--bucket.url`
    pub(crate) is_unnamed: bool,
}

impl Moved {
    pub(crate) fn days(&self) -> Arc<BucketDays> {
        self.agreed.lock().clone()
    }

    /// Whether days are in the bucket, or are to move to one that has been reached: then none is given up for room on the disk.
    pub(crate) fn is_in_use(&self) -> bool {
        let days = self.days();
        !days.days.is_empty() || (days.home.is_some() && !self.findings.lock().is_unnamed)
    }
}
