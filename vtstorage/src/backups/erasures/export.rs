//! Writes this deployment's erasure requests to the backup location, and deletes the obsolete ones.

use super::objects::{ErasureListing, ErasureObject, ErasureObjectKind, encode};
use crate::backups::error::BackupError;
use crate::backups::location::BackupCatalog;
use crate::backups::service::BackupService;
use crate::snapshots::finished_erasures;
use bytes::Bytes;
use common_cluster::{ErasureId, ErasureRecord, ErasureRegistry, ErasureRequest, ErasureStage};
use std::collections::BTreeSet;

impl BackupService {
    /// Copies the active requests to the location, and marks the withdrawn ones there. Returns false if this node does
    /// not have the lists of all active requests yet.
    pub(in crate::backups) async fn export_erasures(&self, registry: &ErasureRegistry) -> Result<bool, BackupError> {
        if registry.is_empty() {
            return Ok(true);
        }
        let location = self.location()?;
        let listing = location.list_erasures().await?;
        self.erasure_archive.objects.lock().clone_from(&listing.0);
        // Verifying the name may write and wait, so it is done only if there is work.
        if missing_objects(registry, &listing, Some(&self.deployment()?)).is_empty() {
            return Ok(true);
        }
        let deployment = self.owned_deployment().await?;
        let mut has_all_lists = true;
        for (object, request) in missing_objects(registry, &listing, Some(&deployment)) {
            let Some(content) = self.object_content(&object, request).await? else {
                has_all_lists = false;
                continue;
            };
            location.bucket.put(&object.to_string(), content).await?;
            self.erasure_archive.objects.lock().insert(object);
        }
        // An older clone lacks these requests. After a new job, it cannot continue under this name, and its takeover
        // names them. One node is enough, and many would compete for the marker.
        if has_all_lists && self.metadata.is_leader() {
            self.start_job().await?;
        }
        Ok(has_all_lists)
    }

    /// Returns `None` if this node does not have the request's list yet.
    pub(super) async fn object_content(
        &self,
        object: &ErasureObject,
        request: &ErasureRequest,
    ) -> Result<Option<Bytes>, BackupError> {
        if object.kind != ErasureObjectKind::Request {
            return Ok(Some(Bytes::new()));
        }
        let list = self.engine.erasure_list(request.id).await?;
        list.map(|list| encode(request, &list)).transpose()
    }

    /// Marks a request as revoked. Deleting its copy would not be enough: a predecessor may have another one, and a node
    /// that has not seen the withdrawal yet would write it again.
    pub(super) async fn write_revocation(&self, request: &ErasureRequest) -> Result<(), BackupError> {
        let location = self.location()?;
        let deployment = self.owned_deployment().await?;
        let marker = ErasureObject::new(request, ErasureObjectKind::Revoked, &deployment);
        Ok(location.bucket.put(&marker.to_string(), Bytes::new()).await?)
    }

    /// Returns the requests that a backup that begins now does not need after a restore.
    pub(in crate::backups) async fn finished_erasures(&self) -> Result<BTreeSet<ErasureId>, BackupError> {
        // In this order, an own request is unknown to the state only if it has ended and its record was dropped, by a
        // full registry or by the conversion to a cluster.
        let listing = self.location()?.list_erasures().await?;
        let state = self.metadata.newest_state().await?;
        let own = Some(self.deployment()?);
        let dropped = listing
            .0
            .iter()
            .filter(|object| object.deployment == own && state.erasures.get(object.id).is_none());
        let mut finished = finished_erasures(&state);
        finished.extend(dropped.map(|object| object.id));
        Ok(finished)
    }

    /// Deletes the requests of this deployment and its confirmed predecessors that have ended, and that no backup lacks.
    pub(in crate::backups) async fn delete_obsolete_erasures(
        &self,
        catalog: &BackupCatalog,
    ) -> Result<(), BackupError> {
        let location = self.location()?;
        let listing = location.list_erasures().await?;
        // It is unknown which requests a backup with a corrupt record lacks.
        if listing.0.is_empty() || !catalog.unreadable.is_empty() {
            return Ok(());
        }
        let own = self.owned_deployment().await?;
        let mut deployments: BTreeSet<String> = listing
            .0
            .iter()
            .filter_map(|object| object.deployment.clone())
            .collect();
        deployments.extend(catalog.backups.iter().map(|backup| backup.record.deployment.clone()));
        let mut managed = BTreeSet::new();
        for deployment in deployments {
            if location.last_successor(&deployment).await? == own {
                managed.insert(deployment);
            }
        }
        let state = self.metadata.require_state()?;
        let obsolete = obsolete_objects(&listing, catalog, &managed, &state.erasures);
        location.delete_objects(obsolete).await
    }
}

/// The objects in a snapshot name no deployment.
pub(super) fn missing_objects<'r>(
    registry: &'r ErasureRegistry,
    listing: &ErasureListing,
    deployment: Option<&str>,
) -> Vec<(ErasureObject, &'r ErasureRequest)> {
    let copied = listing.ids(ErasureObjectKind::Request);
    let mut missing = Vec::new();
    for erasure in &registry.0 {
        let kind = match erasure.stage {
            ErasureStage::Erasing | ErasureStage::Done => ErasureObjectKind::Request,
            ErasureStage::Withdrawn if copied.contains(&erasure.request.id) => ErasureObjectKind::Withdrawn,
            ErasureStage::Withdrawn | ErasureStage::Expired => continue,
        };
        let object = ErasureObject {
            deployment: deployment.map(str::to_owned),
            ..ErasureObject::anonymous(&erasure.request, kind)
        };
        if !listing.0.contains(&object) {
            missing.push((object, &erasure.request));
        }
    }
    missing
}

fn obsolete_objects(
    listing: &ErasureListing,
    catalog: &BackupCatalog,
    managed: &BTreeSet<String>,
    registry: &ErasureRegistry,
) -> Vec<String> {
    let records = || catalog.backups.iter().map(|backup| &backup.record);
    // An object without a deployment may belong to any deployment that has a backup here.
    let manages_all = records().all(|record| managed.contains(&record.deployment));
    let is_obsolete = |object: &ErasureObject| {
        object
            .deployment
            .as_ref()
            .map_or(manages_all, |name| managed.contains(name))
            && !registry.get(object.id).is_some_and(ErasureRecord::is_active)
            && !records().any(|record| object.may_be_missing_from(record))
    };
    // Markers stay as long as any copy of their request does.
    let kept = listing
        .0
        .iter()
        .filter(|object| object.kind == ErasureObjectKind::Request && !is_obsolete(object));
    let kept: BTreeSet<ErasureId> = kept.map(|object| object.id).collect();
    let obsolete = listing.0.iter().filter(|object| {
        is_obsolete(object) && (object.kind == ErasureObjectKind::Request || !kept.contains(&object.id))
    });
    obsolete.map(ToString::to_string).collect()
}
