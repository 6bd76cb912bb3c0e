//! Records which blocks share traces, so that queries need not look up every trace in the index.
//!
//! A block is *joined* once all its traces have been looked up in its own partition and in those of the day before and
//! after. If two joined blocks of such partitions share a trace, at least one of these holds:
//!
//! - They are *neighbors*: their ids are close, and one of them lists the other. Nearly all split traces are of this
//!   kind, because their spans arrive within seconds.
//! - The trace is *scattered*: the partition of one of them has the prefix of its hash. Queries look it up.
//!
//! Blocks never change, so this holds for any view. Nothing is known about a block that is not joined.

use super::view::{PartitionMap, PartitionView};
use common_model::date::Date;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_format::block::{BlockId, StoredBlock};

/// The largest difference between the ids of neighbors. Each difference has one bit of [`JoinedBlock::neighbors`].
const MAX_NEIGHBOR_DISTANCE: u64 = u64::BITS as u64 / 2;

/// Limits the scattered traces of a partition to 2 MiB. The prefixes are too short to identify an erased trace.
const PREFIX_BITS: u32 = 24;

/// The joined blocks of all partitions. Clones share the data of each partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct BlockAdjacency {
    pub(crate) partitions: BTreeMap<Date, Arc<PartitionAdjacency>>,
}

/// The store persists this, so a change to the fields or their meaning needs a new version of that record.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PartitionAdjacency {
    /// In ascending order of their ids.
    joined: Vec<JoinedBlock>,
    scattered: RoaringBitmap,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct JoinedBlock {
    id: BlockId,
    neighbors: u64,
}

/// Where one partition may have the other spans of the traces in a joined block.
pub(crate) struct Neighborhood<'a> {
    block: JoinedBlock,
    own: &'a PartitionAdjacency,
    other: &'a PartitionAdjacency,
}

impl JoinedBlock {
    pub(crate) fn new(id: BlockId) -> Self {
        Self { id, neighbors: 0 }
    }

    /// Records that `other` has one of the block's traces. Returns false if its id is too far away for that.
    pub(crate) fn add_neighbor(&mut self, other: BlockId) -> bool {
        let bit = self.bit_of(other);
        self.neighbors |= bit;
        bit != 0 || other == self.id
    }

    fn lists(self, other: BlockId) -> bool {
        self.neighbors & self.bit_of(other) != 0
    }

    /// The distances alternate between earlier and later blocks, so that the nearest have the lowest bits.
    fn bit_of(self, other: BlockId) -> u64 {
        match self.id.0.abs_diff(other.0) {
            distance @ 1..=MAX_NEIGHBOR_DISTANCE => 1 << (2 * (distance - 1) + u64::from(other > self.id)),
            _ => 0,
        }
    }
}

impl PartitionAdjacency {
    pub(crate) fn is_scattered(&self, hash: u64) -> bool {
        self.scattered.contains(prefix(hash))
    }

    pub(crate) fn add_scattered(&mut self, hash: u64) {
        self.scattered.insert(prefix(hash));
    }

    pub(crate) fn add_blocks(&mut self, blocks: Vec<JoinedBlock>) {
        self.joined.extend(blocks);
        self.joined.sort_by_key(|block| block.id);
    }

    /// Returns the approximate size, both in memory and on disk.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(self.joined.as_slice()) + self.scattered.serialized_size()
    }

    /// Returns the joined blocks that `partition` has.
    fn joined_in<'a>(&'a self, partition: &'a PartitionView) -> impl Iterator<Item = JoinedBlock> + 'a {
        let mut is_stored = contains_ascending(partition.blocks.iter().map(|block| block.id));
        self.joined.iter().copied().filter(move |block| is_stored(block.id))
    }
}

impl BlockAdjacency {
    /// True if the partitions of these days are searched for each other's traces.
    pub(crate) fn are_adjacent(one: Date, other: Date) -> bool {
        one.abs_diff(other) <= 1
    }

    /// Returns `None` unless `block` has been joined with the partition of `day`.
    pub(crate) fn neighborhood(&self, block: &StoredBlock, day: Date) -> Option<Neighborhood<'_>> {
        let own = self.partitions.get(&block.day)?;
        let other = self.partitions.get(&day)?;
        let index = own.joined.binary_search_by_key(&block.id, |joined| joined.id).ok()?;
        let block = *own.joined.get(index).filter(|_| Self::are_adjacent(block.day, day))?;
        Some(Neighborhood { block, own, other })
    }

    /// Returns the blocks of `partition` that are not joined, in ascending order of their ids.
    pub(crate) fn unjoined<'a>(&'a self, partition: &'a PartitionView) -> impl Iterator<Item = &'a Arc<StoredBlock>> {
        let joined = self.partitions.get(&partition.day).map(|found| &found.joined);
        let mut is_joined = contains_ascending(joined.into_iter().flatten().map(|block| block.id));
        partition.blocks.iter().filter(move |block| !is_joined(block.id))
    }

    /// Forgets the blocks and partitions that are not in `stored`.
    pub(crate) fn retain_stored(&mut self, stored: &PartitionMap) {
        self.partitions.retain(|day, adjacency| {
            let Some(partition) = stored.get(day) else { return false };
            if adjacency.joined_in(partition).count() < adjacency.joined.len() {
                let remaining = adjacency.joined_in(partition).collect();
                Arc::make_mut(adjacency).joined = remaining;
            }
            true
        });
    }

    pub(crate) fn bytes(&self) -> usize {
        self.partitions.values().map(|partition| partition.bytes()).sum()
    }
}

impl Neighborhood<'_> {
    /// Returns the joined blocks of the other partition that have any of the traces, unless these are scattered. If
    /// that is the block's own partition, they include the block itself.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = BlockId> {
        let own = self.block;
        let joined = &self.other.joined;
        let first = joined.partition_point(|other| other.id.0.saturating_add(MAX_NEIGHBOR_DISTANCE) < own.id.0);
        let close = joined.iter().skip(first);
        close
            .take_while(move |other| other.id.0.abs_diff(own.id.0) <= MAX_NEIGHBOR_DISTANCE)
            .filter(move |other| other.id == own.id || own.lists(other.id) || other.lists(own.id))
            .map(|other| other.id)
    }

    /// True if other joined blocks than [these](Self::blocks) may have the trace.
    pub(crate) fn is_scattered(&self, hash: u64) -> bool {
        self.own.is_scattered(hash) || (!std::ptr::eq(self.own, self.other) && self.other.is_scattered(hash))
    }
}

fn prefix(hash: u64) -> u32 {
    (hash >> (u64::BITS - PREFIX_BITS)) as u32
}

/// Returns a test for membership in `sorted`, which must be called with ascending ids.
fn contains_ascending(sorted: impl Iterator<Item = BlockId>) -> impl FnMut(BlockId) -> bool {
    let mut sorted = sorted.peekable();
    move |id| {
        while sorted.next_if(|member| *member < id).is_some() {}
        sorted.peek() == Some(&id)
    }
}
