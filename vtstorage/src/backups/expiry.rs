//! Selects the backups that an expiry policy deletes. This module does no I/O.

use super::comparison::{find_before_early_deletion, find_degraded};
use super::location::{BackupCatalog, StoredBackup};
use common_server::api::backups::{BackupDeleteRequest, BackupDeleteResult, BackupState};
use std::collections::BTreeSet;

#[cfg(test)]
mod tests;

/// An incomplete backup of another deployment counts as abandoned once a complete backup is this much newer. Until it is
/// deleted, it blocks garbage collection.
const FOREIGN_INCOMPLETE_MAX_AGE_MS: u64 = 7 * 86_400_000;

/// A backup is kept if either rule keeps it.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpiryPolicy {
    keep_last: usize,
    keep_within_ms: u64,
}

impl ExpiryPolicy {
    pub(super) fn from_request(request: &BackupDeleteRequest) -> Option<Self> {
        (request.keep_last.is_some() || request.keep_within_seconds.is_some()).then(|| Self {
            keep_last: request.keep_last.unwrap_or(0) as usize,
            keep_within_ms: request.keep_within_seconds.unwrap_or(0).saturating_mul(1_000),
        })
    }

    /// Returns the expired backups of `history`, oldest first. Only complete backups for which `counts` is true
    /// displace others. Ages count from the newest of these, not from the clock, so nothing expires while backups fail.
    fn expired(self, history: &[&StoredBackup], counts: impl Fn(&str) -> bool) -> Vec<String> {
        let mut newest_ms: Option<u64> = None;
        let mut newer_backups = 0;
        let mut expired = Vec::new();
        for backup in history.iter().rev() {
            let created_ms = backup.record.created_unix_ms;
            let is_old = newest_ms.is_some_and(|newest_ms| newest_ms.saturating_sub(created_ms) > self.keep_within_ms);
            if is_old && newer_backups >= self.keep_last {
                expired.push(backup.name.clone());
            }
            if backup.record.state() == BackupState::Complete && counts(&backup.name) {
                newest_ms.get_or_insert(created_ms);
                newer_backups += 1;
            }
        }
        expired.reverse();
        expired
    }
}

/// Selects the backups of `lineage` to delete: the expired ones, and incomplete ones that a complete one has followed.
/// Backups from the future are ignored, or each new backup would expire as soon as it is complete.
pub(super) fn plan_expiry(
    catalog: &BackupCatalog,
    lineage: &BTreeSet<String>,
    policy: Option<ExpiryPolicy>,
) -> BackupDeleteResult {
    let mut plan = BackupDeleteResult::default();
    let history = catalog.history(lineage);
    let Some(newest) = history
        .iter()
        .rfind(|backup| backup.record.state() == BackupState::Complete)
    else {
        return plan;
    };
    let mut expired = Vec::new();
    if let Some(policy) = policy {
        let degraded = find_degraded(&history);
        if let Some(degradation) = degraded.get(&newest.name) {
            let held_back = policy.expired(&history, |_| true);
            let held_back = if held_back.is_empty() {
                "none yet".to_owned()
            } else {
                held_back.join(", ")
            };
            plan.warnings.push(format!(
                "no backup expires, because {} is {degradation}. Held back: {held_back}. Restore the data if you need \
                 it. To resume expiry, run `vtctl backup create --accept-loss` once",
                newest.name
            ));
        } else {
            expired = policy.expired(&history, |name| !degraded.contains_key(name));
            let held_back = find_before_early_deletion(&history);
            if !held_back.is_empty() {
                for name in extract_evidence(&history, &newest.name, &held_back, &mut expired) {
                    plan.warnings.push(format!(
                        "{name} is kept as the record of an early deletion, while an earlier backup is held back"
                    ));
                }
            }
            for name in expired.extract_if(.., |name| held_back.contains(name)) {
                plan.warnings.push(format!(
                    "{name} is held back, because it has spans that a shorter retention, a disk limit or a quota has \
                     deleted since. It expires when they would have, or with `vtctl backup delete {name}`"
                ));
            }
        }
    }
    for backup in catalog.backups.iter().take_while(|backup| backup.name != newest.name) {
        let age_ms = newest
            .record
            .created_unix_ms
            .saturating_sub(backup.record.created_unix_ms);
        let is_own = lineage.contains(&backup.record.deployment);
        let is_abandoned = !backup.record.is_committed() && (is_own || age_ms > FOREIGN_INCOMPLETE_MAX_AGE_MS);
        if is_abandoned || expired.contains(&backup.name) {
            plan.deleted.push(backup.name.clone());
        }
    }
    plan
}

/// After a restore, or if the retention was lengthened again, only a backup from in between explains why the `newest`
/// lacks spans of one that is held back. Takes such backups out of `expired`, or the newest would become degraded.
fn extract_evidence(
    history: &[&StoredBackup],
    newest: &str,
    held_back: &[String],
    expired: &mut Vec<String>,
) -> Vec<String> {
    let mut remaining = history.to_vec();
    let is_evidence = |name: &mut String| {
        if held_back.contains(name) {
            return false;
        }
        let without: Vec<_> = remaining
            .iter()
            .copied()
            .filter(|backup| backup.name != *name)
            .collect();
        let is_needed = find_degraded(&without).contains_key(newest);
        if !is_needed {
            remaining = without;
        }
        is_needed
    };
    expired.extract_if(.., is_evidence).collect()
}
