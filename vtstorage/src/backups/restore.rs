//! Downloads one node of a backup into an empty data directory.

use super::error::BackupError;
use super::format::{BackedUpNode, NodeManifest};
use super::location::{BackupLocation, StoredBackup};
use super::{CONCURRENT_CHUNKS, blocking};
use crate::snapshots::{DATA_DIR, META_DIR, RESTORED_ERASURES_DIR, RestoreMode, RestoreRecord, StagedRestore};
use futures::{StreamExt as _, stream};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of backups that an error message suggests.
const MAX_SUGGESTED_BACKUPS: usize = 5;

/// The value of `--storage.restoreNode`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RestoreNodeSelector {
    position: usize,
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
}

impl RestoreSource {
    pub(super) async fn restore(
        &self,
        staged: StagedRestore,
        mode: RestoreMode,
        selector: Option<RestoreNodeSelector>,
    ) -> io::Result<()> {
        let backup = self.find_backup().await?;
        let name = &backup.name;
        let Some(node) = select_node(&backup, mode, selector)? else {
            tracing::info!(name, "starting empty: the backup has no node with this pod's ordinal");
            return Ok(());
        };
        let failed = |error: BackupError| io::Error::other(format!("cannot restore backup {name}: {error}"));
        let manifest = self.location.read_manifest(&node.manifest).await.map_err(failed)?;
        let staging_dir = staged.staging_dir(&manifest.snapshot).await?;
        let created = backup.record.to_info(name).created;
        tracing::info!(
            name,
            created,
            node = node.addr,
            bytes = node.bytes,
            "downloading a backup"
        );
        self.download_files(&manifest, &staging_dir).await.map_err(failed)?;
        // Last, so that requests made during a long download are included.
        let erasures_dir = staging_dir.join(RESTORED_ERASURES_DIR);
        let downloaded = self.location.download_erasures(&backup.record, erasures_dir).await;
        downloaded.map_err(failed)?;
        let record = RestoreRecord {
            from: self.location.url(),
            name: name.clone(),
            created_unix_ms: backup.record.created_unix_ms,
            deployment: Some(backup.record.deployment.clone()),
            node: Some(selector.map_or(0, |selector| selector.position)),
        };
        staged.finish(&manifest.snapshot, record).await?;
        tracing::info!(name, from = self.location.url(), "restored a backup");
        Ok(())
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
        let hint = if newest.is_empty() {
            "The URL must be the value of --backup.url, followed by /NAME or /latest".to_owned()
        } else {
            format!("The newest complete backups are: {}", newest.join(", "))
        };
        Err(io::Error::other(format!("{error}. {hint}")))
    }

    async fn download_files(&self, manifest: &NodeManifest, directory: &Path) -> Result<(), BackupError> {
        let mut paths = Vec::new();
        let mut chunks = Vec::new();
        for file in &manifest.files {
            let path = directory.join(file.path.as_str());
            let mut offset = 0_u64;
            for chunk in &file.chunks {
                chunks.push((path.clone(), offset, chunk.clone()));
                offset = offset.saturating_add(chunk.bytes);
            }
            paths.push(path);
        }
        let paths = blocking(move || create_empty_files(&paths).map(|()| paths)).await?;
        let downloads = stream::iter(chunks).map(|(path, offset, chunk)| async move {
            let content = self.location.read_object(&chunk.object).await?;
            blocking(move || File::options().write(true).open(path)?.write_all_at(&content, offset)).await?;
            Ok::<_, BackupError>(chunk.bytes)
        });
        let mut downloads = downloads.buffer_unordered(CONCURRENT_CHUNKS);
        let total = manifest.bytes();
        let mut done = 0;
        let mut logged_at = Instant::now();
        while let Some(bytes) = downloads.next().await {
            done += bytes?;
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
        Ok(blocking(sync_all).await?)
    }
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
        "set --storage.restoreNode to a different node of backup {name} on each storage node: {}",
        choices.join(", ")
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
