//! Reads a whole backup and compares it with its checksums. Damage is noted in the records of all backups that it
//! affects, so that they are no longer listed as complete, and the next backup uploads those chunks again.

use super::CONCURRENT_CHUNKS;
use super::error::BackupError;
use super::format::{BackupRecord, ObjectName};
use super::location::StoredBackup;
use super::service::BackupService;
use super::tasks::TaskProgress;
use common_server::api::backups::{BackupVerifyResult, LATEST_BACKUP};
use futures::{StreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of damaged objects that the result describes.
const MAX_PROBLEMS: usize = 20;

impl BackupService {
    pub(super) async fn verify(&self, name: &str, progress: &TaskProgress) -> Result<BackupVerifyResult, BackupError> {
        let location = self.location()?;
        let backup = if name == LATEST_BACKUP {
            location.find_newest_of(&self.deployment()?).await?
        } else {
            location.find_committed(name).await?
        };
        let mut damage = BTreeMap::new();
        let mut chunks = BTreeMap::new();
        for node in &backup.record.nodes {
            match location.read_manifest(&node.manifest).await {
                Ok(manifest) => chunks.extend(manifest.chunks().map(|chunk| (chunk.object.clone(), chunk.bytes))),
                Err(error) if error.is_damage() => _ = damage.insert(node.manifest.clone(), error),
                Err(error) => return Err(error),
            }
        }
        let objects = (chunks.len() + backup.record.nodes.len()) as u64;
        let bytes = chunks.values().sum();
        progress.add_total(bytes);
        let reads = stream::iter(chunks).map(|(object, bytes)| async move {
            let error = location.read_object(&object).await.err();
            progress.add_done(bytes);
            (object, error)
        });
        let mut reads = reads.buffer_unordered(CONCURRENT_CHUNKS);
        while let Some((object, error)) = reads.next().await {
            match error {
                Some(error) if error.is_damage() => _ = damage.insert(object, error),
                Some(error) => return Err(error),
                None => {}
            }
        }
        let mut problems: Vec<String> = damage.values().take(MAX_PROBLEMS).map(ToString::to_string).collect();
        if damage.len() > MAX_PROBLEMS {
            problems.push(format!("{} more objects are damaged", damage.len() - MAX_PROBLEMS));
        }
        problems.extend(location.check_erasures(&backup.record).await?);
        let damaged_objects = damage.into_keys().collect();
        let damaged_backups = match record_damage(self, &backup, &damaged_objects).await {
            Ok(names) => names,
            // The finding matters more, and the credentials may be read-only.
            Err(error) if !problems.is_empty() => {
                problems.push(format!("the backups could not be marked as damaged: {error}"));
                vec![backup.name.clone()]
            }
            Err(error) => return Err(error),
        };
        let backups = self.list().await?.backups;
        let listed = backups.into_iter().find(|listed| listed.name == backup.name);
        Ok(BackupVerifyResult {
            name: backup.name,
            objects,
            bytes,
            problems,
            damaged_backups,
            contents: listed.map(|listed| listed.contents).unwrap_or_default(),
        })
    }
}

/// Updates the records with the result of a verification, and returns the names of the affected backups.
async fn record_damage(
    service: &BackupService,
    verified: &StoredBackup,
    damaged: &BTreeSet<ObjectName>,
) -> Result<Vec<String>, BackupError> {
    // This also clears the mark after an operator has put the objects back.
    set_damaged_objects(service, verified, damaged.clone()).await?;
    if damaged.is_empty() {
        return Ok(Vec::new());
    }
    let location = service.location()?;
    let mut names = vec![verified.name.clone()];
    for other in location.catalog().await?.backups {
        if other.name == verified.name {
            continue;
        }
        let referenced = match location.referenced_objects(&other.record).await {
            Err(error) if error.is_damage() => continue,
            referenced => referenced?,
        };
        let mut shared: BTreeSet<ObjectName> = referenced.intersection(damaged).cloned().collect();
        if !shared.is_empty() {
            shared.extend(other.record.damaged_objects.iter().cloned());
            set_damaged_objects(service, &other, shared).await?;
            names.push(other.name);
        }
    }
    Ok(names)
}

async fn set_damaged_objects(
    service: &BackupService,
    backup: &StoredBackup,
    damaged_objects: BTreeSet<ObjectName>,
) -> Result<(), BackupError> {
    if backup.record.damaged_objects == damaged_objects {
        return Ok(());
    }
    // A copy reports damage in its original's backups, but does not write to them.
    let location = service.location()?;
    let catalog = location.catalog().await?;
    let deployment = service.owned_deployment().await?;
    let lineage = location.lineage(&catalog, &deployment).await?;
    if !lineage.contains(&backup.record.deployment) {
        return Ok(());
    }
    let record = BackupRecord {
        damaged_objects,
        ..backup.record.clone()
    };
    location.write_record(&backup.name, &record, Some(backup)).await
}
