//! Blocks and partitions that were replaced or dropped, and that running queries may still read.

use crate::engine::block::StoredBlock;
use crate::engine::store::disk::partition::Partition;
use std::sync::Arc;

/// Blocks and partitions that no new view includes, but that an older view may still reference.
#[derive(Debug, Default)]
pub(crate) struct RetiredData {
    /// Inputs of merges. They are added here before their index entries are deleted.
    pub(crate) blocks: Vec<Arc<StoredBlock>>,
    pub(crate) partitions: Vec<Arc<Partition>>,
}
