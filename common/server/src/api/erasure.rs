//! Responses of the erasure API under `/select/erase`.

use super::matched_values::MatchedValues;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display};
use utoipa::ToSchema;

/// The target of an erasure and the amount of data that it affects.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ErasureCounts {
    /// The erasure target: `traces`, `spans` or `attribute`.
    pub what: String,
    /// The attribute key, if the target is an attribute.
    #[schema(required)]
    pub key: Option<String>,
    /// The attribute level, if the target is an attribute: `span`, `resource`, `scope`, `event` or `link`.
    #[schema(required)]
    pub level: Option<String>,
    /// Number of stored matches: traces for the target `traces`, otherwise spans. The erasure request must repeat this
    /// value.
    pub count: u64,
    /// Number of entries in the erasure list. It also has the ids that were named or selected, but that this deployment
    /// does not store.
    pub entries: u64,
    /// Number of affected traces.
    pub traces: u64,
    /// Number of affected spans.
    pub spans: u64,
    /// Date of the oldest affected partition, such as `2026-12-20`.
    #[schema(required)]
    pub first_day: Option<String>,
    /// Date of the newest affected partition.
    #[schema(required)]
    pub last_day: Option<String>,
}

/// A snapshot that may still contain the data. An erasure does not rewrite it, but a restore applies the request.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AffectedSnapshot {
    /// The storage node that has the snapshot.
    pub node: String,
    pub name: String,
}

/// A backup that may contain data that the filter matches. An erasure does not modify backups.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AffectedBackup {
    pub name: String,
    /// True if the traces and spans that the filter found stay erased when this backup is restored. Matches that exist
    /// only in the backup return in any case.
    pub stays_erased: bool,
}

/// The data that an erasure may leave in backups. The list of all erasure requests omits it.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct BackupExposure {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<AffectedBackup>,
    /// Reasons why `backups` is incomplete, or why a restore may bring data back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backup_warnings: Vec<String>,
}

/// The copies of the data that an erasure may not reach. The records of earlier requests omit them.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct UncoveredCopies {
    /// Omitted if no archive is configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub archive: Option<ArchiveMatches>,
    /// The names of the other members of the federation, which the erasure does not modify.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncovered_members: Vec<String>,
    /// The matches in each mirror of these members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberMatches>,
    /// Reasons why the filter may have missed spans, such as a misspelled attribute.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub search_warnings: Vec<String>,
}

/// The matches in the archive, which an erasure does not modify.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ArchiveMatches {
    /// Number of traces for the target `traces`, otherwise of spans. `null` if the archive was not searched completely.
    #[schema(required)]
    pub count: Option<u64>,
    /// The reason why `count` is `null`.
    #[schema(required)]
    pub error: Option<String>,
    /// The shell commands that finish the erasure in the archive, one per line. If `count` is `null`, the last one
    /// contains the filter. `null` if `count` is 0.
    #[schema(required)]
    pub command: Option<String>,
}

/// The matches in one tenant of one mirror of a federation member.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MemberMatches {
    pub name: String,
    /// `null` for another tenant of this deployment.
    #[schema(required)]
    pub url: Option<String>,
    /// The tenant as the member knows it.
    pub tenant: String,
    /// Number of selected traces or spans that the member stores, or else that its archive stores. `null` if the member
    /// could not be searched.
    #[schema(required)]
    pub count: Option<u64>,
    /// The reason why `count` is `null`. Together with a count, the reason why the search omitted the member's trash.
    #[schema(required)]
    pub error: Option<String>,
    /// The shell commands that finish the erasure in the member. They contain ids, but not the filter.
    pub commands: Vec<String>,
}

/// The result of a dry run: the effect that an erasure request would have.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ErasureEstimate {
    #[serde(flatten)]
    pub counts: ErasureCounts,
    /// Up to ten ids of affected traces.
    pub examples: Vec<String>,
    /// The values that made the filter match, in this deployment and in the others. Requires the `select` permission.
    #[serde(default)]
    pub matched: MatchedValues,
    /// SHA-256 of the ids of all affected traces or spans.
    pub list: String,
    /// Names of the storage nodes that are down. They erase the data when they return.
    pub away: Vec<String>,
    /// Snapshots on reachable nodes.
    pub snapshots: Vec<AffectedSnapshot>,
    /// URL of the bucket, if some of the affected partitions are in object storage. The bucket may retain deleted
    /// objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub bucket: Option<String>,
    #[serde(flatten)]
    pub exposure: BackupExposure,
    #[serde(flatten)]
    pub uncovered: UncoveredCopies,
}

/// The audit record of an erasure request, with the progress of each node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ErasureStatusResponse {
    /// Identifies the erasure request in URLs.
    pub number: u64,
    /// `erasing`, or `done` once no node, snapshot, backup or bucket folder can return the listed data.
    #[schema(value_type = String)]
    pub state: ErasureProgressState,
    /// State of the tombstones, which drop erased spans that are sent again: `closed` (active), `withdrawn` or
    /// `expired`.
    pub doors: String,
    /// The tenant as `AccountID:ProjectID`.
    pub tenant: String,
    /// The user who submitted the request, or `null` if no users are configured.
    #[schema(required)]
    pub user: Option<String>,
    /// Time of submission, in RFC 3339.
    pub ordered_at: String,
    /// The reason that the user gave. May be empty.
    pub reason: String,
    #[serde(flatten)]
    pub counts: ErasureCounts,
    /// SHA-256 of the filter. The filter itself is never stored.
    pub filter_sha256: String,
    pub nodes: Vec<NodeErasureStatus>,
    /// Snapshots that reachable nodes created before they had erased the data.
    pub snapshots: Vec<AffectedSnapshot>,
    #[serde(flatten)]
    pub exposure: BackupExposure,
    #[serde(flatten)]
    pub uncovered: UncoveredCopies,
}

/// The progress of an erasure request, overall or on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ErasureProgressState {
    Erasing,
    Done,
    #[serde(rename = "away")]
    NodeDown,
    /// A state that a newer release reports.
    #[serde(untagged)]
    Unknown(String),
}

impl Display for ErasureProgressState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Erasing => "erasing",
            Self::Done => "done",
            Self::NodeDown => "down",
            Self::Unknown(state) => state,
        })
    }
}

/// The progress of an erasure request on one storage node.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeErasureStatus {
    pub node: String,
    /// `erasing`, `done`, or `away` if the node is down.
    #[schema(value_type = String)]
    pub state: ErasureProgressState,
    /// Number of blocks processed so far, out of `blocks`.
    pub blocks_done: u64,
    pub blocks: u64,
    /// The last failure, or the corrupt files that were skipped.
    #[schema(required)]
    pub error: Option<String>,
    /// True if the erasure cannot finish until `vtctl bucket take-over` is run.
    pub needs_takeover: bool,
}

/// The erasure requests of one tenant.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ErasureRequestsResponse {
    /// True if no users are configured, so that erasure requests require the admin token.
    pub needs_token: bool,
    /// The erasure requests, newest first.
    pub orders: Vec<ErasureStatusResponse>,
}
