//! Engine methods for the trash: partitions that are hidden from queries, but not deleted yet.

use super::Engine;
use crate::store::memory::view::StoreView;
use crate::store::policy::variants::VariantSelector;
use common_base::config::Period;
use common_cluster::{TrashBatch, TrashStats};
use common_model::date::Date;
use std::ops::Range;

impl Engine {
    /// Like [`Self::view`], but includes the trash. For callers that copy, compare or drop stored data: trashed
    /// partitions must be on the right nodes when they are restored.
    pub fn stored_view(&self) -> StoreView {
        self.stored_view_for(VariantSelector::Replicated)
    }

    pub(super) fn stored_view_for(&self, selector: VariantSelector) -> StoreView {
        let mut view = self.inner.view_for(selector);
        view.retain_from_per_tenant(self.inner.retention_floor.stored_from());
        view
    }

    /// This node's flag for the trash period. In a cluster, the longest value among the members applies.
    pub fn trash_period(&self) -> Period {
        self.inner.context.config.retention_trash_period
    }

    /// Returns statistics of the local data in a trash batch, or `None` if it has no spans here.
    pub fn trash_batch_stats(&self, batch: &TrashBatch) -> Option<TrashStats> {
        self.inner.trash_batch_stats(batch)
    }

    /// Returns when a batch leaves the trash, in seconds since 1970.
    pub fn trash_deadline(&self, batch: &TrashBatch) -> u64 {
        self.inner.trash_deadline(batch)
    }

    /// Counts the spans of these days, visible or not, for tenants with the default retention.
    pub fn count_spans(&self, days: &Range<Date>) -> u64 {
        self.inner.spans_by_day(days).values().sum()
    }

    /// Returns the day before which this cluster node needs the space of trashed partitions; 0 if it needs none.
    pub fn trash_needed_before(&self) -> Date {
        self.inner.retention_floor.trash_needed_before()
    }
}
