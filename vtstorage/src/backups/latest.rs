//! Resolves the name `latest`, and describes backups in relation to each other. Both work on *lineages*: a deployment
//! together with those that it has taken over.

use super::comparison::{find_before_early_deletion, find_degraded};
use super::error::BackupError;
use super::location::{BackupCatalog, BackupLocation, StoredBackup};
use common_server::api::backups::{BackupInfo, BackupState};
use std::collections::{BTreeMap, BTreeSet};

impl BackupLocation {
    /// Returns the backup that a restore of `latest` means. Fails if the operator could have meant another one.
    pub(super) async fn find_latest(&self) -> Result<StoredBackup, BackupError> {
        let catalog = self.catalog().await?;
        let newest = catalog.complete().next();
        let newest = newest.ok_or_else(|| BackupError::NoCompleteBackup(self.url()))?;
        check_date(newest)?;
        let lineages = self.lineages(&catalog).await?;
        check_ambiguity(&catalog, &lineages)?;
        for older in lineages
            .iter()
            .flat_map(|lineage| find_before_early_deletion(&catalog.history(lineage)))
        {
            tracing::warn!(%older, selected = %newest.name, "an older backup has spans that were deleted before the end of their retention");
        }
        let newer = catalog
            .backups
            .iter()
            .rev()
            .take_while(|backup| backup.name != newest.name);
        let damaged = newer.filter(|backup| backup.record.is_committed());
        for skipped in damaged.map(|backup| &backup.name).chain(&catalog.unreadable) {
            tracing::warn!(%skipped, selected = %newest.name, "`latest` skips a damaged backup that may be newer");
        }
        Ok(newest.clone())
    }

    /// Returns the newest complete backup of a deployment's lineage, even if it is degraded. A deployment without
    /// one, such as a restore test, gets the backup that a restore would select.
    pub(super) async fn find_newest_of(&self, deployment: &str) -> Result<StoredBackup, BackupError> {
        let catalog = self.catalog().await?;
        let lineage = self.lineage(&catalog, deployment).await?;
        let newest = catalog
            .complete()
            .find(|backup| lineage.contains(&backup.record.deployment));
        let Some(newest) = newest else {
            return self.find_latest().await;
        };
        check_date(newest)?;
        Ok(newest.clone())
    }

    /// Returns the newest complete backup in the lineage of `backup`, if that is a later one.
    pub(super) async fn find_newer(&self, backup: &StoredBackup) -> Result<Option<StoredBackup>, BackupError> {
        let catalog = self.catalog().await?;
        let owner = self.lineage_head(&backup.record.deployment).await?;
        let lineage = self.lineage(&catalog, &owner).await?;
        let newer = catalog.complete().find(|other| {
            lineage.contains(&other.record.deployment) && other.record.created_unix_ms > backup.record.created_unix_ms
        });
        Ok(newer.cloned())
    }

    /// Describes all backups, including which are degraded.
    pub(super) async fn describe(&self, catalog: &BackupCatalog) -> Result<Vec<BackupInfo>, BackupError> {
        let mut degraded = BTreeMap::new();
        for lineage in self.lineages(catalog).await? {
            degraded.extend(find_degraded(&catalog.history(&lineage)));
        }
        let mut infos = catalog.to_infos();
        for info in &mut infos {
            info.contents.degraded = degraded.get(&info.name).map(ToString::to_string);
        }
        Ok(infos)
    }

    /// Returns a deployment, and those with backups that it has taken over.
    pub(super) async fn lineage(
        &self,
        catalog: &BackupCatalog,
        deployment: &str,
    ) -> Result<BTreeSet<String>, BackupError> {
        let mut others: BTreeSet<String> = catalog
            .backups
            .iter()
            .map(|backup| backup.record.deployment.clone())
            .collect();
        others.remove(deployment);
        let mut lineage = BTreeSet::from([deployment.to_owned()]);
        for other in others {
            if self.lineage_head(&other).await? == deployment {
                lineage.insert(other);
            }
        }
        Ok(lineage)
    }

    /// Returns `deployment` itself if it has no successor.
    pub(super) async fn last_successor(&self, deployment: &str) -> Result<String, BackupError> {
        let last = self.successors(deployment).await?.pop();
        Ok(last.unwrap_or_else(|| deployment.to_owned()))
    }

    /// Like [`Self::last_successor`], but a corrupt marker only separates lineages: it must not make backups unreadable.
    async fn lineage_head(&self, deployment: &str) -> Result<String, BackupError> {
        match self.last_successor(deployment).await {
            Err(BackupError::CorruptMarker(_)) => Ok(deployment.to_owned()),
            owner => owner,
        }
    }

    /// Groups the deployments that have committed backups by their last successor.
    async fn lineages(&self, catalog: &BackupCatalog) -> Result<Vec<BTreeSet<String>>, BackupError> {
        let deployments: BTreeSet<String> = catalog
            .backups
            .iter()
            .filter(|backup| backup.record.is_committed())
            .map(|backup| backup.record.deployment.clone())
            .collect();
        let mut lineages = BTreeMap::<String, BTreeSet<String>>::new();
        for deployment in deployments {
            let last = self.lineage_head(&deployment).await?;
            lineages.entry(last).or_default().insert(deployment);
        }
        Ok(lineages.into_values().collect())
    }
}

fn check_date(backup: &StoredBackup) -> Result<(), BackupError> {
    if backup.record.is_from_the_future() {
        return Err(BackupError::FromTheFuture(backup.name.clone()));
    }
    Ok(())
}

/// The candidates are the newest backup of each lineage and, if that is degraded, the one that is better.
pub(super) fn check_ambiguity(catalog: &BackupCatalog, lineages: &[BTreeSet<String>]) -> Result<(), BackupError> {
    let mut reasons = Vec::new();
    if lineages.len() > 1 {
        reasons.push(format!("the location has backups of {} deployments", lineages.len()));
    }
    let mut names = BTreeSet::new();
    for lineage in lineages {
        let history = catalog.history(lineage);
        let complete = history
            .iter()
            .rfind(|backup| backup.record.state() == BackupState::Complete);
        let Some(newest) = complete.or(history.last()) else {
            continue;
        };
        names.insert(newest.name.clone());
        if let Some(degradation) = find_degraded(&history).remove(&newest.name) {
            reasons.push(format!("backup {} is {degradation}", newest.name));
            names.insert(degradation.better);
        }
    }
    if reasons.is_empty() {
        return Ok(());
    }
    let candidates = catalog.backups.iter().filter(|backup| names.contains(&backup.name));
    Err(BackupError::AmbiguousLatest {
        reason: reasons.join(", and "),
        candidates: candidates.map(describe_candidate).collect(),
    })
}

fn describe_candidate(backup: &StoredBackup) -> String {
    let info = backup.record.to_info(&backup.name);
    let created = info.created.unwrap_or_default();
    let size = match info.contents.spans {
        Some(spans) => format!("{spans} spans"),
        None => format!("{} bytes", info.bytes),
    };
    let damage = if info.state == BackupState::Damaged {
        ", damaged"
    } else {
        ""
    };
    format!(
        "{} ({created}, {size}, deployment {}{damage})",
        backup.name, backup.record.deployment
    )
}
