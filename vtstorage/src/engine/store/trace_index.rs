//! Which blocks hold a trace.
//!
//! An index entry is a key without a value: tenant, trace hash, block. A query's view may be older than the index: what
//! merges took out of the index since then is still in the view, and is among the retired blocks.

use crate::engine::block::{BlockId, StoredBlock};
use crate::engine::error::StorageError;
use crate::engine::store::disk::keys;
use crate::engine::store::inner::StoreInner;
use crate::engine::store::memory::view::{PartitionView, View};
use common::ids::TenantId;
use common::otlp::SharedResources;
use rocksdb::ReadOptions;
use std::sync::Arc;
use std::time::Duration;

/// Finds the blocks of traces for as long as it is held, also when the engine itself is gone.
#[derive(Clone, Debug)]
pub struct BlockFinder(pub(super) Arc<StoreInner>);

impl BlockFinder {
    /// For each hash of a trace id the blocks of `view` that may hold spans of it, newest partition first. Reads the index:
    /// call it on the query pool.
    pub fn blocks_of_traces(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.0.blocks_of_traces(view, tenant, hashes)
    }

    /// How far from a matching span queries look for the other spans of its trace; `None` if there is no limit.
    pub fn max_trace_duration(&self) -> Option<Duration> {
        let limit = self.0.config.storage_max_trace_duration;
        (!limit.is_zero()).then(|| limit.as_duration())
    }

    /// Resources that were decoded lately.
    pub fn resources(&self) -> Arc<SharedResources> {
        self.0.resources.clone()
    }

    /// A block could not be read: if it is for ever, it is soon put aside.
    pub fn unreadable(&self, block: &StoredBlock, why: &StorageError) {
        self.0.damages.unreadable(block, why);
    }
}

impl StoreInner {
    /// For each hash of a trace id the blocks of `view` that may hold spans of it, newest partition first.
    pub(crate) fn blocks_of_traces(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        // In their order, so that each is looked up near the last one.
        let mut traces: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        traces.sort_unstable();
        let mut found = vec![Vec::new(); hashes.len()];
        for partition in view.partitions().rev() {
            match self.indexed(partition, tenant, &traces) {
                Err(why) if why.is_lasting_damage() => {
                    // All may hold any.
                    self.note_index_damage(partition.day, &why);
                    let all = partition.blocks.iter();
                    found.iter_mut().for_each(|blocks| blocks.extend(all.clone().cloned()));
                }
                indexed => self.add_indexed(partition, indexed?, &mut found),
            }
        }
        Ok(found)
    }

    /// Adds what was found in the index for each trace, by its place, and what has left the index since the view was made.
    fn add_indexed(
        &self,
        partition: &PartitionView,
        indexed: Vec<(usize, BlockId)>,
        found: &mut [Vec<Arc<StoredBlock>>],
    ) {
        let before: Vec<usize> = found.iter().map(Vec::len).collect();
        // Ids that the view lacks are newer than it: a flushed head that it has as a head, or a merged block.
        for (place, id) in indexed {
            if let (Some(blocks), Some(block)) = (found.get_mut(place), partition.block(id)) {
                blocks.push(block.clone());
            }
        }
        // In this order: a block is retired before its index entries are deleted.
        for retired in &self.retired.lock().blocks {
            if retired.day != partition.day || partition.block(retired.id).is_none() {
                continue;
            }
            for (blocks, before) in found.iter_mut().zip(&before) {
                if !blocks.iter().skip(*before).any(|block| block.id == retired.id) {
                    blocks.push(retired.clone());
                }
            }
        }
    }

    /// What the index has of traces, given by their hashes in ascending order and their places.
    fn indexed(
        &self,
        partition: &PartitionView,
        tenant: TenantId,
        traces: &[(u64, usize)],
    ) -> Result<Vec<(usize, BlockId)>, StorageError> {
        let walks = is_dense(partition, traces);
        let mut options = ReadOptions::default();
        match walks {
            true => options.set_total_order_seek(true),
            false => options.set_prefix_same_as_start(true),
        }
        let family = self.rocks.family(&partition.partition.index)?;
        let mut entries = self.rocks.db().raw_iterator_cf_opt(&family, options);
        let mut blocks = Vec::with_capacity(traces.len());
        let mut last = None;
        for (hash, place) in traces {
            let prefix = keys::trace_prefix(tenant, *hash);
            match walks && entries.valid() && last != Some(*hash) {
                true => {
                    while entries.key().is_some_and(|key| key < prefix.as_slice()) {
                        entries.next();
                    }
                }
                false => entries.seek(prefix),
            }
            while let Some(block) = entries
                .key()
                .filter(|key| key.starts_with(&prefix))
                .and_then(keys::trace_block)
            {
                blocks.push((*place, block));
                entries.next();
            }
            entries.status()?;
            last = Some(*hash);
        }
        Ok(blocks)
    }
}

/// Going on to the next entry takes about so much less time than looking one up.
const STEPS_PER_LOOK_UP: f64 = 16.0;

/// A guess: how many spans a trace has.
const SPANS_PER_TRACE: f64 = 8.0;

/// Whether it takes less to walk over all entries between the first and the last of these traces than to look each up.
fn is_dense(partition: &PartitionView, traces: &[(u64, usize)]) -> bool {
    let (Some((first, _)), Some((last, _))) = (traces.first(), traces.last()) else {
        return false;
    };
    let spans: f64 = partition.blocks.iter().map(|block| f64::from(block.summary.rows)).sum();
    let part = (last - first) as f64 / u64::MAX as f64;
    traces.len() > 1 && spans / SPANS_PER_TRACE * part < traces.len() as f64 * STEPS_PER_LOOK_UP
}
