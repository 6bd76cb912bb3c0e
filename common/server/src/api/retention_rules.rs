//! Requests and responses of the API for retention rules (downsampling) under `/select/retention`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Value of [`PartitionActionBody::day`] that selects all applicable partitions.
pub const ALL_DAYS: &str = "all";

/// A request to test retention rules on a stored partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RulesTrialBody {
    /// The contents of a rules file, in TOML.
    pub rules: String,
    /// Date of a full partition on local disk, such as `2026-12-20`. Default: the newest one whose day has ended.
    pub day: Option<String>,
}

/// A request to replace the retention rules.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRulesBody {
    /// The contents of a rules file, in TOML.
    pub rules: String,
    /// Applies the rules even if a trial would produce warnings.
    #[serde(default)]
    pub force: bool,
    /// Only describes the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to disable downsampling.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DisableDownsamplingBody {
    /// Only describes the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// A request to undo, redo or confirm the downsampling of a partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PartitionActionBody {
    /// Date of the partition, such as `2026-12-20`. Undo and redo also accept `all`.
    pub day: String,
    /// Only describes the effect.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of a request that changes downsampling.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DownsamplingResponse {
    /// A human-readable description of the change.
    pub effect: String,
    /// `false` for a dry run.
    pub done: bool,
}

/// Whether a partition is full or downsampled, and where it is stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PartitionStorageClass {
    #[serde(rename = "whole")]
    Full,
    #[serde(rename = "thinned")]
    Downsampled,
    #[serde(rename = "bucket")]
    FullInBucket,
    #[serde(rename = "thinned_in_bucket")]
    DownsampledInBucket,
    /// A class that a newer release reports.
    #[serde(untagged)]
    Unknown(String),
}

/// The retention rules, and the state, size and cost of each partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RetentionOverviewResponse {
    /// `null` if downsampling is disabled.
    #[schema(required)]
    pub rules: Option<ActiveRetentionRules>,
    /// Partitions before this date are read-only.
    #[schema(required)]
    pub closed_before: Option<String>,
    /// `null` if tiered storage is not configured.
    #[schema(required)]
    pub bucket: Option<ActiveTieringSettings>,
    /// The currency of all costs.
    pub currency: String,
    /// Totals for each storage class that has any partitions.
    pub kinds: Vec<StorageClassRow>,
    pub total: StorageFootprint,
    /// One row per partition, newest first.
    pub days: Vec<PartitionOverviewRow>,
    pub warnings: Vec<RetentionWarning>,
    /// Storage nodes that did not respond. Their data is missing from the figures.
    pub silent: Vec<String>,
}

/// The retention rules in effect.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ActiveRetentionRules {
    /// The name of each rule.
    pub names: Vec<String>,
    /// Partitions are downsampled this many days after they end.
    pub full_days: u32,
    /// The sampling ratio: one in this many of the traces that match no rule is kept. 0 keeps none of them.
    pub one_in: u32,
    /// The contents of the rules file.
    pub text: String,
}

/// The tiered storage settings in effect.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ActiveTieringSettings {
    /// URL of the bucket.
    pub url: String,
    /// Partitions move to object storage this many days after they end.
    pub after_days: u32,
}

/// The size and cost of one or more partitions.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct StorageFootprint {
    /// Number of stored spans, each counted once.
    pub spans: u64,
    /// Bytes on the disks of all replicas, including the full copy that is retained for an undo.
    pub disk_bytes: u64,
    /// Bytes in object storage, also including that copy.
    pub bucket_bytes: u64,
    /// `null` if a required price is not configured.
    #[schema(required)]
    pub monthly_cost: Option<f64>,
}

/// The total of all partitions in one storage class.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct StorageClassRow {
    /// The storage class: `whole` (full), `thinned` (downsampled), `bucket` (full, in object storage) or
    /// `thinned_in_bucket` (downsampled, in object storage).
    #[schema(value_type = String)]
    pub kept: PartitionStorageClass,
    /// Number of partitions.
    pub days: usize,
    #[serde(flatten)]
    pub size: StorageFootprint,
}

/// The state of one partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct PartitionOverviewRow {
    /// Date of the partition, such as `2026-12-20`.
    pub day: String,
    /// The storage class: `whole` (full), `thinned` (downsampled), `bucket` (full, in object storage) or
    /// `thinned_in_bucket` (downsampled, in object storage).
    #[schema(value_type = String)]
    pub kept: PartitionStorageClass,
    #[serde(flatten)]
    pub size: StorageFootprint,
    /// The sampling ratio, if the partition was downsampled, wherever it is stored now.
    #[schema(required)]
    pub one_in: Option<u32>,
    /// Number of spans before downsampling.
    #[schema(required)]
    pub spans_before: Option<u64>,
    /// End of the undo period, in Unix seconds.
    #[schema(required)]
    pub undo_until: Option<u64>,
    /// The next thing that will happen to the partition.
    #[schema(required)]
    pub note: Option<String>,
}

/// A problem with downsampling or tiered storage that needs attention.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RetentionWarning {
    pub text: String,
    /// The heading in `docs/runbooks.md` that explains how to resolve the problem.
    pub runbook: String,
}

/// The result of testing retention rules on a stored partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RulesTrialResponse {
    /// `null` if there is no partition to test the rules on.
    #[schema(required)]
    pub outcome: Option<TrialOutcome>,
    /// Possible mistakes in the rules.
    pub warnings: Vec<String>,
    /// Caveats about the figures.
    pub notes: Vec<String>,
}

/// The amounts of data that retention rules would keep and delete in one partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TrialOutcome {
    /// Date of the partition.
    pub day: String,
    /// Number of spans that the figures are based on. If it is less than the stored number, they are estimates.
    pub spans_read: u64,
    /// The currency of all costs.
    pub currency: String,
    /// The partition as it is now.
    pub stored: TrialFigures,
    /// Figures per rule. A trace counts for every rule that matches it.
    pub rules: Vec<RuleTrialFigures>,
    /// Traces that match any rule, each counted once.
    pub by_rules: TrialFigures,
    /// Traces that match no rule but also have spans in another partition. They are kept.
    pub over_midnight: TrialFigures,
    /// The sample that is kept of the remaining traces.
    pub sample: TrialFigures,
    /// All traces that would be kept.
    pub kept: TrialFigures,
    /// The difference between `stored` and `kept`.
    pub saved: TrialFigures,
}

/// The traces that one retention rule matches.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RuleTrialFigures {
    /// The name of the rule.
    pub name: String,
    #[serde(flatten)]
    pub figures: TrialFigures,
}

/// The size and cost of a set of traces in one partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TrialFigures {
    pub traces: u64,
    pub spans: u64,
    /// Size of all replicas, including the index. For retained traces, this is the size after downsampling.
    pub bytes: u64,
    /// Monthly cost of storing these bytes, or `null` if no price is configured.
    #[schema(required)]
    pub monthly_cost: Option<f64>,
}
