//! The store's copy of the tiering metadata. The store itself never accesses object storage.

use common_cluster::{TieringReport, TieringState, UsageByDay};
use common_model::ids::TenantId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The cold partitions, and this node's tiering status.
#[derive(Debug, Default)]
pub(crate) struct TieringControl {
    /// The cold partitions according to the cluster state or, in a standalone store, its own record.
    pub cold_partitions: Mutex<Arc<TieringState>>,
    pub(crate) local_status: Mutex<LocalTieringStatus>,
}

/// The results of this node's own work in object storage.
#[derive(Clone, Debug, Default)]
pub struct LocalTieringStatus {
    pub report: Option<TieringReport>,
    /// Usage by tenant and cold partition, counting a single copy.
    pub tenant_usage: Arc<BTreeMap<TenantId, UsageByDay>>,
    /// For all erasure requests up to this number, no erased data remains in this node's caches or in objects that it
    /// left in object storage.
    pub erased_through: u64,
    /// True if the node was started without `--bucket.url`.
    pub is_unconfigured: bool,
}

impl TieringControl {
    pub(crate) fn cold_partitions(&self) -> Arc<TieringState> {
        self.cold_partitions.lock().clone()
    }

    /// True if partitions are in object storage, or will move to a bucket that has been reached. No partition is then
    /// deleted to free disk space.
    pub(crate) fn is_in_use(&self) -> bool {
        let days = self.cold_partitions();
        !days.days.is_empty() || (days.folder.is_some() && !self.local_status.lock().is_unconfigured)
    }
}
