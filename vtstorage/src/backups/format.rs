//! The objects in a backup location. Every byte is covered by a checksum: chunks and manifests are named after theirs,
//! and the other objects start with a header line that has it.

use super::contents::{BackupContents, NodeContents};
use super::error::BackupError;
use crate::snapshots::{DATA_DIR, META_DIR, SnapshotManifest, SnapshotName};
use bytes::Bytes;
use common_cluster::{ErasureId, LossRegistry};
use common_model::date::Date;
use common_model::erasure::sha256;
use common_model::time::UnixNanos;
use common_plan::query::scalar::format_rfc3339_seconds;
use common_server::api::backups::{BackupInfo, BackupState, BackupSummary, LATEST_BACKUP};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The version of the whole layout, as stored in header lines.
const FORMAT_VERSION: u32 = 1;

pub(super) const RECORDS_FOLDER: &str = "backups";
pub(super) const OBJECTS_FOLDER: &str = "objects";
pub(super) const ERASURES_FOLDER: &str = "erasures";

/// Files are stored in chunks of this size, so that memory and the cost of a retry are bounded.
pub(super) const CHUNK_BYTES: u64 = 16 << 20;

/// The record of a backup. Those of release 0.4.0 lack the fields that have a default.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct BackupRecord {
    /// Names the folders of the objects that this backup uploads. It is never used again, unlike the backup's name.
    pub(super) id: String,
    /// The id of the cluster, or the name of the standalone store.
    pub(super) deployment: String,
    pub(super) created_unix_ms: u64,
    /// Empty until the backup is committed.
    pub(super) nodes: Vec<BackedUpNode>,
    /// The objects that a verification found missing or corrupt.
    pub(super) damaged_objects: BTreeSet<ObjectName>,
    /// The name of an incomplete backup, whose record is stored under another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) attempt_of: Option<String>,
    /// `None` unless all nodes have counted their spans.
    #[serde(default)]
    pub(super) contents: Option<BackupContents>,
    #[serde(default)]
    pub(super) lost_slots: usize,
    /// The days of which some node had damaged data.
    #[serde(default)]
    pub(super) damaged_days: BTreeSet<Date>,
    /// The number of quarantined parts on these days.
    #[serde(default)]
    pub(super) damaged_parts: usize,
    /// What the deployment had lost by the time of the snapshots.
    #[serde(default)]
    pub(super) losses: LossRegistry,
    /// True if the operator has accepted that earlier backups may have more data.
    #[serde(default)]
    pub(super) accepts_loss: bool,
    /// The erasure requests that all nodes had finished when the backup began. A restore does not apply them again.
    #[serde(default)]
    pub(super) finished_erasures: Option<BTreeSet<ErasureId>>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct BackedUpNode {
    pub(super) addr: String,
    pub(super) manifest: ObjectName,
    pub(super) bytes: u64,
    pub(super) uploaded_bytes: u64,
}

impl BackupRecord {
    /// True if the clock was wrong when the backup was made, or is wrong now. Its place among the others is then unknown.
    pub(super) fn is_from_the_future(&self) -> bool {
        const MAX_CLOCK_SKEW_MS: u64 = 60_000;
        self.created_unix_ms > UnixNanos::now().0 / 1_000_000 + MAX_CLOCK_SKEW_MS
    }

    pub(super) fn is_committed(&self) -> bool {
        !self.nodes.is_empty()
    }

    pub(super) fn state(&self) -> BackupState {
        if !self.is_committed() {
            BackupState::Incomplete
        } else if self.damaged_objects.is_empty() {
            BackupState::Complete
        } else {
            BackupState::Damaged
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.nodes.iter().map(|node| node.bytes).sum()
    }

    pub(super) fn to_info(&self, name: &str) -> BackupInfo {
        let created = UnixNanos::from_millis(self.created_unix_ms);
        BackupInfo {
            name: name.to_owned(),
            state: self.state(),
            created: Some(format_rfc3339_seconds(created.0.cast_signed())),
            deployment: Some(self.deployment.clone()),
            nodes: self.nodes.iter().map(|node| node.addr.clone()).collect(),
            bytes: self.bytes(),
            uploaded_bytes: self.nodes.iter().map(|node| node.uploaded_bytes).sum(),
            contents: BackupSummary {
                spans: self.contents.as_ref().map(BackupContents::spans),
                days: self.contents.iter().flat_map(BackupContents::to_days).collect(),
                lost_slots: self.lost_slots,
                damaged_days: self.damaged_days.iter().map(ToString::to_string).collect(),
                degraded: None,
            },
        }
    }
}

/// Lists the files of one node's snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct NodeManifest {
    pub(super) snapshot: SnapshotManifest,
    pub(super) addr: String,
    /// The ids of all cluster members. Empty for a standalone store.
    pub(super) members: Vec<String>,
    pub(super) uploaded_bytes: u64,
    pub(super) files: Vec<BackedUpFile>,
    /// `None` in release 0.4.0, and if the node has restarted between the snapshot and the upload.
    #[serde(default)]
    pub(super) contents: Option<NodeContents>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct BackedUpFile {
    pub(super) path: SnapshotFilePath,
    pub(super) bytes: u64,
    pub(super) modified_unix_ns: u64,
    pub(super) chunks: Vec<FileChunk>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FileChunk {
    pub(super) object: ObjectName,
    pub(super) bytes: u64,
}

impl NodeManifest {
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    pub(super) fn chunks(&self) -> impl Iterator<Item = &FileChunk> {
        self.files.iter().flat_map(|file| &file.chunks)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not a valid name in a backup")]
pub(super) struct InvalidStoredName(String);

/// The name of a chunk or a manifest: `objects/<node>/<backup id>/<sha256>`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct ObjectName(String);

impl ObjectName {
    pub(super) fn new(node: &str, backup_id: &str, sha256: &str) -> Self {
        Self(format!("{OBJECTS_FOLDER}/{node}/{backup_id}/{sha256}"))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    pub(super) fn node(&self) -> &str {
        self.segment(1)
    }

    pub(super) fn backup_id(&self) -> &str {
        self.segment(2)
    }

    pub(super) fn sha256(&self) -> &str {
        self.segment(3)
    }

    fn segment(&self, index: usize) -> &str {
        self.0.split('/').nth(index).unwrap_or_default()
    }
}

impl TryFrom<String> for ObjectName {
    type Error = InvalidStoredName;

    fn try_from(text: String) -> Result<Self, InvalidStoredName> {
        let is_word = |segment: &str| !segment.is_empty() && segment.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let segments: Vec<&str> = text.split('/').collect();
        match segments[..] {
            [OBJECTS_FOLDER, node, id, hash] if is_word(node) && is_word(id) && is_word(hash) && hash.len() == 64 => {
                Ok(Self(text))
            }
            _ => Err(InvalidStoredName(text)),
        }
    }
}

/// The path of a file within a snapshot, such as `data/000012.sst`. It allows no path traversal.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct SnapshotFilePath(String);

impl SnapshotFilePath {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for SnapshotFilePath {
    type Error = InvalidStoredName;

    fn try_from(text: String) -> Result<Self, InvalidStoredName> {
        match text.split_once('/') {
            Some((DATA_DIR | META_DIR, file)) if !matches!(file, "" | "." | "..") && !file.contains('/') => {
                Ok(Self(text))
            }
            _ => Err(InvalidStoredName(text)),
        }
    }
}

/// Checks the name of a backup that is created or deleted.
pub(super) fn check_backup_name(name: &str) -> Result<(), BackupError> {
    if name == LATEST_BACKUP {
        return Err(BackupError::ReservedName);
    }
    match name.parse::<SnapshotName>() {
        Ok(_) => Ok(()),
        Err(_) => Err(BackupError::InvalidName(name.chars().take(128).collect())),
    }
}

/// Prepends the header line: the format version, and a checksum of the version and the content.
pub(super) fn add_header(content: &[u8]) -> Bytes {
    let version = FORMAT_VERSION.to_string();
    let header = format!("{version} {}\n", header_checksum(&version, content));
    [header.as_bytes(), content].concat().into()
}

/// Checks the header line of the object `name`, and returns the content after it.
pub(super) fn strip_header(name: &str, object: &Bytes) -> Result<Bytes, BackupError> {
    let corrupt = || BackupError::CorruptObject(name.to_owned());
    let (header, content) = split_first_line(object).ok_or_else(corrupt)?;
    let header = String::from_utf8_lossy(&header);
    let (version, checksum) = header.split_once(' ').ok_or_else(corrupt)?;
    if checksum != header_checksum(version, &content) {
        return Err(corrupt());
    }
    match version.parse().map_err(|_| corrupt())? {
        FORMAT_VERSION => Ok(content),
        version => Err(BackupError::NewerFormat {
            name: name.to_owned(),
            version,
        }),
    }
}

pub(super) fn header_checksum(version: &str, content: &[u8]) -> String {
    sha256(&[version.as_bytes(), content].concat())
}

pub(super) fn split_first_line(bytes: &Bytes) -> Option<(Bytes, Bytes)> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((bytes.slice(..end), bytes.slice(end + 1..)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_changed_or_missing_byte_of_a_record_is_noticed() {
        let object = add_header(b"{\"a\":1}");
        assert_eq!(strip_header("x", &object).unwrap(), &b"{\"a\":1}"[..]);
        for index in 0..object.len() {
            let mut changed = object.to_vec();
            changed[index] ^= 2;
            assert!(strip_header("x", &changed.into()).unwrap_err().is_damage());
            assert!(strip_header("x", &object.slice(..index)).unwrap_err().is_damage());
        }
        let newer = format!("2 {}\n", header_checksum("2", b""));
        let error = strip_header("x", &newer.into()).unwrap_err();
        assert!(matches!(error, BackupError::NewerFormat { version: 2, .. }));
    }

    #[test]
    fn stored_names_allow_no_path_traversal() {
        for path in ["data/..", "data/", "data/a/b", "../a", "/data/a", "lock"] {
            assert!(SnapshotFilePath::try_from(path.to_owned()).is_err(), "{path}");
        }
        let hash = sha256(b"");
        for name in [
            format!("objects/../a/{hash}"),
            format!("backups/a/b/{hash}"),
            "objects/a/b/notes".to_owned(),
        ] {
            assert!(ObjectName::try_from(name.clone()).is_err(), "{name}");
        }
    }

    /// Backups outlive the release that wrote them.
    #[test]
    fn the_first_format_stays_readable() {
        let object = format!("objects/05/1f/{}", sha256(b""));
        let record = format!(
            r#"{{"id":"1f","deployment":"07","created_unix_ms":1000,"nodes":[{{"addr":"s1:1","manifest":"{object}","bytes":9,"uploaded_bytes":4}}],"damaged_objects":[]}}"#
        );
        let stored = format!("1 {}\n{record}", sha256(format!("1{record}").as_bytes()));
        let content = strip_header("x", &stored.into()).unwrap();
        let record: BackupRecord = serde_json::from_slice(&content).unwrap();
        assert_eq!(record.state(), BackupState::Complete);
        let manifest = format!(
            r#"{{"snapshot":{{"format":1,"name":"a","made_unix_ms":1,"cluster":"07","node":"05","version":9}},"addr":"s1:1","members":["05"],"uploaded_bytes":4,"files":[{{"path":"data/CURRENT","bytes":9,"modified_unix_ns":1,"chunks":[{{"object":"{object}","bytes":9}}]}}]}}"#
        );
        assert_eq!(serde_json::from_str::<NodeManifest>(&manifest).unwrap().bytes(), 9);
    }
}
