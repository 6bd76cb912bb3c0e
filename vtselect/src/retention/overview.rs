//! Reports which partitions are full, downsampled or in object storage, and what they cost. It is based on the stores'
//! reports and their disk usage.

use super::RetentionApiError;
use crate::SelectConfig;
use axum::http::StatusCode;
use common_cluster::{ColdPartitionSize, DownsamplingReport, DownsamplingStage, DownsamplingState, TieringReport};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::time::UnixNanos;
use common_plan::query::AggregateGroups;
use common_plan::query::usage::{DiskUsageKey, UsageTotals};
use common_server::api::retention_rules::{
    ActiveRetentionRules, ActiveTieringSettings, PartitionOverviewRow, PartitionStorageClass,
    RetentionOverviewResponse, RetentionWarning, StorageClassRow, StorageFootprint,
};
use std::collections::{BTreeMap, BTreeSet};
use vtselect_runner::query::{GigabytePrice, StoreDownsamplingReport};

/// Monthly prices per gigabyte of disk and of object storage.
#[derive(Clone, Debug)]
pub(super) struct StoragePrices {
    disk: Option<GigabytePrice>,
    bucket: Option<GigabytePrice>,
    pub(super) currency: String,
}

impl StoragePrices {
    pub(super) fn from_config(config: &SelectConfig) -> Self {
        Self {
            disk: config.usage_gigabyte_price,
            bucket: config.usage_bucket_gigabyte_price,
            currency: config.usage_currency.clone(),
        }
    }

    pub(super) fn disk_cost(&self, bytes: u64) -> Option<f64> {
        self.disk.map(|price| price.monthly_cost(bytes as f64))
    }

    /// Returns the combined monthly cost, or `None` if a required price is not configured.
    fn total_cost(&self, disk_bytes: u64, bucket_bytes: u64) -> Option<f64> {
        let cost = |price: Option<GigabytePrice>, bytes: u64| match (price, bytes) {
            (Some(price), _) => Some(price.monthly_cost(bytes as f64)),
            (None, 0) => Some(0.0),
            (None, _) => None,
        };
        self.disk.or(self.bucket)?;
        Some(cost(self.disk, disk_bytes)? + cost(self.bucket, bucket_bytes)?)
    }
}

/// Usage of the data on disk that queries can see, by day and tenant. Spans are counted once. Bytes cover all replicas,
/// including their indexes.
#[derive(Default)]
pub(super) struct PartitionInventory(pub(super) BTreeMap<Date, BTreeMap<TenantId, UsageTotals>>);

impl PartitionInventory {
    /// Builds the inventory from the result of [`common_plan::query::usage::UsageQuery::Disk`].
    pub(super) fn from_groups(groups: &AggregateGroups) -> Self {
        let mut inventory = Self::default();
        for group in 0..groups.len() {
            let usage = UsageTotals::from_group(groups, group);
            if let Some((tenant, day)) = DiskUsageKey::from_group(groups, group).owner
                && (usage.spans > 0 || usage.bytes > 0)
            {
                inventory
                    .0
                    .entry(day)
                    .or_default()
                    .entry(tenant)
                    .or_default()
                    .add(usage);
            }
        }
        inventory
    }

    pub(super) fn day_total(&self, day: Date) -> UsageTotals {
        let mut sum = UsageTotals::default();
        for usage in self.0.get(&day).into_iter().flat_map(BTreeMap::values) {
            sum.add(*usage);
        }
        sum
    }
}

/// The downsampling reports of all stores at a point in time. At least one store has responded.
pub(super) struct ClusterDownsamplingView {
    nodes: Vec<StoreDownsamplingReport>,
    /// The report of the store with the newest state.
    pub(super) newest: DownsamplingReport,
}

impl ClusterDownsamplingView {
    /// # Errors
    /// Fails if no store has responded.
    pub(super) fn from_reports(nodes: Vec<StoreDownsamplingReport>) -> Result<Self, RetentionApiError> {
        let reports = nodes.iter().filter_map(|node| node.report.as_ref().ok());
        match reports.max_by_key(|report| report.version).cloned() {
            Some(newest) => Ok(Self { nodes, newest }),
            None => {
                let failure = nodes
                    .iter()
                    .find_map(|node| Some(with_node_name(node, node.report.as_ref().err()?)));
                let reason = failure.unwrap_or_else(|| "no storage node has been discovered yet".to_owned());
                Err(RetentionApiError::new(StatusCode::BAD_GATEWAY, reason))
            }
        }
    }

    pub(super) fn downsampling(&self) -> &DownsamplingState {
        &self.newest.downsampling
    }

    pub(super) fn responding_nodes(&self) -> Vec<&str> {
        let responding = self.nodes.iter().filter(|node| node.report.is_ok());
        responding.map(|node| node.name.as_str()).collect()
    }

    fn tiering(&self) -> Option<&TieringReport> {
        self.newest.tiering.as_ref()
    }

    /// True if the partition is on local disk and not downsampled.
    pub(super) fn is_full_on_disk(&self, day: Date) -> bool {
        !self.is_downsampled(day) && self.tiering().is_none_or(|bucket| day >= bucket.first_day_on_disk)
    }

    fn is_downsampled(&self, day: Date) -> bool {
        self.downsampling()
            .days
            .get(&day)
            .is_some_and(|partition| partition.is_downsampled())
    }

    /// Returns the later of the stores' current day and the local one. Stores follow a clock jump only after a delay,
    /// and an operator who confirms rules must know what will happen then.
    pub(super) fn today(&self) -> Date {
        self.newest.today.unwrap_or_default().max(UnixNanos::now().day())
    }

    fn cold_size(&self, day: Date) -> Option<&ColdPartitionSize> {
        self.tiering()?.days.get(&day)
    }

    /// Returns the number of spans of each day, whether on disk or in object storage.
    pub(super) fn spans_by_day(&self, inventory: &PartitionInventory) -> BTreeMap<Date, u64> {
        let on_disks = inventory.0.keys().map(|day| (*day, inventory.day_total(*day).spans));
        let cold = self.tiering().into_iter().flat_map(|bucket| &bucket.days);
        on_disks.chain(cold.map(|(day, size)| (*day, size.spans))).collect()
    }

    /// True if the partition will still be downsampled once there are rules and it is old enough.
    pub(super) fn awaits_downsampling(&self, day: Date) -> bool {
        let state = self.downsampling();
        match state.days.get(&day) {
            _ if self.cold_size(day).is_some_and(|cold| cold.is_foreign) => false,
            Some(partition) => partition.stage == DownsamplingStage::Again,
            None => day < state.tiered_before || day >= state.processed_before,
        }
    }

    fn storage_class(&self, day: Date) -> PartitionStorageClass {
        match (self.is_downsampled(day), self.cold_size(day).is_some()) {
            (false, false) => PartitionStorageClass::Full,
            (true, false) => PartitionStorageClass::Downsampled,
            (false, true) => PartitionStorageClass::FullInBucket,
            (true, true) => PartitionStorageClass::DownsampledInBucket,
        }
    }

    /// Returns the size of the partition variant that queries do not see.
    fn hidden_bytes(&self, day: Date, is_downsampled: bool) -> u64 {
        let reports = self.nodes.iter().filter_map(|node| node.report.as_ref().ok());
        let variants = reports.filter_map(|report| report.days.get(&day));
        let hidden = variants.map(|sizes| if is_downsampled { sizes.full } else { sizes.downsampled });
        hidden.map(|size| size.bytes).sum()
    }

    /// Returns each distinct problem once, with the first node that reports it.
    fn warnings(&self) -> Vec<RetentionWarning> {
        let mut warnings = Vec::new();
        let mut seen = BTreeSet::new();
        let mut warn =
            |runbook: &'static str, summary: &str, node: Option<&StoreDownsamplingReport>, reason: Option<&String>| {
                if let Some(reason) = reason.filter(|reason| seen.insert((runbook, (*reason).clone()))) {
                    let reason = node.map_or_else(|| reason.clone(), |node| with_node_name(node, reason));
                    let text = format!("{summary}: {reason}");
                    warnings.push(RetentionWarning {
                        text,
                        runbook: runbook.to_owned(),
                    });
                }
            };
        let mismatch = self
            .downsampling()
            .current_attempt
            .as_ref()
            .and_then(|attempt| attempt.differs.as_ref());
        warn("VtThinningStuck", "downsampling is blocked", None, mismatch);
        for node in &self.nodes {
            let Ok(report) = &node.report else { continue };
            warn(
                "VtThinningStuck",
                "downsampling is blocked",
                Some(node),
                report.last_error.as_ref(),
            );
            let error = report.tiering.as_ref().and_then(|bucket| bucket.last_error.as_ref());
            warn("VtBucketFailing", "tiered storage is blocked", Some(node), error);
        }
        warnings
    }
}

fn with_node_name(node: &StoreDownsamplingReport, message: &impl std::fmt::Display) -> String {
    match node.name.as_str() {
        "" => message.to_string(),
        name => format!("{name}: {message}"),
    }
}

pub(super) fn overview_response(
    stores: &ClusterDownsamplingView,
    inventory: &PartitionInventory,
    prices: &StoragePrices,
) -> RetentionOverviewResponse {
    let state = stores.downsampling();
    let tiering = stores.tiering();
    let cold_days = tiering.iter().flat_map(|tiering| tiering.days.keys());
    // Downsampling may have left a partition empty, and can still be undone for it.
    let undoable = state
        .days
        .iter()
        .filter(|(_, partition)| undo_until(partition.stage).is_some());
    let all: BTreeSet<&Date> = inventory
        .0
        .keys()
        .chain(cold_days)
        .chain(undoable.map(|(day, _)| day))
        .collect();
    let days = all
        .into_iter()
        .rev()
        .map(|day| partition_row(*day, stores, inventory, prices));
    let days: Vec<PartitionOverviewRow> = days.collect();
    let class_row = |kept: PartitionStorageClass| {
        let days_in_class = || days.iter().filter(|day| day.kept == kept);
        let days = days_in_class().count();
        let size = total_footprint(days_in_class(), prices);
        (days > 0).then_some(StorageClassRow { kept, days, size })
    };
    let unresponsive = stores.nodes.iter().filter(|node| node.report.is_err());
    RetentionOverviewResponse {
        rules: state.rules.as_ref().map(|rules| ActiveRetentionRules {
            names: rules.keep.iter().map(|rule| rule.name.clone()).collect(),
            full_days: rules.full_days,
            one_in: rules.one_in,
            text: rules.text.clone(),
        }),
        closed_before: (state.closed_before() > Date::MIN).then(|| state.closed_before().to_string()),
        bucket: tiering.map(|tiering| ActiveTieringSettings {
            url: tiering.url.clone(),
            after_days: tiering.after_days,
        }),
        currency: prices.currency.clone(),
        kinds: [
            PartitionStorageClass::Full,
            PartitionStorageClass::Downsampled,
            PartitionStorageClass::FullInBucket,
            PartitionStorageClass::DownsampledInBucket,
        ]
        .into_iter()
        .filter_map(class_row)
        .collect(),
        total: total_footprint(days.iter(), prices),
        days,
        warnings: stores.warnings(),
        silent: unresponsive.map(|node| node.name.clone()).collect(),
    }
}

fn footprint(spans: u64, disk_bytes: u64, bucket_bytes: u64, prices: &StoragePrices) -> StorageFootprint {
    StorageFootprint {
        spans,
        disk_bytes,
        bucket_bytes,
        monthly_cost: prices.total_cost(disk_bytes, bucket_bytes),
    }
}

fn total_footprint<'d>(
    days: impl Iterator<Item = &'d PartitionOverviewRow>,
    prices: &StoragePrices,
) -> StorageFootprint {
    let (spans, disk, bucket) = days.fold((0, 0, 0), |(spans, disk, bucket), PartitionOverviewRow { size, .. }| {
        (spans + size.spans, disk + size.disk_bytes, bucket + size.bucket_bytes)
    });
    footprint(spans, disk, bucket, prices)
}

fn partition_row(
    day: Date,
    stores: &ClusterDownsamplingView,
    inventory: &PartitionInventory,
    prices: &StoragePrices,
) -> PartitionOverviewRow {
    let downsampled = stores
        .downsampling()
        .days
        .get(&day)
        .filter(|partition| partition.is_downsampled());
    let cold = stores.cold_size(day);
    let usage = inventory.day_total(day);
    let size = footprint(
        cold.map_or(usage.spans, |cold| cold.spans),
        usage.bytes + stores.hidden_bytes(day, downsampled.is_some()),
        cold.map_or(0, |cold| cold.bytes + cold.hidden_bytes),
        prices,
    );
    PartitionOverviewRow {
        day: day.to_string(),
        kept: stores.storage_class(day),
        size,
        one_in: downsampled.map(|partition| partition.one_in),
        spans_before: downsampled.map(|partition| partition.spans_before),
        undo_until: downsampled.and_then(|partition| undo_until(partition.stage)),
        note: status_note(day, stores),
    }
}

fn undo_until(stage: DownsamplingStage) -> Option<u64> {
    match stage {
        DownsamplingStage::Undoable { until, .. } => Some(until),
        DownsamplingStage::Final | DownsamplingStage::Undone | DownsamplingStage::Again => None,
    }
}

fn status_note(day: Date, stores: &ClusterDownsamplingView) -> Option<String> {
    let state = stores.downsampling();
    if stores.tiering().is_some_and(|bucket| bucket.moving == Some(day)) {
        return Some("being moved to object storage".to_owned());
    }
    let cold_day_in_progress = stores.tiering().and_then(|bucket| bucket.downsampling);
    if state.current_attempt.as_ref().is_some_and(|attempt| attempt.day == day) || cold_day_in_progress == Some(day) {
        return Some("being downsampled".to_owned());
    }
    if state
        .days
        .get(&day)
        .is_some_and(|partition| partition.stage == DownsamplingStage::Undone)
    {
        return Some("downsampling was undone".to_owned());
    }
    let rules = state.rules.as_ref().filter(|_| stores.awaits_downsampling(day))?;
    let due = day.saturating_add(rules.full_days).saturating_add(1);
    Some(if stores.today() >= due {
        "waiting to be downsampled".to_owned()
    } else {
        format!("to be downsampled on {due}")
    })
}
