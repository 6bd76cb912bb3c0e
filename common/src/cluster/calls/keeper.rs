//! What is asked of a storage node about keep rules and thinned days. A store that is alone answers the same.

use crate::cluster::{BucketReport, KeepOrder, Keeping};
use crate::contract::WriteError;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a node stores of one edition of a day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EditionSize {
    pub spans: u64,
    /// Of its blocks' chunks
    pub bytes: u64,
}

/// What a node has of a day in blocks, whether it is shown or not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DayEditions {
    pub whole: EditionSize,
    pub thinned: EditionSize,
}

/// What a node knows of closed and thinned days.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct KeepReport {
    /// Of the cluster's state that `keeping` is of
    pub version: u64,
    /// The day that age is counted from
    pub today: Option<u32>,
    pub keeping: Arc<Keeping>,
    /// By day, since 1970-01-01, UTC
    pub days: BTreeMap<u32, DayEditions>,
    /// Why its last attempt at thinning failed, or what a day that is due waits for
    pub trouble: Option<String>,
    /// For so long a day that it thins can be undone
    pub undo_seconds: u64,
    /// `None` where there is no bucket
    pub bucket: Option<BucketReport>,
}

/// A store that thins days. [`WriteError::Invalid`] says that something is refused, and would be by any other node.
#[async_trait]
pub trait Keeper: Send + Sync + 'static {
    async fn report(&self) -> Result<KeepReport, WriteError>;

    /// Returns when all nodes have agreed on it.
    async fn order(&self, order: KeepOrder) -> Result<(), WriteError>;
}
