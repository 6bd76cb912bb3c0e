//! Deletes backups by name or by an expiry policy.

use super::comparison::find_degraded;
use super::error::BackupError;
use super::expiry::{ExpiryPolicy, plan_expiry};
use super::format::{BackupRecord, check_backup_name};
use super::gc::collect_garbage;
use super::service::BackupService;
use common_server::api::backups::{BackupDeleteRequest, BackupDeleteResult};
use std::collections::BTreeSet;

impl BackupService {
    pub(super) async fn delete(&self, request: &BackupDeleteRequest) -> Result<BackupDeleteResult, BackupError> {
        let location = self.location()?;
        let policy = ExpiryPolicy::from_request(request);
        let deployment = self.deployment_for_request(request.dry_run).await?;
        let catalog = location.catalog().await?;
        let lineage = location.lineage(&catalog, &deployment).await?;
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
            let degraded = find_degraded(&catalog.history(&lineage));
            if degraded.values().any(|degradation| degradation.better == *name) {
                result.warnings.push(format!("{name} has data that later backups lack"));
            }
            result.deleted.push(name.clone());
        } else {
            result = plan_expiry(&catalog, &lineage, policy);
            location
                .spare_claimable_backups(&catalog, &deployment, &mut result)
                .await?;
            for (name, _) in records.iter().filter(|(_, record)| record.is_from_the_future()) {
                result.warnings.push(format!(
                    "backup {name} is dated in the future, so it does not expire: check the clocks, or delete it by name"
                ));
            }
            let is_foreign = |record: &BackupRecord| record.is_committed() && !lineage.contains(&record.deployment);
            let foreign: BTreeSet<&str> = records
                .iter()
                .filter(|(_, record)| is_foreign(record))
                .map(|(_, record)| record.deployment.as_str())
                .collect();
            if !foreign.is_empty() && policy.is_some() {
                let advice = self.takeover_advice(&foreign).await;
                result.warnings.push(format!(
                    "the policy does not apply to the backups of other deployments ({}){advice}",
                    Vec::from_iter(foreign).join(", ")
                ));
            }
        }
        location
            .spare_backups_of_others(&catalog, &deployment, request, &mut result)
            .await?;
        if request.dry_run {
            return Ok(result);
        }
        location.delete_old_marker_versions(&deployment).await?;
        for name in std::mem::take(&mut result.deleted) {
            match location.delete_record(&name).await {
                Ok(()) => {
                    tracing::info!(name, "deleted a backup");
                    result.deleted.push(name);
                }
                // A write-once bucket allows it later. A deletion by name has no next run, so it fails.
                Err(error) if error.is_refusal() && request.name.is_none() => {
                    result.warnings.push(format!(
                        "the location refuses to delete backup {name}, so the next run tries again: {error}"
                    ));
                }
                Err(error) => return Err(error),
            }
        }
        match self.free_space(&mut result).await {
            Err(error) if error.is_refusal() => {
                result
                    .warnings
                    .push(format!("the location refuses to delete some unused objects: {error}"));
            }
            freed => freed?,
        }
        Ok(result)
    }

    /// Deletes the objects that no backup needs any more.
    async fn free_space(&self, result: &mut BackupDeleteResult) -> Result<(), BackupError> {
        let location = self.location()?;
        let catalog = self.refresh_catalog().await?;
        // A refusal must not prevent garbage collection.
        let erasures_deleted = self.delete_obsolete_erasures(&catalog).await;
        match collect_garbage(location, &catalog).await? {
            Ok(bytes) => result.freed_bytes = bytes,
            Err(reason) => result.warnings.push(format!("no space was freed, because {reason}")),
        }
        erasures_deleted
    }
}
