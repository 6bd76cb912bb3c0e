//! What is asked of a storage node about erasures. A store that is alone answers the same.

use crate::cluster::{ErasureId, ErasureOrder, Erasures};
use crate::contract::WriteError;
use async_trait::async_trait;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How far a node has come with an order. Each step is on its disk before it is told.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum ErasureStep {
    /// It has the list, which has no effect yet
    #[default]
    Kept,
    /// Nothing that the list names comes in any more
    Closed,
    /// No query finds any of it
    Hidden,
    /// No file holds any of it
    Clean,
}

/// What a node says of an order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErasureProgress {
    pub step: ErasureStep,
    /// Blocks that it has looked at, and that it has to
    pub blocks: (u64, u64),
    /// Why its last attempt failed; once it is clean, which damaged files it had to leave as they are
    pub trouble: Option<String>,
    /// When it became clean, in milliseconds since 1970
    pub clean_at: Option<u64>,
    /// True if it cannot go on until an operator takes over a folder in the bucket
    #[serde(default)]
    pub needs_takeover: bool,
}

/// What a node knows of all orders.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ErasureReport {
    /// Of the cluster's state that `erasures` are of
    pub version: u64,
    pub erasures: Arc<Erasures>,
    /// Of those whose lists it has
    pub progress: BTreeMap<ErasureId, ErasureProgress>,
    /// Its snapshots, with when each was made, in milliseconds since 1970
    pub snapshots: BTreeMap<String, u64>,
    /// The address of the bucket that old days go to, and the first day that has not begun to
    #[serde(default)]
    pub bucket: Option<(String, u32)>,
}

/// A store that erases. [`WriteError::Invalid`] says that something is refused, and would be by any other node.
#[async_trait]
pub trait Eraser: Send + Sync + 'static {
    async fn report(&self) -> Result<ErasureReport, WriteError>;

    /// Keeps the text of a list durably. If no order names it within an hour, it is deleted.
    async fn keep_list(&self, id: ErasureId, list: Bytes) -> Result<(), WriteError>;

    /// The text of a list that the node has.
    async fn list(&self, id: ErasureId) -> Result<Bytes, WriteError>;

    /// Has all nodes carry out an order whose list this one has. Returns when they have agreed on it.
    async fn order(&self, order: ErasureOrder) -> Result<(), WriteError>;

    /// Has all nodes open the doors of an order. Returns when they have agreed on that.
    async fn withdraw(&self, id: ErasureId) -> Result<(), WriteError>;
}
