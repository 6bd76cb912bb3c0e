//! The trace index, which finds the blocks that hold a trace.
//!
//! An index entry is a key without a value: tenant, trace hash, block. A query's view may be older than the index.
//! Blocks that merges have since removed from the index are still in the view, and are found among the retired blocks.

use super::BlockSet;
use crate::store::disk::group_filters::GroupFilterStore;
use crate::store::disk::keys;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockId, StoredBlock};

use crate::store::memory::adjacency::BlockAdjacency;
use crate::store::memory::view::{PartitionView, StoreView};
use common_model::date::Date;
use common_model::ids::TenantId;
use common_model::otlp::ResourceCache;
use rocksdb::ReadOptions;
use std::sync::Arc;
use std::time::Duration;

/// A handle that finds the blocks of traces. It stays usable after the engine is dropped.
#[derive(Clone, Debug)]
pub struct BlockFinder {
    blocks: Arc<BlockSet>,
    resources: Arc<ResourceCache>,
}

impl BlockFinder {
    pub(crate) fn new(blocks: Arc<BlockSet>) -> Self {
        Self {
            blocks,
            resources: Arc::default(),
        }
    }

    /// Returns, for each trace id hash, the blocks of `view` that may hold its spans, newest partition first. Reads the
    /// index, so call it on the query pool.
    pub fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        self.blocks.blocks_of_traces(view, tenant, hashes)
    }

    /// How far from a matching span queries look for the other spans of its trace; `None` if there is no limit.
    pub fn max_trace_duration(&self) -> Option<Duration> {
        let limit = self.blocks.context.config.storage_max_trace_duration;
        (!limit.is_zero()).then(|| limit.as_duration())
    }

    pub(crate) fn group_filters(&self) -> Arc<GroupFilterStore> {
        self.blocks.group_filters.clone()
    }

    pub(crate) fn adjacency(&self) -> Arc<BlockAdjacency> {
        self.blocks.adjacency()
    }

    /// Returns the cache of recently decoded resources.
    pub fn resources(&self) -> Arc<ResourceCache> {
        self.resources.clone()
    }

    /// Reports a failed read of a block. If the error is permanent, the block is quarantined soon.
    pub fn report_unreadable(&self, block: &StoredBlock, error: &StorageError) {
        self.blocks.corruption.report_unreadable(block, error);
    }
}

impl BlockSet {
    /// Returns, for each trace id hash, the blocks of `view` that may hold its spans, newest partition first.
    pub(crate) fn blocks_of_traces(
        &self,
        view: &StoreView,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        // Sorted, so that each lookup is close to the previous one.
        let mut traces: Vec<(u64, usize)> = hashes.iter().copied().zip(0..).collect();
        traces.sort_unstable();
        let mut found = vec![Vec::new(); hashes.len()];
        let partitions = view.partitions().rev();
        for partition in partitions.filter(|partition| !partition.blocks.of_tenant(tenant).is_empty()) {
            let mut indexed = Vec::with_capacity(traces.len());
            let add = |(_, position), block| indexed.push((position, block));
            match self.lookup_in_partition(partition, tenant, &traces, add) {
                Err(error) if error.is_damage() => {
                    // Without the index, any block may hold any trace.
                    self.record_index_corruption(partition.day, &error);
                    let all = partition.blocks.iter();
                    found.iter_mut().for_each(|blocks| blocks.extend(all.clone().cloned()));
                }
                Err(error) => return Err(error),
                Ok(()) => self.add_indexed(partition, indexed, &mut found),
            }
        }
        Ok(found)
    }

    /// Looks up traces in the current partitions that are [adjacent](BlockAdjacency::are_adjacent) to `day`, like
    /// [`Self::lookup_in_partition`]. It misses the blocks that are replaced in the meantime.
    pub(crate) fn look_up_around(
        &self,
        day: Date,
        tenant: TenantId,
        traces: &[(u64, usize)],
        mut visit: impl FnMut((u64, usize), BlockId),
    ) -> Result<(), StorageError> {
        for partition in self.partitions().values() {
            if BlockAdjacency::are_adjacent(day, partition.day) && !partition.blocks.of_tenant(tenant).is_empty() {
                let outcome = self.lookup_in_partition(partition, tenant, traces, &mut visit);
                if let Some(error) = outcome.as_ref().err().filter(|error| error.is_damage()) {
                    self.record_index_corruption(partition.day, error);
                }
                outcome?;
            }
        }
        Ok(())
    }

    /// Looks up evenly spread hashes, and so reads all filters of a partition's index. A scan reads none of them.
    pub(crate) fn probe_index(&self, partition: &PartitionView) -> Result<(), StorageError> {
        for (tenant, totals) in &partition.blocks.stats().by_tenant {
            let rows: u64 = totals.iter().map(|total| total.rows).sum();
            let probes = rows / ROWS_PER_PROBE + MIN_PROBES;
            for probe in 0..probes {
                let hash = u64::MAX / probes * probe;
                self.lookup_in_partition(partition, *tenant, &[(hash, 0)], |_, _| {})?;
            }
        }
        Ok(())
    }

    /// Adds the index matches to the result of each trace, by its position, along with the blocks that have left the
    /// index since the view was taken.
    fn add_indexed(
        &self,
        partition: &PartitionView,
        indexed: Vec<(usize, BlockId)>,
        found: &mut [Vec<Arc<StoredBlock>>],
    ) {
        let before: Vec<usize> = found.iter().map(Vec::len).collect();
        // Ids that are not in the view are newer than it: blocks from a head that the view still has as a head, or from
        // a merge.
        for (position, id) in indexed {
            if let (Some(blocks), Some(block)) = (found.get_mut(position), partition.block(id)) {
                blocks.push(block.clone());
            }
        }
        // This must follow the index lookup: a block is retired before its index entries are deleted.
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

    /// Calls `visit` with each of `traces` and each of its blocks in a partition's index. `traces` holds hashes in
    /// ascending order, each with a number that the caller chooses.
    fn lookup_in_partition(
        &self,
        partition: &PartitionView,
        tenant: TenantId,
        traces: &[(u64, usize)],
        mut visit: impl FnMut((u64, usize), BlockId),
    ) -> Result<(), StorageError> {
        let use_scan = is_dense(partition, traces);
        let mut options = ReadOptions::default();
        if use_scan {
            options.set_total_order_seek(true)
        } else {
            options.set_prefix_same_as_start(true)
        }
        let family = self.context.rocks.family(&partition.partition.index)?;
        let mut entries = self.context.rocks.db().raw_iterator_cf_opt(&family, options);
        let mut last = None;
        for (hash, position) in traces {
            let prefix = keys::trace_prefix(tenant, *hash);
            if use_scan && entries.valid() && last != Some(*hash) {
                while entries.key().is_some_and(|key| key < prefix.as_slice()) {
                    entries.next();
                }
            } else {
                entries.seek(prefix)
            }
            while let Some(block) = entries
                .key()
                .filter(|key| key.starts_with(&prefix))
                .and_then(keys::trace_block)
            {
                visit((*hash, *position), block);
                entries.next();
            }
            entries.status()?;
            last = Some(*hash);
        }
        Ok(())
    }
}

/// One piece of a file's filter covers several thousand traces.
const ROWS_PER_PROBE: u64 = 1_024;
const MIN_PROBES: u64 = 64;

/// Approximate cost of a seek, measured in iterator steps.
const STEPS_PER_SEEK: f64 = 16.0;

/// Estimated number of spans per trace.
const SPANS_PER_TRACE: f64 = 8.0;

/// True if scanning all entries between the first and the last of these traces is cheaper than seeking each one.
fn is_dense(partition: &PartitionView, traces: &[(u64, usize)]) -> bool {
    let (Some((first, _)), Some((last, _))) = (traces.first(), traces.last()) else {
        return false;
    };
    let spans = partition.blocks.stats().rows as f64;
    let key_fraction = (last - first) as f64 / u64::MAX as f64;
    traces.len() > 1 && spans / SPANS_PER_TRACE * key_fraction < traces.len() as f64 * STEPS_PER_SEEK
}
