//! Deletes backups by name or by an expiry policy.

use super::error::BackupError;
use super::format::{BackupRecord, check_backup_name};
use super::gc::collect_garbage;
use super::service::BackupService;
use common_server::api::backups::{BackupDeleteRequest, BackupDeleteResult, BackupState};

/// An incomplete backup of another deployment counts as abandoned once a complete backup is this much newer.
const FOREIGN_INCOMPLETE_MAX_AGE_MS: u64 = 7 * 86_400_000;

impl BackupService {
    pub(super) async fn delete(&self, request: &BackupDeleteRequest) -> Result<BackupDeleteResult, BackupError> {
        let location = self.location()?;
        let policy = ExpiryPolicy::from_request(request);
        let deployment = self.deployment()?;
        let catalog = location.catalog().await?;
        let records = catalog
            .backups
            .iter()
            .map(|backup| (backup.name.as_str(), &backup.record));
        let records: Vec<(&str, &BackupRecord)> = records.collect();
        let mut result = BackupDeleteResult::default();
        if let Some(name) = &request.name {
            check_backup_name(name)?;
            if policy.is_some() {
                return Err(BackupError::NameAndPolicy);
            }
            if !records.iter().any(|(listed, _)| listed == name) && !catalog.unreadable.contains(name) {
                return Err(location.not_found(name));
            }
            if catalog.complete().map(|backup| &backup.name).eq([name]) {
                result.warnings.push(format!("{name} is the only complete backup"));
            }
            result.deleted.push(name.clone());
        } else {
            result.deleted = expired_backups(&records, &deployment, policy);
            for (name, _) in records.iter().filter(|(_, record)| record.is_from_the_future()) {
                result.warnings.push(format!(
                    "backup {name} is dated in the future, so it does not expire: check the clocks, or delete it by name"
                ));
            }
            let is_foreign = |record: &BackupRecord| record.is_committed() && record.deployment != deployment;
            let foreign = records.iter().filter(|(_, record)| is_foreign(record)).count();
            if foreign > 0 && policy.is_some() {
                result.warnings.push(format!(
                    "the policy does not apply to the backups of other deployments, such as the one that this one was \
                     restored from. The location has {foreign}: delete them by name"
                ));
            }
        }
        if request.dry_run {
            return Ok(result);
        }
        for name in &result.deleted {
            location.delete_record(name).await?;
            tracing::info!(name, "deleted a backup");
        }
        let catalog = self.refresh_catalog().await?;
        let state = self.metadata.require_state()?;
        location.delete_obsolete_erasures(&catalog, &state.erasures).await?;
        match collect_garbage(location, &catalog).await? {
            Ok(bytes) => result.freed_bytes = bytes,
            Err(reason) => result.warnings.push(format!("no space was freed, because {reason}")),
        }
        Ok(result)
    }
}

/// A backup is kept if either rule keeps it.
#[derive(Clone, Copy, Debug)]
struct ExpiryPolicy {
    keep_last: usize,
    keep_within_ms: u64,
}

impl ExpiryPolicy {
    fn from_request(request: &BackupDeleteRequest) -> Option<Self> {
        (request.keep_last.is_some() || request.keep_within_seconds.is_some()).then(|| Self {
            keep_last: request.keep_last.unwrap_or(0) as usize,
            keep_within_ms: request.keep_within_seconds.unwrap_or(0).saturating_mul(1_000),
        })
    }
}

/// Selects the backups to delete from `records`, which are sorted oldest first.
///
/// Ages count from the deployment's newest complete backup, not from the clock, so nothing expires while backups fail.
/// Backups of other deployments never expire: a node that has lost its disk must not replace them with empty ones.
/// Backups from the future are ignored, or each new backup would expire as soon as it is complete.
fn expired_backups(records: &[(&str, &BackupRecord)], deployment: &str, policy: Option<ExpiryPolicy>) -> Vec<String> {
    let mut newest_complete_ms = None;
    let mut newer_complete = 0;
    let mut expired = Vec::new();
    for (name, record) in records.iter().rev().filter(|(_, record)| !record.is_from_the_future()) {
        let is_own = record.deployment == deployment;
        if let Some(newest_ms) = newest_complete_ms {
            let age_ms = u64::saturating_sub(newest_ms, record.created_unix_ms);
            let is_expired = if record.is_committed() {
                is_own
                    && policy.is_some_and(|policy| newer_complete >= policy.keep_last && age_ms > policy.keep_within_ms)
            } else {
                is_own || age_ms > FOREIGN_INCOMPLETE_MAX_AGE_MS
            };
            expired.extend(is_expired.then(|| (*name).to_owned()));
        }
        if is_own && record.state() == BackupState::Complete {
            newest_complete_ms.get_or_insert(record.created_unix_ms);
            newer_complete += 1;
        }
    }
    expired.reverse();
    expired
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::format::{BackedUpNode, ObjectName};
    use BackupState::{Complete, Damaged, Incomplete};

    const DAY_MS: u64 = 86_400_000;

    fn record(deployment: &str, day: u64, state: BackupState) -> BackupRecord {
        let manifest = ObjectName::new("n", "1", "0");
        let node = BackedUpNode {
            addr: String::new(),
            manifest: manifest.clone(),
            bytes: 0,
            uploaded_bytes: 0,
        };
        BackupRecord {
            id: String::new(),
            deployment: deployment.to_owned(),
            created_unix_ms: day * DAY_MS,
            nodes: (state != Incomplete).then_some(node).into_iter().collect(),
            damaged_objects: (state == Damaged).then_some(manifest).into_iter().collect(),
        }
    }

    /// Returns the days of the expired backups. The policy is a number of backups and a number of days.
    fn expired(records: &[BackupRecord], policy: Option<(usize, u64)>) -> String {
        let day = |record: &BackupRecord| (record.created_unix_ms / DAY_MS).to_string();
        let names: Vec<String> = records.iter().map(day).collect();
        let named: Vec<_> = names.iter().map(String::as_str).zip(records).collect();
        let policy = policy.map(|(keep_last, days)| ExpiryPolicy {
            keep_last,
            keep_within_ms: days * DAY_MS,
        });
        expired_backups(&named, "own", policy).join(" ")
    }

    #[test]
    fn either_rule_keeps_a_backup_and_the_newest_always_stays() {
        let records = [1, 2, 3, 4, 5].map(|day| record("own", day, Complete));
        assert_eq!(expired(&records, None), "");
        assert_eq!(expired(&records, Some((2, 0))), "1 2 3");
        assert_eq!(expired(&records, Some((0, 2))), "1 2");
        assert_eq!(expired(&records, Some((4, 1))), "1");
        assert_eq!(expired(&records, Some((0, 0))), "1 2 3 4");
    }

    #[test]
    fn failed_and_damaged_backups_do_not_displace_complete_ones() {
        let states = [Damaged, Complete, Incomplete, Damaged, Complete, Damaged, Incomplete];
        let records: Vec<_> = (1..)
            .zip(states)
            .map(|(day, state)| record("own", day, state))
            .collect();
        assert_eq!(expired(&records, Some((2, 0))), "1 3");
        assert_eq!(expired(&records, None), "3");
        assert_eq!(expired(&records[5..], Some((0, 0))), "");
    }

    #[test]
    fn backup_from_the_future_neither_expires_nor_displaces_others() {
        let records = [1, 2, 3, 1_000_000].map(|day| record("own", day, Complete));
        assert_eq!(expired(&records, Some((0, 1))), "1");
        assert_eq!(expired(&records, Some((1, 0))), "1 2");
    }

    #[test]
    fn only_long_abandoned_backups_of_other_deployments_expire() {
        let records = [
            record("other", 1, Complete),
            record("other", 2, Incomplete),
            record("other", 9, Incomplete),
            record("own", 10, Complete),
            record("other", 11, Complete),
        ];
        assert_eq!(expired(&records, Some((1, 0))), "2");
    }
}
