//! Downloads one node of a backup into an empty data directory.

use super::erasures::RestoredCopy;
use super::error::BackupError;
use super::format::{BackedUpNode, BackupRecord, NodeManifest};
use super::location::{BackupLocation, StoredBackup};
use super::peer_position::PeerPosition;
use super::{CONCURRENT_CHUNKS, blocking};
use crate::snapshots::{
    DATA_DIR, META_DIR, NewerBackup, RESTORED_ERASURES_DIR, RestoreMode, RestoreRecord, StagedRestore,
};
use common_server::api::backups::{BackupState, LATEST_BACKUP};
use futures::{StreamExt as _, stream};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};
use vtstorage_engine::store::{salvage_metadata, salvage_store};
use vtstorage_raft::metadata;

const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of backups that an error message suggests.
const MAX_SUGGESTED_BACKUPS: usize = 5;

/// The value of `--storage.restoreNode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestoreNodeSelector {
    pub(super) position: usize,
    /// All pods of a StatefulSet have the same flags, also those that are added after the restore.
    is_pod: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("expected a number from 0, or the name of a StatefulSet's pod, such as vtstorage-0")]
pub struct InvalidRestoreNode;

impl FromStr for RestoreNodeSelector {
    type Err = InvalidRestoreNode;

    fn from_str(text: &str) -> Result<Self, InvalidRestoreNode> {
        let ordinal = text.rsplit_once('-').filter(|(set, _)| !set.is_empty());
        let number = ordinal.map_or(text, |(_, ordinal)| ordinal);
        Ok(Self {
            position: number.parse().map_err(|_| InvalidRestoreNode)?,
            is_pod: ordinal.is_some(),
        })
    }
}

/// The backup that `--storage.restoreFrom` names.
pub(super) struct RestoreSource {
    pub(super) location: BackupLocation,
    pub(super) name: String,
    pub(super) skip_damaged: bool,
    pub(super) peer_position: Option<PeerPosition>,
}

impl RestoreSource {
    /// `configured` is the location in `--backup.url`, which may have further erasure requests.
    pub(super) async fn restore(
        &self,
        configured: Option<&BackupLocation>,
        staged: StagedRestore,
        mode: RestoreMode,
        selector: Option<RestoreNodeSelector>,
    ) -> io::Result<()> {
        let mut record = RestoreRecord {
            from: self.location.url(),
            name: self.name.clone(),
            node: Some(selector.map_or(0, |selector| selector.position)),
            was_latest: self.name == LATEST_BACKUP,
            ..RestoreRecord::default()
        };
        let found = self.find_backup().await;
        if found.is_err() && self.is_added_pod(selector).await {
            record.started_empty = true;
            return staged.finish_empty(record).await;
        }
        let backup = found?;
        let name = &backup.name;
        record.name = name.clone();
        record.created_unix_ms = backup.record.created_unix_ms;
        let selector = selector.or_else(|| self.select_by_peers(&backup));
        record.node = selector.map(|selector| selector.position).or(record.node);
        let Some(node) = select_node(&backup, mode, selector)? else {
            record.started_empty = true;
            return staged.finish_empty(record).await;
        };
        let failed = |error: BackupError| io::Error::other(format!("cannot restore backup {name}: {error}"));
        let manifest = match self.location.read_manifest(&node.manifest).await {
            Err(error) if error.is_damage() => return Err(unusable_node_error(&backup, error)),
            read => read.map_err(failed)?,
        };
        let staging_dir = staged.staging_dir(&manifest.snapshot).await?;
        // This is only a hint, so a failure must not stop the restore.
        if let Ok(Some(newest)) = self.location.find_newer(&backup).await {
            tracing::warn!(
                name,
                newest = newest.name,
                "restoring a backup although a newer one exists"
            );
            record.newer_backup = Some(NewerBackup {
                is_from_successor: newest.record.deployment != backup.record.deployment,
                name: newest.name,
            });
        }
        let created = backup.record.to_info(name).created;
        tracing::info!(
            name,
            created,
            node = node.addr,
            bytes = node.bytes,
            "downloading a backup"
        );
        record.skipped_files = match self.download_files(&manifest, &staging_dir).await {
            Err(error) if error.is_damage() => {
                return Err(io::Error::other(format!(
                    "cannot restore backup {name}: {error}. To restore the rest, add --storage.restoreSkipDamaged"
                )));
            }
            downloaded => downloaded.map_err(failed)?,
        };
        if !record.skipped_files.is_empty() {
            let directory = staging_dir.clone();
            let files = record.skipped_files.clone();
            let node_id = manifest.snapshot.node.clone();
            let salvaged = blocking(move || salvage(&directory, &files, node_id.as_deref())).await;
            salvaged.map_err(|error| unusable_node_error(&backup, error))?;
        }
        // Last, so that requests made during a long download are included.
        let erasures_dir = staging_dir.join(RESTORED_ERASURES_DIR);
        let copy = RestoredCopy::Backup {
            record: &backup.record,
            location: &self.location,
        };
        let downloaded = copy.collect_erasures(configured, erasures_dir, self.skip_damaged);
        record.erasures = match downloaded.await {
            Err(error) if error.is_damage() => {
                return Err(io::Error::other(format!(
                    "cannot restore backup {name}: {error}. To restore it without this erasure request, whose data then \
                     returns, add --storage.restoreSkipDamaged"
                )));
            }
            downloaded => downloaded.map_err(failed)?,
        };
        record.deployment = Some(backup.record.deployment.clone());
        record.expected_spans = manifest.contents.map(|contents| contents.spans);
        record.backup_loss = describe_loss(&backup.record);
        if let Some(contents) = &backup.record.contents {
            record.cold_days = contents.cold_days.keys().copied().collect();
        }
        staged.finish(&manifest.snapshot, record).await?;
        tracing::info!(name, from = self.location.url(), "restored a backup");
        Ok(())
    }

    /// Returns the default of `--storage.restoreNode`, if the peers are as many as the nodes of the backup.
    fn select_by_peers(&self, backup: &StoredBackup) -> Option<RestoreNodeSelector> {
        let position = self.peer_position?.in_backup_of(backup.record.nodes.len())?;
        Some(RestoreNodeSelector {
            position,
            is_pod: false,
        })
    }

    /// True if the location has backups, but none with a node for this pod. Such a pod starts empty even if the backup in
    /// its leftover flag has expired, or `latest` has become ambiguous.
    async fn is_added_pod(&self, selector: Option<RestoreNodeSelector>) -> bool {
        let Some(pod) = selector.filter(|selector| selector.is_pod) else {
            return false;
        };
        let catalog = self.location.catalog().await.unwrap_or_default();
        let most_nodes = catalog.backups.iter().map(|backup| backup.record.nodes.len()).max();
        catalog.unreadable.is_empty() && most_nodes.is_some_and(|nodes| (1..=pod.position).contains(&nodes))
    }

    async fn find_backup(&self) -> io::Result<StoredBackup> {
        let error = match self.location.find_committed(&self.name).await {
            Ok(backup) => return Ok(backup),
            Err(error @ BackupError::Bucket(_)) => return Err(io::Error::other(error)),
            Err(error) => error,
        };
        let catalog = self.location.catalog().await.unwrap_or_default();
        let newest = catalog.complete().take(MAX_SUGGESTED_BACKUPS);
        let newest: Vec<&str> = newest.map(|backup| backup.name.as_str()).collect();
        let is_damaged = |backup: &&StoredBackup| backup.record.state() == BackupState::Damaged;
        let hint = if !newest.is_empty() {
            format!("The newest complete backups are: {}", newest.join(", "))
        } else if let Some(damaged) = catalog.backups.iter().rfind(is_damaged) {
            format!(
                "The newest damaged backup is {}: give its name, and add --storage.restoreSkipDamaged",
                damaged.name
            )
        } else {
            "The URL must be the value of --backup.url, followed by /NAME or /latest".to_owned()
        };
        Err(io::Error::other(format!("{error}. {hint}")))
    }

    /// Returns the files that are incomplete, because a damaged object was skipped.
    async fn download_files(&self, manifest: &NodeManifest, directory: &Path) -> Result<BTreeSet<String>, BackupError> {
        let mut paths = Vec::new();
        let mut chunks = Vec::new();
        for file in &manifest.files {
            let path = directory.join(file.path.as_str());
            let mut offset = 0_u64;
            for chunk in &file.chunks {
                chunks.push((file.path.as_str().to_owned(), offset, chunk.clone()));
                offset = offset.saturating_add(chunk.bytes);
            }
            paths.push(path);
        }
        let paths = blocking(move || create_empty_files(&paths).map(|()| paths)).await?;
        let downloads = stream::iter(chunks).map(|(file, offset, chunk)| async move {
            let content = match self.location.read_object(&chunk.object).await {
                Err(error) if error.is_damage() && self.skip_damaged => {
                    tracing::error!(%error, %file, "skipping a damaged file of the backup");
                    return Ok((chunk.bytes, Some(file)));
                }
                read => read?,
            };
            let path = directory.join(file);
            blocking(move || File::options().write(true).open(path)?.write_all_at(&content, offset)).await?;
            Ok::<_, BackupError>((chunk.bytes, None))
        });
        let mut downloads = downloads.buffer_unordered(CONCURRENT_CHUNKS);
        let total = manifest.bytes();
        let mut done = 0;
        let mut logged_at = Instant::now();
        let mut skipped_files = BTreeSet::new();
        while let Some(downloaded) = downloads.next().await {
            let (bytes, skipped_file) = downloaded?;
            done += bytes;
            skipped_files.extend(skipped_file);
            if logged_at.elapsed() >= PROGRESS_LOG_INTERVAL {
                tracing::info!(done_bytes = done, total_bytes = total, "still downloading the backup");
                logged_at = Instant::now();
            }
        }
        let folders = [DATA_DIR, META_DIR].map(|folder| directory.join(folder));
        let sync_all = move || {
            let folders = folders.iter().filter(|folder| folder.exists());
            paths
                .iter()
                .chain(folders)
                .try_for_each(|path| File::open(path)?.sync_all())
        };
        blocking(sync_all).await?;
        Ok(skipped_files)
    }
}

/// Makes the snapshot in `directory` usable without `lost_files`. `node_id` is set for a cluster node.
fn salvage(directory: &Path, lost_files: &BTreeSet<String>, node_id: Option<&str>) -> io::Result<()> {
    let lost_in = |folder: &str| -> BTreeSet<String> {
        let names = lost_files
            .iter()
            .filter_map(|file| file.strip_prefix(folder)?.strip_prefix('/'));
        names.map(str::to_owned).collect()
    };
    let mut incarnation = None;
    if let Some(node_id) = node_id {
        let meta = directory.join(META_DIR);
        salvage_metadata(&meta, &lost_in(META_DIR)).map_err(io::Error::other)?;
        let state = metadata::read_state(&meta)?;
        let mut members = state.iter().flat_map(|state| state.members.values());
        let member = members.find(|member| member.id.to_string() == node_id);
        incarnation = member.map(|member| member.incarnation);
    }
    salvage_store(&directory.join(DATA_DIR), &lost_in(DATA_DIR), incarnation).map_err(io::Error::other)
}

fn unusable_node_error(backup: &StoredBackup, reason: impl Display) -> io::Error {
    let advice = if backup.record.nodes.len() > 1 {
        "Restore another backup on all nodes. Or, if other nodes have replicas, restore those, and start this one without \
         the --storage.restore* flags"
    } else {
        "Restore another backup"
    };
    io::Error::other(format!("cannot restore backup {}: {reason}. {advice}", backup.name))
}

fn describe_loss(backup: &BackupRecord) -> Option<String> {
    let mut losses = Vec::new();
    if backup.lost_slots > 0 {
        losses.push(format!("{} lost slots", backup.lost_slots));
    }
    losses.extend(backup.damaged_days.iter().map(|day| format!("damaged data of {day}")));
    (!losses.is_empty()).then(|| losses.join(", "))
}

fn create_empty_files(paths: &[PathBuf]) -> io::Result<()> {
    for path in paths {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        File::create(path)?;
    }
    Ok(())
}

/// Returns the node to restore, or `None` if this node starts empty.
fn select_node(
    backup: &StoredBackup,
    mode: RestoreMode,
    selector: Option<RestoreNodeSelector>,
) -> io::Result<Option<&BackedUpNode>> {
    let name = &backup.name;
    let nodes = &backup.record.nodes;
    match selector {
        None if nodes.len() == 1 => return Ok(nodes.first()),
        Some(selector) if selector.is_pod || selector.position < nodes.len() => return Ok(nodes.get(selector.position)),
        _ => {}
    }
    if mode == RestoreMode::Standalone {
        return Err(io::Error::other(format!(
            "backup {name} comes from a cluster: restore it into {} vtstorage nodes",
            nodes.len()
        )));
    }
    let choices = nodes.iter().enumerate();
    let choices: Vec<String> = choices
        .map(|(index, node)| format!("{index} ({})", node.addr))
        .collect();
    Err(io::Error::other(format!(
        "to add this node to a running cluster, remove the --storage.restore* flags. To restore, set \
         --storage.restoreNode to a different node of backup {name} on each storage node: {}. Or omit it, and list \
         exactly {} addresses in --cluster.peers, including this node's --cluster.advertiseAddr",
        choices.join(", "),
        nodes.len()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_selected_by_position_or_pod_name() {
        let parse = |text: &str| {
            text.parse::<RestoreNodeSelector>()
                .ok()
                .map(|node| (node.position, node.is_pod))
        };
        assert_eq!(parse("0"), Some((0, false)));
        assert_eq!(parse("traces-2-vtstorage-11"), Some((11, true)));
        for text in ["", "-1", "s1", "s1:10491", "$(POD_NAME)"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
