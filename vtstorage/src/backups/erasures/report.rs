//! The part of the backup location in the erasure API.
//!
//! A request lists only the ids that its filter found in the live store. A backup may have more matches, which were
//! downsampled, expired or deleted since. Nobody searches the backups, so every backup that could have some is named.
//!
//! The client may be a tenant's user. It learns the names of backups, like those of snapshots, but not where they are.

use super::objects::{ErasureObject, ErasureObjectKind};
use super::outage::{reason_for_client, within};
use super::snapshots::MissingObject;
use crate::backups::blocking;
use crate::backups::error::BackupError;
use crate::backups::location::BackupLocation;
use crate::backups::service::BackupService;
use crate::lifecycle::ErasureArchive;
use crate::snapshots::RestoreRecord;
use common_cluster::{ErasureBackupReport, ErasureId, ErasureRecord, ErasureRegistry, ErasureRequest};
use common_macros::boxed_async;
use common_plan::contract::WriteError;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Select nodes wait 30 seconds for a withdrawal.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

#[boxed_async]
impl ErasureArchive for BackupService {
    async fn report_backups(&self, erasure: Option<&ErasureRecord>) -> ErasureBackupReport {
        let mut report = ErasureBackupReport::default();
        if let Ok(location) = self.location() {
            let read = self.find_affected_backups(location, erasure);
            match self.erasure_archive.limit_read(Box::pin(read)).await {
                Ok(found) => report = found,
                Err(error) => report.warnings.push(format!(
                    "cannot read the backup location: {}. Any backup there may contain the data, and a restore may bring \
                     it back",
                    reason_for_client(&error)
                )),
            }
        }
        let path = self.path.clone();
        match blocking(move || RestoreRecord::read(&path)).await {
            Ok(Some(restore)) => report.warnings.extend(self.restore_warning(&restore, erasure)),
            Ok(None) => {}
            // The node logs the cause at startup.
            Err(_) => report
                .warnings
                .push("cannot read which backup this deployment was restored from".to_owned()),
        }
        report
    }

    async fn find_uncopied(&self, registry: &ErasureRegistry) -> Result<BTreeMap<ErasureId, String>, WriteError> {
        let missing = self.missing_from_snapshots(registry).await;
        let missing = missing.map_err(|error| WriteError::Storage(format!("cannot read the snapshots: {error}")))?;
        let mut reasons = BTreeMap::new();
        for MissingObject { snapshot, object, .. } in missing {
            let name = snapshot.file_name().unwrap_or_default().display();
            reasons.insert(
                object.id,
                format!("the request has not been copied to snapshot {name} yet"),
            );
        }
        for erasure in registry.active() {
            if self.location().is_ok() && !self.is_in_location(&erasure.request) {
                let reason = "the request has not been copied to the backup location yet";
                reasons.insert(erasure.request.id, reason.to_owned());
            }
        }
        Ok(reasons)
    }

    async fn ensure_copied(&self, erasure: &ErasureRecord) -> Result<(), WriteError> {
        if self.is_in_location(&erasure.request) {
            return Ok(());
        }
        let registry = ErasureRegistry(vec![erasure.clone()]);
        let reason = match within(WRITE_TIMEOUT, self.export_erasures(&registry)).await {
            Ok(true) | Err(BackupError::NotConfigured) => return Ok(()),
            Ok(false) => "this node does not have its list".to_owned(),
            Err(error) => {
                tracing::warn!(%error, "cannot copy an erasure request to the backup location");
                reason_for_client(&error)
            }
        };
        Err(WriteError::Invalid(format!(
            "the erasure request was not withdrawn, because the backup location may lack its copy, and a restore would \
             then bring the data back: {reason}. To accept that, add --allow-restore"
        )))
    }

    async fn revoke(&self, request: &ErasureRequest) -> Result<(), WriteError> {
        let revoke = async {
            self.revoke_in_snapshots(request).await?;
            match self.write_revocation(request).await {
                Err(BackupError::NotConfigured) => Ok(()),
                written => written,
            }
        };
        within(WRITE_TIMEOUT, revoke).await.map_err(|error| {
            tracing::warn!(%error, "cannot revoke an erasure request in a snapshot or the backup location");
            let reason = reason_for_client(&error);
            WriteError::Invalid(format!(
                "the erasure request is withdrawn, but a restore may still apply it: {reason}"
            ))
        })
    }
}

impl BackupService {
    fn is_in_location(&self, request: &ErasureRequest) -> bool {
        self.deployment().is_ok_and(|own| {
            let copy = ErasureObject::new(request, ErasureObjectKind::Request, &own);
            self.erasure_archive.objects.lock().contains(&copy)
        })
    }

    async fn find_affected_backups(
        &self,
        location: &BackupLocation,
        erasure: Option<&ErasureRecord>,
    ) -> Result<ErasureBackupReport, BackupError> {
        let own = self.deployment()?;
        let catalog = location.catalog().await?;
        let mut listing = location.list_erasures().await?;
        let copy = erasure.map(|erasure| ErasureObject::new(&erasure.request, ErasureObjectKind::Request, &own));
        listing
            .0
            .retain(|object| copy.as_ref().is_some_and(|copy| copy.id == object.id));

        let mut report = ErasureBackupReport::default();
        report
            .backups
            .extend(catalog.unreadable.iter().map(|name| (name.clone(), false)));
        let mut unreached = BTreeSet::new();
        let deployments: BTreeSet<&String> = catalog.backups.iter().map(|backup| &backup.record.deployment).collect();
        for deployment in deployments {
            let mut lineage = location.successors(deployment).await?;
            lineage.push(deployment.clone());
            let is_reached = lineage.contains(&own);
            let is_copied = !listing.written_by(&lineage).requests(|_| true).is_empty();
            for backup in catalog
                .backups
                .iter()
                .filter(|backup| backup.record.deployment == *deployment)
            {
                let stays_erased = match &copy {
                    None => is_reached,
                    Some(copy) if copy.may_be_missing_from(&backup.record) => is_copied,
                    Some(_) if *deployment == own => continue,
                    // Another deployment has applied the list, but the filter never ran on its data.
                    Some(_) => true,
                };
                if !stays_erased && !is_reached {
                    unreached.insert(deployment.as_str());
                }
                report.backups.insert(backup.name.clone(), stays_erased);
            }
        }
        if !unreached.is_empty() {
            let advice = self.takeover_advice(&unreached).await;
            report.warnings.push(format!(
                "erasure requests of this deployment do not apply to the backups of {}{advice}",
                Vec::from_iter(unreached).join(", ")
            ));
        }
        if erasure.is_some_and(ErasureRecord::is_active) && copy.is_some_and(|copy| !listing.0.contains(&copy)) {
            let warning = "the request has not been copied to the backup location yet. The nodes keep trying";
            report.warnings.push(warning.to_owned());
        }
        Ok(report)
    }

    fn restore_warning(&self, restore: &RestoreRecord, erasure: Option<&ErasureRecord>) -> Option<String> {
        if erasure.is_some_and(|erasure| restore.erasures.applied.contains(&erasure.request.id)) {
            return Some(format!(
                "the restore of {} applied this request by its ids. Matching spans that the original no longer \
                 had at the time of the request may be back: run its filter again",
                restore.name
            ));
        }
        let uses_same_location = self.location().is_ok_and(|location| location.url() == restore.from);
        (restore.deployment.is_some() && !uses_same_location).then(|| {
            format!(
                "this deployment was restored from backup {}, which is not in its --backup.url. The original's backups \
                 may contain the data, and erasure requests of this deployment do not apply to them",
                restore.name
            )
        })
    }
}
