//! Decides what the `--storage.restore*` flags mean for a node that already has a store. This never reads the backup
//! location, which may be unreachable, or have other backups, by the time a restored node restarts.

use super::restore::RestoreNodeSelector;
use crate::snapshots::{
    DATA_DIR, META_DIR, NO_RESTORE_FILE, RestoreMode, RestoreRecord, SnapshotManifest, StagedRestore,
};
use common_cluster::{ClusterState, NodeId};
use common_server::api::backups::LATEST_BACKUP;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use vtstorage_engine::store::UnusedStore;
use vtstorage_raft::metadata;

/// The values of the `--storage.restore*` flags.
#[derive(Clone, Debug)]
pub(super) struct RestoreFlags {
    pub(super) from: Option<PathBuf>,
    pub(super) node: Option<RestoreNodeSelector>,
    pub(super) skip_damaged: bool,
}

impl RestoreFlags {
    pub(super) fn url(&self) -> Option<&str> {
        self.from.as_deref().and_then(as_url)
    }

    /// Returns the error for a flag that applies only to backups, if `--storage.restoreFrom` names none.
    pub(super) fn missing_url_error(&self) -> Option<String> {
        let flag = match self.url() {
            None if self.node.is_some() => "--storage.restoreNode",
            None if self.skip_damaged => "--storage.restoreSkipDamaged",
            _ => return None,
        };
        Some(format!("{flag} requires the URL of a backup in --storage.restoreFrom"))
    }

    /// Records a start without `--storage.restoreFrom`, so that the flag is known to be new if it appears. Blocks.
    pub(super) fn record_absence(&self, path: &Path) -> io::Result<()> {
        let file = path.join(DATA_DIR).join(NO_RESTORE_FILE);
        if self.from.is_none() && !file.try_exists()? {
            fs::write(file, "This store has been opened without --storage.restoreFrom.\n")?;
        }
        Ok(())
    }

    /// True if a release before 0.5.0 may have acted on these flags. An upgrade must not turn them into a fault. Blocks.
    pub(super) fn may_predate_records(&self, path: &Path, record: Option<&RestoreRecord>) -> bool {
        self.from.is_some() && record.is_none() && !path.join(DATA_DIR).join(NO_RESTORE_FILE).exists()
    }

    /// Returns the reason why a store with this record is not the one that the flags ask for. Blocks.
    pub(super) fn mismatch(&self, record: Option<&RestoreRecord>) -> Option<String> {
        if let Some(error) = self.missing_url_error() {
            return Some(format!(
                "{error}, so it had no effect: set that flag, or remove this one"
            ));
        }
        let from = self.from.as_deref()?;
        let problem = match record {
            None => "--storage.restoreFrom had no effect: this node already has a store, and no record of a restore"
                .to_owned(),
            Some(record) if record.started_empty && !names_source_of(from, record) => {
                "--storage.restoreFrom had no effect: this pod has already started empty".to_owned()
            }
            Some(record) if !names_source_of(from, record) => {
                format!("--storage.restoreFrom had no effect: this node already has a store, from {record}")
            }
            Some(record) if self.node.is_some_and(|node| Some(node.position) != record.node) => {
                format!("--storage.restoreNode had no effect: this node already has a store, from {record}")
            }
            Some(_) => return None,
        };
        Some(format!(
            "{problem}. To restore, use a new --storageDataPath. To keep this data, remove the --storage.restore* flags"
        ))
    }

    /// Returns `None` if the node keeps its store. Blocks.
    pub(super) fn begin_restore(&self, path: &Path, mode: RestoreMode) -> io::Result<Option<StagedRestore>> {
        match self.find_replaceable_store(path)? {
            Some(store) => Ok(Some(StagedRestore::replacing(store, path, mode))),
            None => StagedRestore::begin(path, mode),
        }
    }

    /// Returns the store if it is in the way of the restore only because the node has started once without the flags.
    ///
    /// Fails if that store belongs to a cluster without spans. Its metadata is never removed, because other nodes rely
    /// on its Raft vote.
    fn find_replaceable_store(&self, path: &Path) -> io::Result<Option<UnusedStore>> {
        let Ok(record) = RestoreRecord::read(path) else {
            return Ok(None);
        };
        // Replacing a symbolic link would put the data on another disk.
        let is_directory = path.join(DATA_DIR).symlink_metadata().is_ok_and(|data| data.is_dir());
        if self.mismatch(record.as_ref()).is_none() || !is_directory {
            return Ok(None);
        }
        // A store that cannot be inspected is kept. Opening it reports the reason.
        let Ok(Some(store)) = UnusedStore::find(path) else {
            return Ok(None);
        };
        let meta = path.join(META_DIR);
        if !meta.try_exists()? {
            tracing::info!("the restore replaces the existing store, which has never had any spans");
            return Ok(Some(store));
        }
        let is_cluster_empty = |state: Option<ClusterState>| state.as_ref().is_none_or(spreads_all_spans);
        let is_flag_new = record.is_none() && !self.may_predate_records(path, None);
        if is_flag_new && metadata::read_state(&meta).is_ok_and(is_cluster_empty) {
            return Err(io::Error::other(format!(
                "--storage.restoreFrom cannot take effect: this node has already started without it, although {} has no \
                 spans. To restore, stop all storage nodes, and give each a new --storageDataPath. Otherwise, remove the \
                 --storage.restore* flags",
                path.display()
            )));
        }
        Ok(None)
    }
}

/// True if every member has its share of all spans of the cluster. Otherwise, a node without spans may be a pod that was
/// added to a restored cluster, and must keep starting.
fn spreads_all_spans(state: &ClusterState) -> bool {
    let oldest_entries = state.placement.slots.iter().filter_map(|history| history.first());
    let holders: BTreeSet<&NodeId> = oldest_entries.flat_map(|entry| &entry.replicas).collect();
    state.tiering.days.is_empty() && state.members.keys().all(|member| holders.contains(member))
}

/// True if `from`, the value of `--storage.restoreFrom`, names the backup or snapshot that was restored.
fn names_source_of(from: &Path, record: &RestoreRecord) -> bool {
    if let Some(url) = as_url(from) {
        return split_backup_url(url).is_some_and(|(location, name)| {
            let is_same_backup = name == record.name || (name == LATEST_BACKUP && record.was_latest);
            is_same_backup && location.trim_end_matches('/') == record.from.trim_end_matches('/')
        });
    }
    match SnapshotManifest::read(from) {
        Ok(manifest) => {
            manifest.name == record.name
                && manifest.made_unix_ms == record.created_unix_ms
                && manifest.node == record.snapshot_node
        }
        Err(_) => from == Path::new(&record.from),
    }
}

/// Returns the value of `--storage.restoreFrom` if it is a URL and not a directory.
pub(super) fn as_url(restore_from: &Path) -> Option<&str> {
    restore_from.to_str().filter(|text| text.contains("://"))
}

/// Returns the URL of the location and the name of the backup.
pub(super) fn split_backup_url(url: &str) -> Option<(&str, &str)> {
    let parts = url.trim_end_matches('/').rsplit_once('/');
    parts.filter(|(location_url, _)| location_url.contains("://"))
}
