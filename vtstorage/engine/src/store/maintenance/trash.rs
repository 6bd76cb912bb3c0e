//! Reports what the store has in the trash: partitions that are hidden, but not deleted yet
//! ([`common_cluster::TrashState`]). `retention` deletes the partitions that have left it.

use crate::store::inner::StoreInner;
use crate::store::memory::view::StoreView;
use crate::store::policy::variants::VariantSelector;
use common_cluster::{CountdownTick, TrashBatch, TrashState, TrashStats};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use std::collections::BTreeMap;
use std::ops::Range;

impl StoreInner {
    /// Counts the spans of each non-empty day in the range, visible or not, for tenants with the default retention. For
    /// partitions that are only in object storage, it counts the spans of all tenants and nodes.
    pub(crate) fn spans_by_day(&self, days: &Range<Date>) -> BTreeMap<Date, u64> {
        let overrides = self.retention_floor.tenants();
        let mut by_day = BTreeMap::new();
        for ((_, day), spans) in self.spans_by_tenant_and_day(days, |tenant| overrides.retention_days(tenant).is_none())
        {
            *by_day.entry(day).or_default() += spans;
        }
        let cold = self.tiering.cold_partitions();
        let only_cold = cold.days.range(..cold.first_day_on_disk.max(cold.bucket_only_before));
        for (day, partition) in only_cold.filter(|(day, _)| days.contains(day)) {
            by_day.insert(*day, partition.spans());
        }
        by_day
    }

    /// Counts the spans by day for each tenant that `include` selects, without foreign rows. A block's superseded rows
    /// are divided proportionally among its tenants.
    pub(crate) fn spans_by_tenant_and_day(
        &self,
        days: &Range<Date>,
        include: impl Fn(TenantId) -> bool,
    ) -> BTreeMap<(TenantId, Date), u64> {
        let view = self.view_for(VariantSelector::MostComplete);
        let mut spans = BTreeMap::new();
        let within = view.partitions().filter(|partition| days.contains(&partition.day));
        for block in within.flat_map(|partition| &partition.blocks) {
            let summary = &block.summary;
            let superseded = block.superseded.len() as u64;
            let tenants = summary.tenants.iter().zip(&summary.tenant_rows);
            for (tenant, rows) in tenants.filter(|(tenant, _)| include(**tenant)) {
                let rows = u64::from(*rows);
                let current = rows.saturating_sub(superseded * rows / u64::from(summary.rows));
                *spans.entry((*tenant, block.day)).or_default() += current;
            }
        }
        for ((tenant, day), spans) in &mut spans {
            *spans = u64::saturating_sub(*spans, self.foreign_spans_in(&view, *tenant, *day));
        }
        let heads = view.batches().filter(|head| include(head.batch.tenant));
        for head in heads.filter(|head| UnixNanos(head.min_start).day() < days.end) {
            let current = view.current_rows_of_head(head);
            for (row_index, row) in (0..).zip(&head.batch.rows) {
                let day = UnixNanos(row.start).day();
                if days.contains(&day) && current.as_ref().is_none_or(|current| current.contains(row_index)) {
                    *spans.entry((head.batch.tenant, day)).or_default() += 1;
                }
            }
        }
        spans.retain(|_, spans| *spans > 0);
        spans
    }

    /// Returns a tenant's foreign rows in the variant of a partition that `view` has.
    pub(crate) fn foreign_spans_in(&self, view: &StoreView, tenant: TenantId, day: Date) -> u64 {
        let counts = self.blocks.foreign_rows();
        let partitions = view.partitions_within(day.time_range());
        let totals = partitions.flat_map(|partition| partition.blocks.of_tenant(tenant));
        totals.map(|total| counts.for_tenant(day, total.epoch, tenant)).sum()
    }

    /// Returns the file size of these partitions.
    pub(crate) fn partition_bytes(&self, days: &Range<Date>) -> u64 {
        let partitions = self.heads.partitions();
        let within = partitions.values().filter(|view| days.contains(&view.day));
        let families = within.flat_map(|view| [&view.partition.chunks, &view.partition.index]);
        families.map(|name| self.rocks.family_size(name)).sum()
    }

    /// Estimates the size of `spans` spans in these partitions. That is their whole file size, unless tenants with
    /// their own retention have a share of it.
    fn estimate_bytes(&self, days: &Range<Date>, spans: u64) -> u64 {
        let total_spans: u64 = self.spans_by_tenant_and_day(days, |_| true).values().sum();
        let share =
            u128::from(self.partition_bytes(days)) * u128::from(spans) / u128::from(total_spans.max(spans).max(1));
        u64::try_from(share).unwrap_or(u64::MAX)
    }

    /// Returns when a batch leaves the trash, in seconds since 1970.
    pub(crate) fn trash_deadline(&self, batch: &TrashBatch) -> u64 {
        let period = self.context.config.retention_trash_period.as_duration();
        let CountdownTick { period, clock, .. } = CountdownTick::new(0, period, self.context.now());
        // The trash of a cluster does not age while there is no leader.
        batch
            .countdown
            .map_or(clock.saturating_add(period), |expiry| expiry.until.max(clock))
    }

    /// Returns statistics of the local data in a trash batch, or `None` if it has no spans here.
    pub(crate) fn trash_batch_stats(&self, batch: &TrashBatch) -> Option<TrashStats> {
        let spans = self.spans_by_day(&batch.days);
        Some(TrashStats {
            first_day: *spans.first_key_value()?.0,
            last_day: *spans.last_key_value()?.0,
            spans: spans.values().sum(),
            bytes: self.estimate_bytes(&batch.days, spans.values().sum()),
            until: self.trash_deadline(batch),
        })
    }

    /// Returns statistics of the local data in the trash of all tenants.
    pub(crate) fn trash_stats(&self) -> Option<TrashStats> {
        let trash = self.retention_floor.trash();
        let stats = trash.batches().iter().filter_map(|batch| self.trash_batch_stats(batch));
        stats.chain(self.tenant_trash_stats(&trash)).reduce(TrashStats::merge)
    }

    /// Returns statistics of the spans that only a tenant's own retention or quota has moved to the trash.
    fn tenant_trash_stats(&self, default_trash: &TrashState) -> Option<TrashStats> {
        let overrides = self.retention_floor.tenants();
        let batches = || overrides.trash_states().flat_map(TrashState::batches);
        let start = batches().map(|batch| batch.days.start).min()?;
        let end = batches().map(|batch| batch.days.end).max()?;
        let counts = self.spans_by_tenant_and_day(&(start..end), |tenant| overrides.get(tenant).is_some());
        let trashed = counts.into_iter().filter_map(|((tenant, day), spans)| {
            let has_day = |batch: &TrashBatch| batch.days.contains(&day);
            // The default trash also counts the tenants that have only a quota.
            if overrides.retention_days(tenant).is_none() && default_trash.batches().iter().any(has_day) {
                return None;
            }
            let batch = overrides
                .get(tenant)?
                .trash
                .batches()
                .iter()
                .find(|batch| has_day(batch))?;
            Some(TrashStats {
                first_day: day,
                last_day: day,
                spans,
                bytes: 0,
                until: self.trash_deadline(batch),
            })
        });
        let stats = trashed.reduce(TrashStats::merge)?;
        let bytes = self.estimate_bytes(&(stats.first_day..stats.last_day + 1), stats.spans);
        Some(TrashStats { bytes, ..stats })
    }
}
