//! Keeps the settings of a backup from deleting restored spans without confirmation.
//!
//! A restore sets [`ClusterState::restore_hold`]. The leader releases it as soon as its disk has no spans that these
//! settings would delete: because there were none, or because an operator has changed the settings or deleted the spans.

use super::metadata_store::{MetadataError, MetadataStore};
use crate::job::BackgroundJob;
use common_base::backoff::Backoff;
use common_cluster::{ClusterCommand, ClusterState, DownsamplingStage};
use common_model::date::Date;
use common_model::ids::TenantId;
use metrics::{describe_gauge, gauge};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_engine::store::Engine;

/// The effect of a state's settings once its reference date, which is that of the backup, has caught up with the clock.
pub(super) struct RetentionForecast<'s> {
    state: &'s ClusterState,
    today: Date,
    days_behind: u32,
}

impl<'s> RetentionForecast<'s> {
    pub(super) fn new(state: &'s ClusterState, engine: &Engine) -> Self {
        let clock = engine.now().latest.day();
        let reference = state.today.unwrap_or(clock);
        let today = clock.max(reference);
        Self {
            state,
            today,
            days_behind: today.days_since(reference),
        }
    }

    pub(super) fn today(&self) -> Date {
        self.today
    }

    pub(super) fn first_day(&self, tenant: TenantId) -> Date {
        let retention = self.state.tenants.get(tenant);
        let first_day = retention.map_or(self.state.oldest_day, |retention| retention.first_day);
        first_day.saturating_add(self.days_behind)
    }

    /// True if the partition is due for downsampling, or in its undo period.
    pub(super) fn loses_full_copy(&self, day: Date) -> bool {
        let downsampling = &self.state.downsampling;
        match downsampling.days.get(&day) {
            Some(record) => matches!(
                record.stage,
                DownsamplingStage::Undoable { .. } | DownsamplingStage::Again
            ),
            None => day < downsampling.due_before(self.today),
        }
    }
}

pub(super) fn describe_days(days: &BTreeSet<Date>) -> Option<String> {
    let first = days.first()?;
    let last = days.last()?;
    Some(if first == last {
        format!("partition {first}")
    } else {
        format!("{} partitions from {first} to {last}", days.len())
    })
}

/// The partitions on this node's disk that would lose spans without the hold.
#[derive(Default)]
pub(super) struct HeldPartitions {
    pub(super) expired: BTreeSet<Date>,
    pub(super) downsampled: BTreeSet<Date>,
}

impl HeldPartitions {
    pub(super) fn find(state: &ClusterState, engine: &Engine) -> Self {
        let mut held = Self::default();
        if !state.restore_hold {
            return held;
        }
        let forecast = RetentionForecast::new(state, engine);
        for (tenant, day) in engine.spans_before(forecast.today).into_keys() {
            if day < forecast.first_day(tenant) {
                held.expired.insert(day);
            } else if day >= state.tiering.moved_before && forecast.loses_full_copy(day) {
                held.downsampled.insert(day);
            }
        }
        held
    }
}

/// Returns the decisions that the hold waits for.
pub(crate) fn restore_hold_warnings(state: &ClusterState, engine: &Engine) -> Vec<String> {
    let held = HeldPartitions::find(state, engine);
    let mut warnings = Vec::new();
    if let Some(days) = describe_days(&held.expired) {
        warnings.push(format!(
            "spans in {days} are past the restored retention or quotas, so the trash is not emptied on schedule. Keep \
             them with `vtctl settings` or `vtctl tenants`, or delete them from the trash with `vtctl discard-trash`"
        ));
    }
    if let Some(days) = describe_days(&held.downsampled) {
        warnings.push(format!(
            "the restored retention rules apply to {days}. Full copies and the trash are kept until you run \
             `vtctl downsampling confirm DAY` or `vtctl downsampling undo DAY` for each, or confirm all with \
             `vtctl bucket take-over`"
        ));
    }
    warnings
}

pub(super) struct RestoreHoldJob {
    pub(super) engine: Arc<Engine>,
    pub(super) metadata: Arc<dyn MetadataStore>,
}

impl BackgroundJob for RestoreHoldJob {
    const NAME: &'static str = "restore_hold";
    const INTERVAL: Duration = Duration::from_secs(5);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(400), Duration::from_secs(5));
    const STARTS_IMMEDIATELY: bool = true;
    type Error = MetadataError;

    async fn step(&mut self) -> Result<(), MetadataError> {
        let Some(state) = self.metadata.state() else {
            return Ok(());
        };
        describe_gauge!(
            "vt_restore_unconfirmed",
            "1 while a restored or cloned deployment keeps expired spans until an operator confirms its settings"
        );
        let is_unconfirmed = state.restore_hold || state.tiering.awaits_takeover;
        gauge!("vt_restore_unconfirmed").set(f64::from(u8::from(is_unconfirmed)));
        let may_release = state.restore_hold && self.metadata.is_leader();
        if may_release && restore_hold_warnings(&state, &self.engine).is_empty() {
            self.metadata.commit(ClusterCommand::ReleaseRestoreHold).await?;
        }
        Ok(())
    }
}
