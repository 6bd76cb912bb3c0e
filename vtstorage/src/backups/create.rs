//! The first and the last step of a backup, which one node takes for all.

use super::contents::{BackupContents, count_lost_slots};
use super::error::BackupError;
use super::format::{BackedUpNode, BackupRecord, NodeManifest, ObjectName};
use super::location::BackupCatalog;
use super::service::BackupService;
use common_cluster::{ClusterCommand, FeatureLevel, LossRegistry};
use common_model::time::UnixNanos;
use common_plan::query::natural_order::compare_natural;
use common_server::api::backups::BackupInfo;
use std::collections::BTreeSet;

impl BackupService {
    /// Writes the record of an incomplete backup. While it exists, garbage collection deletes nothing.
    pub(super) async fn begin(&self, name: &str) -> Result<BackupInfo, BackupError> {
        let location = self.location()?;
        let deployment = self.start_job().await?;
        let previous = location.read_record(name).await?;
        let failed = previous.as_ref().map(|previous| &previous.record);
        if failed.is_some_and(|failed| failed.is_committed() || failed.deployment != deployment) {
            return Err(BackupError::Exists(name.to_owned()));
        }
        let id = match failed {
            // A retry keeps the objects that the failed attempt has uploaded, unless it would have to replace one.
            Some(failed) if !has_damaged_uploads(&location.catalog().await?, &failed.id) => failed.id.clone(),
            _ => format!("{:016x}", rand::random::<u64>()),
        };
        self.record_begun_backup(&deployment).await?;
        // A restore of this backup needs the copies of the requests that are still in progress.
        let state = self.metadata.require_state()?;
        self.export_erasures(&state.erasures).await?;
        let record = BackupRecord {
            id,
            deployment,
            created_unix_ms: UnixNanos::now().0 / 1_000_000,
            finished_erasures: Some(self.finished_erasures().await?),
            ..BackupRecord::default()
        };
        location.write_record(name, &record, previous.as_ref()).await?;
        Ok(record.to_info(name))
    }

    /// Marks the data before its snapshot is taken. Data without the mark comes from an earlier backup or volume.
    async fn record_begun_backup(&self, deployment: &str) -> Result<(), BackupError> {
        let state = self.metadata.newest_state().await?;
        if state.level < FeatureLevel::DURABILITY {
            return Ok(());
        }
        let count = state.losses.backups_begun_by(deployment).saturating_add(1);
        let losses = LossRegistry {
            backups_begun: [(deployment.to_owned(), count)].into(),
            ..LossRegistry::default()
        };
        Ok(self.metadata.commit(ClusterCommand::RecordLosses(losses)).await?)
    }

    /// Completes a backup, after checking that the manifests cover all nodes at one moment.
    pub(super) async fn commit(
        &self,
        name: &str,
        manifest_names: Vec<String>,
        accepts_loss: bool,
    ) -> Result<BackupInfo, BackupError> {
        let location = self.location()?;
        let backup = location.find_in_progress(name, &self.start_job().await?).await?;
        let mut nodes = Vec::new();
        let mut manifests = Vec::new();
        for manifest_name in manifest_names {
            let manifest_name = ObjectName::try_from(manifest_name).ok();
            let manifest_name = manifest_name.filter(|name| name.backup_id() == backup.record.id);
            let manifest_name = manifest_name.ok_or(BackupError::MixedSnapshots)?;
            let mut manifest = location.read_manifest(&manifest_name).await?;
            nodes.push(BackedUpNode {
                addr: manifest.addr.clone(),
                manifest: manifest_name,
                bytes: manifest.bytes(),
                uploaded_bytes: manifest.uploaded_bytes,
            });
            // The file lists of all nodes together may be large.
            manifest.files = Vec::new();
            manifests.push(manifest);
        }
        check_consistency(&manifests)?;
        // In this order, the position of a StatefulSet's pod is its ordinal.
        nodes.sort_by(|a, b| compare_natural(&a.addr, &b.addr));
        let counted: Vec<_> = manifests.into_iter().filter_map(|manifest| manifest.contents).collect();
        let is_fully_counted = counted.len() == nodes.len();
        let damaged_days = counted.iter().flat_map(|node| &node.damaged_days).copied().collect();
        let damaged_parts = counted.iter().map(|node| node.damaged_parts).sum();
        let (lost_slots, mut losses) = if let Some(node) = counted.first() {
            (node.lost_slots, LossRegistry::default())
        } else {
            let state = self.metadata.require_state()?;
            (count_lost_slots(&state), self.with_own_losses(&state))
        };
        for node in &counted {
            losses.merge(&node.losses);
        }
        let contents = counted.into_iter().map(|node| node.share).reduce(BackupContents::merge);
        let record = BackupRecord {
            nodes,
            contents: contents.filter(|_| is_fully_counted),
            lost_slots,
            damaged_days,
            damaged_parts,
            losses,
            accepts_loss,
            ..backup.record.clone()
        };
        location.write_record(name, &record, Some(&backup)).await?;
        let info = record.to_info(name);
        tracing::info!(name, info.bytes, info.uploaded_bytes, "created a backup");
        match self.list().await {
            Ok(list) => Ok(list
                .backups
                .into_iter()
                .find(|listed| listed.name == name)
                .unwrap_or(info)),
            Err(error) => {
                tracing::warn!(%error, "cannot compare the backup with earlier ones, or update its metric yet");
                Ok(info)
            }
        }
    }
}

fn has_damaged_uploads(catalog: &BackupCatalog, backup_id: &str) -> bool {
    let mut damaged = catalog.backups.iter().flat_map(|backup| &backup.record.damaged_objects);
    damaged.any(|object| object.backup_id() == backup_id)
}

fn check_consistency(manifests: &[NodeManifest]) -> Result<(), BackupError> {
    let snapshots = || manifests.iter().map(|manifest| &manifest.snapshot);
    let moments: BTreeSet<_> = snapshots()
        .map(|snapshot| (&snapshot.name, &snapshot.backup_id, snapshot.version))
        .collect();
    let nodes: BTreeSet<Option<&String>> = snapshots().map(|snapshot| snapshot.node.as_ref()).collect();
    if moments.len() != 1 || nodes.len() != manifests.len() {
        return Err(BackupError::MixedSnapshots);
    }
    let mut members = manifests.iter().flat_map(|manifest| &manifest.members);
    match members.find(|member| !nodes.contains(&Some(*member))) {
        Some(member) => Err(BackupError::MissingNode(member.clone())),
        None => Ok(()),
    }
}
