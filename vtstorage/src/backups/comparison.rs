//! Finds the *degraded* backups: those that lack data that an earlier backup has, for a reason other than the normal
//! lifecycle. They expire nothing, and `latest` does not select them. This module does no I/O.
//!
//! New spans can hide a loss from the span counts. So a backup is also degraded if the deployment has recorded a loss
//! since the earlier one, or if its data does not descend from that one.
//!
//! The result is computed from the existing records and is not stored. So a loss stops counting when the better
//! backups are deleted, or when the lost days would have left the retention anyway.

use super::contents::BackupContents;
use super::format::BackupRecord;
use super::location::StoredBackup;
use common_cluster::LossCause;
use common_model::date::Date;
use common_model::ids::TenantId;
use common_server::api::backups::BackupState;
use std::collections::BTreeMap;

const SECONDS_PER_DAY: u64 = 86_400;
/// Allows for the time between the start of a backup and its snapshots, and for clock skew.
const RETENTION_MARGIN_SECONDS: u64 = 3_600;
/// A cluster's count for a day may fall by one in this many spans without a loss: replicas differ by unacknowledged
/// writes, and rebalancing merges spans that were sent twice.
const CLUSTER_COUNT_TOLERANCE: u64 = 10_000;

/// The reason why a backup cannot replace an earlier one.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Shortfall {
    #[error("it lacks {spans} spans, the oldest of {first_day}")]
    MissingSpans { spans: u64, first_day: Date },
    #[error("{0} slots lost all their replicas in between")]
    LostSlots(usize),
    #[error("its data of {0} is damaged")]
    DamagedDay(Date),
    #[error("{0} in between")]
    RecordedLoss(LossCause),
    #[error("its data does not descend from that backup, as after a restore of an earlier one")]
    Diverged,
    #[error("it has no span counts, for example because a node had restarted")]
    NotCounted,
    #[error("it is empty or less than half the size")]
    Smaller,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("worse than backup {better}: {shortfall}")]
pub(super) struct Degradation {
    pub(super) better: String,
    pub(super) shortfall: Shortfall,
}

/// Returns the degraded backups by name. `history` has the committed backups of one lineage, oldest first.
pub(super) fn find_degraded(history: &[&StoredBackup]) -> BTreeMap<String, Degradation> {
    let mut degraded = BTreeMap::new();
    // A backup that is not degraded has all that earlier ones have, so comparisons need not go back any further.
    let mut baseline = 0;
    for (index, backup) in history.iter().enumerate() {
        if backup.record.accepts_loss {
            baseline = index;
        }
        let degradation = (baseline..index).find_map(|earlier| {
            // A cluster with members of release 0.7.0 does not record that it has discarded lost slots.
            let later = history[earlier + 1..=index].iter();
            let lost_slots = later.map(|later| later.record.lost_slots).max().unwrap_or(0);
            let shortfall = compare(&history[earlier].record, &backup.record, lost_slots)?;
            let better = history[earlier].name.clone();
            Some(Degradation { better, shortfall })
        });
        if let Some(degradation) = degradation {
            degraded.insert(backup.name.clone(), degradation);
        } else if backup.record.state() == BackupState::Complete {
            baseline = index;
        }
    }
    degraded
}

/// Returns the last complete backup before each deletion by a shorter retention, a disk limit or a quota, for as long as
/// its own retention would have kept the deleted spans. The operator has chosen these, so they degrade no backup.
pub(super) fn find_before_early_deletion(history: &[&StoredBackup]) -> Vec<String> {
    let degraded = find_degraded(history);
    let accepted = history
        .iter()
        .rposition(|backup| backup.record.accepts_loss)
        .unwrap_or(0);
    let sound: Vec<_> = history[accepted..]
        .iter()
        .filter(|backup| backup.record.state() == BackupState::Complete && !degraded.contains_key(&backup.name))
        .filter_map(|backup| Some((backup, backup.record.contents.as_ref()?)))
        .collect();
    let now = sound.last().map_or(0, |(newest, _)| comparison_time(&newest.record));
    let mut names = Vec::new();
    for ((older, before), (newer, after)) in sound.iter().zip(sound.iter().skip(1)) {
        let was_deleted_early = |tenant, day| {
            let is_deleted = after.has_expired(tenant, day, comparison_time(&newer.record))
                || was_evicted(before, after, tenant, day);
            is_deleted && !before.has_expired(tenant, day, now)
        };
        if before
            .days
            .iter()
            .any(|(day, tenants)| tenants.keys().any(|tenant| was_deleted_early(*tenant, *day)))
        {
            names.push(older.name.clone());
        }
    }
    names
}

/// Returns the time, in seconds since 1970, at which retentions are applied to a backup.
fn comparison_time(backup: &BackupRecord) -> u64 {
    backup.created_unix_ms / 1_000 + RETENTION_MARGIN_SECONDS
}

fn compare(older: &BackupRecord, newer: &BackupRecord, lost_slots: usize) -> Option<Shortfall> {
    let now = comparison_time(newer);
    let last_day = Date::from_unix_secs(older.created_unix_ms / 1_000);
    let settings = older.contents.as_ref().or(newer.contents.as_ref());
    let is_past_retention =
        settings.is_some_and(|settings| has_expired(last_day, settings.longest_retention_seconds(), now));
    let by_counts = match (&older.contents, &newer.contents) {
        (Some(before), Some(after)) => {
            let is_same_deployment = older.deployment == newer.deployment;
            find_missing_spans(before, after, now, older.nodes.len() > 1, is_same_deployment)
        }
        (Some(_), None) => (!is_past_retention).then_some(Shortfall::NotCounted),
        // This applies at any age: the earlier retention is unknown, and the current one may be the mistake.
        (None, Some(after)) => {
            let is_emptied = after.days.is_empty() && after.cold_days.is_empty() && newer.bytes() < older.bytes();
            (is_emptied || newer.bytes() < older.bytes() / 2).then_some(Shortfall::Smaller)
        }
        (None, None) => None,
    };
    // A deployment that is still damaged replaces no intact backup, however old that is.
    let lost_slots = if is_past_retention {
        newer.lost_slots
    } else {
        lost_slots
    };
    let by_slots = (lost_slots > older.lost_slots).then_some(Shortfall::LostSlots(lost_slots));
    let has_more_damage = newer.damaged_parts > older.damaged_parts;
    let mut damaged_days = newer.damaged_days.iter();
    let damaged_day = damaged_days.rfind(|day| has_more_damage || !older.damaged_days.contains(day));
    let has_retained_spans = match &older.contents {
        Some(contents) => contents.has_retained_spans(now),
        None => !is_past_retention,
    };
    by_counts
        .or(by_slots)
        .or(damaged_day.copied().map(Shortfall::DamagedDay))
        .or(find_uncounted_loss(older, newer).filter(|_| has_retained_spans))
}

/// Returns a reason why `newer` may lack spans of `older`, whatever their counts are.
fn find_uncounted_loss(older: &BackupRecord, newer: &BackupRecord) -> Option<Shortfall> {
    if let Some(loss) = newer.losses.events.difference(&older.losses.events).next() {
        return Some(Shortfall::RecordedLoss(loss.cause));
    }
    let backups_begun = |record: &BackupRecord| record.losses.backups_begun_by(&older.deployment);
    (backups_begun(newer) < backups_begun(older)).then_some(Shortfall::Diverged)
}

fn find_missing_spans(
    before: &BackupContents,
    after: &BackupContents,
    now: u64,
    is_cluster: bool,
    is_same_deployment: bool,
) -> Option<Shortfall> {
    let mut missing_by_day = BTreeMap::<Date, u64>::new();
    for (day, tenants) in &before.days {
        let mut expected: u64 = 0;
        let mut found: u64 = 0;
        for (tenant, spans) in tenants {
            // Shortening a retention needs confirmation, but a replacement may have begun with a short one by mistake.
            if before.has_expired(*tenant, *day, now)
                || (is_same_deployment && after.has_expired(*tenant, *day, now))
                || was_evicted(before, after, *tenant, *day)
            {
                continue;
            }
            expected += spans;
            if after.has_evicted_since(before, *day) {
                // Whatever the day has now arrived after its eviction.
                continue;
            }
            if let Some(remaining) = after.days.get(day).and_then(|tenants| tenants.get(tenant)) {
                found += spans.min(remaining);
            } else if after.cold_days.contains_key(day) && !after.has_expired(*tenant, *day, now) {
                found += spans;
            }
        }
        // Only the total of a cold day is known.
        if let Some(cold) = after.cold_days.get(day) {
            found = found.min(*cold);
        }
        let missing = (expected - found).saturating_sub(removed_on_purpose(before, after, *day));
        let tolerance = if is_cluster {
            expected / CLUSTER_COUNT_TOLERANCE
        } else {
            0
        };
        if missing > tolerance {
            missing_by_day.insert(*day, missing);
        }
    }
    Some(Shortfall::MissingSpans {
        spans: missing_by_day.values().sum(),
        first_day: *missing_by_day.keys().next()?,
    })
}

/// Returns an upper bound for the spans of a day that downsampling and erasure have removed between two backups.
fn removed_on_purpose(before: &BackupContents, after: &BackupContents, day: Date) -> u64 {
    let downsampled = |contents: &BackupContents| contents.removed_by_downsampling.get(&day).copied().unwrap_or(0);
    let mut removed = downsampled(after).saturating_sub(downsampled(before));
    for (id, erased) in &after.erasures {
        let had_ended = before.erasures.get(id).is_some_and(|erased| erased.has_ended);
        if erased.days.contains(&day) && !had_ended {
            removed = removed.saturating_add(erased.spans);
        }
    }
    removed
}

/// True if a quota or a disk limit that was set at both backups explains that a day is gone.
fn was_evicted(before: &BackupContents, after: &BackupContents, tenant: TenantId, day: Date) -> bool {
    let quotas = before.quotas.get(&tenant).zip(after.quotas.get(&tenant));
    let by_quota = quotas.is_some_and(|(old, new)| new.max_bytes >= old.max_bytes && day < new.first_day);
    // The space for spans can shrink by accident under an unchanged limit, so only gradual eviction is normal.
    let is_oldest = after.has_evicted_since(before, day) || after.days.keys().next().is_some_and(|first| day < *first);
    let is_gradual = is_oldest && 2 * after.days.len() >= before.days.len();
    let by_disk_limit = before.has_disk_limit && after.has_disk_limit && after.cold_days.is_empty() && is_gradual;
    after.tenant_retention_seconds(tenant) >= before.tenant_retention_seconds(tenant) && (by_quota || by_disk_limit)
}

/// `now` is in seconds since 1970.
fn has_expired(day: Date, retention_seconds: u64, now: u64) -> bool {
    day < Date::from_unix_secs(now.saturating_sub(retention_seconds))
}

impl BackupContents {
    fn has_expired(&self, tenant: TenantId, day: Date, now: u64) -> bool {
        has_expired(day, self.tenant_retention_seconds(tenant), now)
    }

    fn has_evicted_since(&self, before: &Self, day: Date) -> bool {
        (before.evicted_before..self.evicted_before).contains(&day)
    }

    /// True if some spans, also in tiered storage, are still within their retention.
    fn has_retained_spans(&self, now: u64) -> bool {
        let mut local = self.days.iter();
        let mut cold = self.cold_days.keys();
        local.any(|(day, tenants)| tenants.keys().any(|tenant| !self.has_expired(*tenant, *day, now)))
            || cold.any(|day| !has_expired(*day, self.longest_retention_seconds(), now))
    }

    fn tenant_retention_seconds(&self, tenant: TenantId) -> u64 {
        let days = self.tenant_retention_days.get(&tenant);
        days.map_or(self.retention_seconds, |days| u64::from(*days) * SECONDS_PER_DAY)
    }

    fn longest_retention_seconds(&self) -> u64 {
        let tenants = self.tenant_retention_days.keys();
        tenants
            .map(|tenant| self.tenant_retention_seconds(*tenant))
            .fold(self.retention_seconds, u64::max)
    }
}
