//! Lists what this store's settings will delete after a takeover. They may come from a backup that is older than the
//! spans in the predecessor's folder.

use super::TieringError;
use super::adopt::FolderRecords;
use super::metadata::TieringSnapshot;
use crate::lifecycle::restore_hold::{HeldPartitions, RetentionForecast, describe_days};
use common_cluster::{DailyUsage, UsageByDay};
use common_model::date::Date;
use common_model::ids::TenantId;
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_engine::store::Engine;
use vtstorage_object_storage::BucketStore;

/// The deletions that an operator confirms with a takeover.
#[derive(Default)]
pub(super) struct TakeOverEffect {
    /// The first day of which the folders have spans that are past their tenant's retention or quota.
    pub(super) trash_from: Option<Date>,
    pub(super) sentences: Vec<String>,
}

impl TakeOverEffect {
    /// `records` are the partitions in the folders that are taken over.
    pub(super) async fn compute(
        bucket: &BucketStore,
        engine: &Engine,
        snapshot: &TieringSnapshot,
        records: &FolderRecords,
    ) -> Result<Self, TieringError> {
        let forecast = RetentionForecast::new(&snapshot.state, engine);
        let mut effect = Self::default();
        let cold_usage = effect.read_usage(bucket, records).await?;
        let tenants: Vec<TenantId> = cold_usage.keys().copied().collect();
        let mut local_usage = engine.tenant_usage(tenants).await?;
        let defaults = snapshot.state.default_retention();
        for (tenant, cold) in cold_usage {
            let mut usage = local_usage.remove(&tenant).unwrap_or_default();
            usage.extend(cold.clone());
            let retention = snapshot.state.tenants.get_or_default(tenant, &defaults);
            let first_day_by_quota = retention.evaluate_quota(&usage, forecast.today()).first_day;
            effect.add_tenant(tenant, &cold, forecast.first_day(tenant).max(first_day_by_quota));
        }
        effect.add_local_partitions_and_rules(engine, snapshot, records);
        effect.add_erasures(snapshot, records);
        Ok(effect)
    }

    /// Returns the effect in a store without a bucket, where a takeover only releases the restore hold.
    pub(super) fn without_bucket(engine: &Engine, snapshot: &TieringSnapshot) -> Self {
        let mut effect = Self::default();
        effect.add_local_partitions_and_rules(engine, snapshot, &FolderRecords::new());
        effect
    }

    fn add_local_partitions_and_rules(&mut self, engine: &Engine, snapshot: &TieringSnapshot, records: &FolderRecords) {
        let forecast = RetentionForecast::new(&snapshot.state, engine);
        let mut held = HeldPartitions::find(&snapshot.state, engine);
        if let Some(days) = describe_days(&held.expired) {
            self.sentences.push(format!(
                "On the disks, spans in {days} are past the retention or a quota."
            ));
        }
        if self.trash_from.is_some() || !held.expired.is_empty() {
            self.sentences.push(
                "These spans move to the trash, and are deleted after the trash period. To keep them, raise the \
                 retention or quota with `vtctl settings` or `vtctl tenants`."
                    .to_owned(),
            );
        }
        held.downsampled
            .extend(records.keys().copied().filter(|day| forecast.loses_full_copy(*day)));
        if let Some(days) = describe_days(&held.downsampled) {
            self.sentences.push(format!(
                "The retention rules downsample {days}, and the full copies are deleted after the undo period. Check \
                 the rules with `vtctl downsampling`."
            ));
        }
    }

    async fn read_usage(
        &mut self,
        bucket: &BucketStore,
        records: &FolderRecords,
    ) -> Result<BTreeMap<TenantId, UsageByDay>, TieringError> {
        let mut by_tenant: BTreeMap<TenantId, UsageByDay> = BTreeMap::new();
        let mut unreadable = BTreeSet::new();
        for (&day, runs) in records {
            for run in runs {
                let tenants = match bucket.tenant_usage(run).await {
                    // Lost objects can only be discarded after the takeover, so they must not prevent it.
                    Err(error) if error.is_loss() => {
                        unreadable.insert(day);
                        continue;
                    }
                    read => read?,
                };
                for (tenant, usage) in tenants {
                    let total = by_tenant.entry(tenant).or_default().entry(day).or_default();
                    *total = [*total, usage].into_iter().sum();
                }
            }
        }
        if let Some(days) = describe_days(&unreadable) {
            self.sentences.push(format!(
                "Objects of {days} are missing or damaged, and are not counted here."
            ));
        }
        Ok(by_tenant)
    }

    fn add_tenant(&mut self, tenant: TenantId, usage: &UsageByDay, first_day: Date) {
        let expired: BTreeSet<Date> = usage.range(..first_day).map(|(day, _)| *day).collect();
        let Some(days) = describe_days(&expired) else { return };
        let total: DailyUsage = usage.range(..first_day).map(|(_, usage)| *usage).sum();
        self.sentences.push(format!(
            "Tenant {tenant}: {} spans in {days} are past its retention or quota.",
            total.spans
        ));
        self.trash_from = expired.into_iter().chain(self.trash_from).min();
    }

    /// The predecessor may have withdrawn a request after the backup, and stored its spans again.
    fn add_erasures(&mut self, snapshot: &TieringSnapshot, records: &FolderRecords) {
        let active = snapshot.erasures.active();
        let affecting = active.filter(|erasure| erasure.request.days.iter().any(|day| records.contains_key(day)));
        let numbers: Vec<String> = affecting.map(|erasure| erasure.number.to_string()).collect();
        if !numbers.is_empty() {
            self.sentences.push(format!(
                "These erasure requests permanently delete their spans there: {}. If one was withdrawn after the \
                 backup, first run `vtctl erase withdraw` again.",
                numbers.join(", ")
            ));
        }
    }
}
