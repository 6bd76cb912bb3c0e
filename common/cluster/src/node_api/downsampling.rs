//! The API of a storage node for retention rules and downsampling. A standalone store implements it too.

use crate::{DownsamplingRequest, DownsamplingState, TieringReport};
use common_macros::boxed_async;
use common_model::date::Date;
use common_plan::contract::WriteError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The size of one variant of a partition on one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VariantSize {
    pub spans: u64,
    /// Total size of the chunks of its blocks.
    pub bytes: u64,
}

/// The sizes of both variants of a partition in a node's blocks, whether or not they are visible.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionVariantSizes {
    #[serde(rename = "whole")]
    pub full: VariantSize,
    #[serde(rename = "thinned")]
    pub downsampled: VariantSize,
}

/// A node's view of read-only and downsampled partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DownsamplingReport {
    /// The version of the cluster state that `downsampling` was taken from.
    pub version: u64,
    /// The day that the age of partitions is measured from.
    pub today: Option<Date>,
    #[serde(rename = "keeping")]
    pub downsampling: Arc<DownsamplingState>,
    /// Keyed by day.
    pub days: BTreeMap<Date, PartitionVariantSizes>,
    /// The reason why the last downsampling attempt failed, or why a partition that is due is still waiting.
    #[serde(rename = "trouble")]
    pub last_error: Option<String>,
    /// Length of the undo period for partitions that this node downsamples.
    pub undo_seconds: u64,
    /// `None` if tiered storage is not configured.
    #[serde(rename = "bucket")]
    pub tiering: Option<TieringReport>,
}

/// The downsampling operations of a store. [`WriteError::Invalid`] means that the request was rejected and that any
/// other node would reject it too.
#[boxed_async]
pub trait DownsamplingAdmin: Send + Sync + 'static {
    async fn report(&self) -> Result<DownsamplingReport, WriteError>;

    /// Submits an admin request. Returns once it is committed.
    async fn submit(&self, request: DownsamplingRequest) -> Result<(), WriteError>;
}
