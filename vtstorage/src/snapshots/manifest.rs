//! The manifest that describes a snapshot.

use super::{MANIFEST_FILE, SnapshotName};
use common_base::atomic_file;
use common_cluster::{ClusterState, ErasureId, ErasureRecord, ErasureStage};
use common_server::api::snapshots::SnapshotInfo;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

const FORMAT_VERSION: u32 = 1;

/// The content of `snapshot.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotManifest {
    format: u32,
    pub name: String,
    /// Creation time, in milliseconds since 1970.
    pub made_unix_ms: u64,
    /// The cluster that the node was a member of.
    pub cluster: Option<String>,
    pub node: Option<String>,
    /// Version of the cluster state. The snapshots of a backup are consistent if they all have the same version.
    pub version: Option<u64>,
    /// Shared by all snapshots of one backup. It also certifies that the node kept its delivered hints from before the
    /// first of these snapshots until this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_id: Option<String>,
    /// The ids of all members when the snapshot was created. Absent on a standalone node, and before 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<String>>,
    /// The id under which the deployment copies erasure requests to the backup location. Absent if it has none yet, and
    /// before 0.8.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<String>,
    /// The erasure requests that a restore must not apply again. Absent before 0.8.0.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub finished_erasures: BTreeSet<ErasureId>,
}

/// Returns the erasure requests that a copy of the data, made after `state`, does not need after a restore.
pub(crate) fn finished_erasures(state: &ClusterState) -> BTreeSet<ErasureId> {
    let is_finished = |erasure: &&ErasureRecord| match erasure.stage {
        ErasureStage::Erasing => false,
        ErasureStage::Done => state.members.keys().all(|node| erasure.done_by.contains(node)),
        ErasureStage::Withdrawn | ErasureStage::Expired => true,
    };
    let finished = state.erasures.0.iter().filter(is_finished);
    finished.map(|erasure| erasure.request.id).collect()
}

impl SnapshotManifest {
    pub(super) fn new(name: &SnapshotName, made_unix_ms: u64) -> Self {
        Self {
            format: FORMAT_VERSION,
            name: name.to_string(),
            made_unix_ms,
            cluster: None,
            node: None,
            version: None,
            backup_id: None,
            members: None,
            deployment: None,
            finished_erasures: BTreeSet::new(),
        }
    }

    /// Reads the manifest of the snapshot in `directory`.
    pub(crate) fn read(directory: &Path) -> io::Result<Self> {
        let manifest: Self = serde_json::from_slice(&std::fs::read(directory.join(MANIFEST_FILE))?)?;
        match manifest.format {
            FORMAT_VERSION => Ok(manifest),
            other => Err(io::Error::other(format!(
                "the snapshot has format version {other}, but this binary supports version {FORMAT_VERSION}"
            ))),
        }
    }

    /// Writes the manifest. It is durable when this returns.
    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        atomic_file::write(&directory.join(MANIFEST_FILE), &serde_json::to_vec(self)?)
    }
}

impl From<SnapshotManifest> for SnapshotInfo {
    fn from(manifest: SnapshotManifest) -> Self {
        Self {
            format: manifest.format,
            name: manifest.name,
            made_unix_ms: manifest.made_unix_ms,
            cluster: manifest.cluster,
            node: manifest.node,
            version: manifest.version,
            backup_id: manifest.backup_id,
            members: manifest.members,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_format_matches_earlier_releases() {
        let standalone = SnapshotManifest::new(&"monday".parse().unwrap(), 1_700_000_000_000);
        let member = SnapshotManifest {
            cluster: Some("07".into()),
            node: Some("05".into()),
            version: Some(9),
            ..standalone.clone()
        };
        let with_id = SnapshotManifest {
            backup_id: Some("c0ffee".into()),
            ..member.clone()
        };
        let with_members = SnapshotManifest {
            members: Some(vec!["05".into(), "06".into()]),
            ..member.clone()
        };
        for (name, manifest) in [
            ("snapshot", standalone),
            ("snapshot of a member", member),
            ("snapshot with a backup id", with_id),
            ("snapshot with members", with_members),
        ] {
            let directory = tempfile::tempdir().unwrap();
            manifest.write(directory.path()).unwrap();
            let text = std::fs::read_to_string(directory.path().join(MANIFEST_FILE)).unwrap();
            common_testing::golden::assert_text_matches("metadata.txt", name, &text);
            assert_eq!(SnapshotManifest::read(directory.path()).unwrap(), manifest);
        }
    }
}
