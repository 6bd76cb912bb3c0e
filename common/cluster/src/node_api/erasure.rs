//! The erasure API of a storage node. A standalone store implements it too.

use crate::{ErasureId, ErasureRecord, ErasureRegistry, ErasureRequest};
use bytes::Bytes;
use common_macros::boxed_async;
use common_model::date::Date;
use common_plan::contract::WriteError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A node's progress on an erasure request. Each step is persisted before it is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum ErasureStep {
    /// The node has stored the list, which has no effect yet.
    #[default]
    #[serde(rename = "Kept")]
    ListStored,
    /// Incoming spans that match the list are no longer stored.
    #[serde(rename = "Closed")]
    WritesFiltered,
    /// Queries no longer return the listed data.
    Hidden,
    /// No file contains the listed data.
    Clean,
}

/// A node's status for one erasure request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErasureProgress {
    pub step: ErasureStep,
    /// Number of blocks processed so far, and the total number to process.
    pub blocks: (u64, u64),
    /// The reason why the last attempt failed. Once the node is clean: the corrupt files that it had to leave
    /// unchanged.
    #[serde(rename = "trouble")]
    pub last_error: Option<String>,
    /// The time at which the node became clean, in milliseconds since 1970.
    pub clean_at: Option<u64>,
    /// True if the node cannot continue until an operator takes over a folder in object storage.
    #[serde(default)]
    pub needs_takeover: bool,
}

/// A node's view of all erasure requests.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErasureReport {
    /// The version of the cluster state that `erasures` was taken from.
    pub version: u64,
    pub erasures: Arc<ErasureRegistry>,
    /// Progress of the requests whose lists the node has.
    pub progress: BTreeMap<ErasureId, ErasureProgress>,
    /// The node's snapshots with their creation times, in milliseconds since 1970.
    pub snapshots: BTreeMap<String, u64>,
    /// The URL of the bucket for tiered storage, and the first day whose upload has not started.
    #[serde(default)]
    pub bucket: Option<(String, Date)>,
}

/// The backups that may contain data that an erasure's filter matches.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErasureBackupReport {
    /// The name of each backup, and whether the listed traces and spans stay erased when it is restored.
    pub backups: BTreeMap<String, bool>,
    pub warnings: Vec<String>,
}

/// The erasure operations of a store. [`WriteError::Invalid`] means that the request was rejected and that any other
/// node would reject it too.
#[boxed_async]
pub trait ErasureAdmin: Send + Sync + 'static {
    async fn report(&self) -> Result<ErasureReport, WriteError>;

    /// Durably stores an erasure list in text form. It is deleted unless a request refers to it within an hour.
    async fn store_list(&self, id: ErasureId, list: Bytes) -> Result<(), WriteError>;

    /// Returns the text form of a list that the node has stored.
    async fn list(&self, id: ErasureId) -> Result<Bytes, WriteError>;

    /// Submits an erasure request to all nodes. This node must have its list. Returns once the request is committed.
    async fn submit(&self, request: ErasureRequest) -> Result<(), WriteError>;

    /// Makes all nodes remove the tombstones of a request. Returns once that is committed.
    async fn withdraw(&self, id: ErasureId) -> Result<(), WriteError>;

    /// Withdraws a request, and also stops restores from applying it.
    async fn revoke(&self, id: ErasureId) -> Result<(), WriteError>;

    /// Reads the backup location. Without `erasure`, the report is for a request that would be submitted now.
    async fn report_backups(&self, erasure: Option<ErasureRecord>) -> Result<ErasureBackupReport, WriteError>;
}
