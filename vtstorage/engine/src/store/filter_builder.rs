//! The thread that builds group filters for the blocks that lack one, and deletes obsolete filters.
//!
//! Each block is read once, for a filter of its own. Eight of those are merged into one, and eight of these again. So
//! the newest blocks are covered too, and a search needs one lookup for 64 of the older ones.

use crate::store::blocks::BlockSet;
use crate::store::control::background;
use crate::store::control::signal::WorkerSignal;
use crate::store::disk::group_filters::{PartitionFilters, StoredFilter};
use crate::store::disk_monitor::DiskMonitor;
use crate::store::memory::view::PartitionView;
use crate::store::policy::merge_plan::{BLOCK_ROWS, BlockCapacity};
use common_model::date::Date;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::group_filter::{EncodedGroupFilter, GroupFilterBuilder};
use vtstorage_format::block::{BlockId, StoredBlock};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Filters of this level are not merged.
const LAST_LEVEL: u8 = 2;

/// Limits the memory of a merge to about 20 MB.
const MAX_MERGED_PAIRS: u32 = 3 << 20;

/// No filter is built unless the disk has this much space that ingestion does not need.
const MIN_SPARE_BYTES: u64 = 64 << 20;

/// When filters are built and merged.
struct BuildPolicy {
    /// Blocks of a lower [weight](BlockCapacity::weight) are likely to be merged. Their filters stay separate, because
    /// replacing a block deletes its whole filter.
    min_large_weight: u32,
    /// The interval at which small blocks, and those that have lost their filter to a rewrite, are covered. Many of
    /// them are replaced sooner.
    delay: Duration,
    /// The number of filters that are merged.
    merge_width: usize,
    /// Limits the CPU usage after an upgrade, when no block has a filter.
    max_round_time: Duration,
}

const POLICY: BuildPolicy = BuildPolicy {
    min_large_weight: BLOCK_ROWS / 2,
    delay: Duration::from_secs(30),
    merge_width: 8,
    max_round_time: ROUND_INTERVAL,
};

#[derive(Debug)]
enum Coverage {
    /// All blocks of this view have a filter.
    Complete(Weak<PartitionView>),
    /// Some blocks have been waiting since this time.
    Incomplete(Instant),
}

/// The state of one round over all partitions.
struct Round<'p> {
    policy: &'p BuildPolicy,
    started: Instant,
    pending_blocks: usize,
}

impl Round<'_> {
    fn has_time(&self) -> bool {
        self.started.elapsed() < self.policy.max_round_time
    }
}

/// Builds and deletes group filters. It holds no view while it reads, so it never delays the deletion of a block.
#[derive(Debug)]
pub(crate) struct FilterBuilder {
    blocks: Arc<BlockSet>,
    disk: Arc<DiskMonitor>,
    capacity: BlockCapacity,
    /// Held during a round. No other thread needs it.
    coverage: Mutex<BTreeMap<Date, Coverage>>,
    signal: WorkerSignal,
}

impl FilterBuilder {
    pub(crate) fn new(blocks: Arc<BlockSet>, disk: Arc<DiskMonitor>, capacity: BlockCapacity) -> Self {
        Self {
            blocks,
            disk,
            capacity,
            coverage: Mutex::default(),
            signal: WorkerSignal::default(),
        }
    }

    /// Main loop of the thread.
    pub(crate) fn run(&self) {
        background::lower_thread_priority();
        while self.signal.wait(ROUND_INTERVAL) {
            let pending_blocks = self.run_round(&POLICY);
            metrics::gauge!("vt_group_filter_pending_blocks").set(pending_blocks as f64);
            metrics::gauge!("vt_group_filter_bytes").set(self.blocks.group_filters().bytes() as f64);
        }
    }

    pub(crate) fn stop(&self) {
        self.signal.stop();
    }

    /// Covers blocks of any size now, in groups of up to four.
    #[cfg(test)]
    pub(crate) fn cover_all_blocks(&self) {
        let policy = BuildPolicy {
            min_large_weight: 0,
            delay: Duration::ZERO,
            merge_width: 2,
            max_round_time: Duration::MAX,
        };
        assert_eq!(self.run_round(&policy), 0);
    }

    /// Returns the number of blocks that still lack a filter.
    fn run_round(&self, policy: &BuildPolicy) -> usize {
        let mut coverage = self.coverage.lock();
        let days: Vec<Date> = self.blocks.partitions().keys().copied().collect();
        let exists = |day: Date| days.binary_search(&day).is_ok();
        coverage.retain(|day, _| exists(*day));
        self.blocks.group_filters().retain_days(exists);
        let mut round = Round {
            policy,
            started: Instant::now(),
            pending_blocks: 0,
        };
        for &day in days.iter().rev().take_while(|_| !self.signal.is_stopped()) {
            let state = coverage
                .entry(day)
                .or_insert_with(|| Coverage::Incomplete(Instant::now()));
            if let Err(error) = self.update_partition(day, state, &mut round) {
                // Usually the partition was dropped in the meantime.
                tracing::debug!(%error, %day, "cannot update the group filters of a partition");
            }
        }
        round.pending_blocks
    }

    fn update_partition(&self, day: Date, state: &mut Coverage, round: &mut Round<'_>) -> Result<(), StorageError> {
        if self.is_still_complete(day, state)? {
            return Ok(());
        }
        self.remove_obsolete(day)?;
        let filters = self.blocks.group_filters().partition(day)?;
        let Some(view) = self.view_of(day) else { return Ok(()) };
        let uncovered = view.blocks.iter().filter(|block| filters.find(block.id).is_none());
        let uncovered: Vec<(BlockId, u32)> = uncovered
            .map(|block| (block.id, weight(block, self.capacity)))
            .collect();
        let previous = std::mem::replace(state, Coverage::Complete(Arc::downgrade(&view)));
        drop(view);
        if uncovered.is_empty() {
            return Ok(());
        }
        let since = match previous {
            Coverage::Incomplete(since) => since,
            Coverage::Complete(_) => Instant::now(),
        };
        let is_overdue = since.elapsed() >= round.policy.delay;
        let can_build =
            self.can_write(day) && self.disk.spare_bytes() >= MIN_SPARE_BYTES && self.disk.growth_bytes() > 0;
        for (block, weight) in uncovered {
            let is_large = weight >= round.policy.min_large_weight;
            let is_due = is_overdue || (is_large && Some(block) > filters.newest_block());
            let may_start = can_build && round.has_time() && !self.signal.is_stopped();
            if !(is_due && may_start && self.cover_block(day, block, is_large, round.policy)) {
                round.pending_blocks += 1;
            }
        }
        let restarts_delay = is_overdue && round.has_time();
        *state = Coverage::Incomplete(if restarts_delay { Instant::now() } else { since });
        Ok(())
    }

    /// A quick check, so that a round does not visit the blocks of unchanged partitions.
    fn is_still_complete(&self, day: Date, state: &Coverage) -> Result<bool, StorageError> {
        let Coverage::Complete(covered) = state else {
            return Ok(false);
        };
        let filters = self.blocks.group_filters().partition(day)?;
        let is_unchanged = self.view_of(day).is_some_and(|view| {
            std::ptr::eq(covered.as_ptr(), Arc::as_ptr(&view)) && view.blocks.len() == filters.block_count()
        });
        Ok(is_unchanged && !filters.filters.iter().any(|stored| stored.is_damaged()))
    }

    /// Deletes unreadable filters, and those of blocks that were quarantined or no longer exist.
    fn remove_obsolete(&self, day: Date) -> Result<(), StorageError> {
        let filters = self.blocks.group_filters().partition(day)?;
        let is_obsolete =
            |stored: &&Arc<StoredFilter>| stored.is_damaged() || !self.all_exist(day, &stored.filter.blocks);
        let obsolete: Vec<u64> = filters
            .filters
            .iter()
            .filter(is_obsolete)
            .map(|stored| stored.id)
            .collect();
        if (obsolete.is_empty() && !filters.has_unreadable_records) || !self.can_write(day) {
            return Ok(());
        }
        let _commit = self.blocks.lock_commit();
        self.blocks.group_filters().replace(day, &obsolete, None)
    }

    /// Builds the filter of a block, and then merges filters. Returns false if that fails.
    fn cover_block(&self, day: Date, block: BlockId, is_large: bool, policy: &BuildPolicy) -> bool {
        let level = if is_large { 0 } else { LAST_LEVEL };
        let outcome = self
            .build_filter(day, block, level)
            .and_then(|()| self.merge_filters(day, policy));
        if let Err(error) = &outcome {
            // Usually the block was merged in the meantime. Queries and the scrubber report corruption.
            tracing::debug!(%error, block = block.0, "cannot build the group filter of a block");
        }
        outcome.is_ok()
    }

    fn build_filter(&self, day: Date, id: BlockId, level: u8) -> Result<(), StorageError> {
        let block = self.blocks.chunks().open_uncached(day, id)?;
        let mut builder = GroupFilterBuilder::default();
        builder.add_block(id, &block.tokens()?)?;
        self.commit(day, &[], builder.finish(level))
    }

    fn merge_filters(&self, day: Date, policy: &BuildPolicy) -> Result<(), StorageError> {
        let store = self.blocks.group_filters();
        for level in 0..LAST_LEVEL {
            let filters = store.partition(day)?;
            let inputs = merge_inputs(&filters, level, policy.merge_width);
            if inputs.is_empty() {
                continue;
            }
            let mut builder = GroupFilterBuilder::default();
            for input in &inputs {
                store.add_to(&mut builder, input)?;
            }
            let replaced: Vec<u64> = inputs.iter().map(|input| input.id).collect();
            self.commit(day, &replaced, builder.finish(level + 1))?;
        }
        Ok(())
    }

    /// Stores a filter in place of others, unless one of its blocks has been replaced since it was read. That happens
    /// under the same lock, so the hashes of erased values are never written after the erasure.
    fn commit(&self, day: Date, replaced: &[u64], new: EncodedGroupFilter) -> Result<(), StorageError> {
        let _commit = self.blocks.lock_commit();
        if !self.all_exist(day, &new.filter.blocks) {
            return Ok(());
        }
        self.blocks.group_filters().replace(day, replaced, Some(new))
    }

    fn view_of(&self, day: Date) -> Option<Arc<PartitionView>> {
        self.blocks.partitions().get(&day).cloned()
    }

    fn all_exist(&self, day: Date, blocks: &[BlockId]) -> bool {
        self.view_of(day)
            .is_some_and(|view| blocks.iter().all(|block| view.block(*block).is_some()))
    }

    /// A write to the index of a corrupt partition could trigger a compaction of it.
    fn can_write(&self, day: Date) -> bool {
        let corruption = self.blocks.corruption();
        !self.disk.is_read_only() && !corruption.is_suspect() && !corruption.is_compaction_blocked(day)
    }
}

fn weight(block: &StoredBlock, capacity: BlockCapacity) -> u32 {
    let summary = &block.summary;
    let bytes = u32::try_from(summary.bytes).unwrap_or(u32::MAX);
    capacity.weight(summary.rows, bytes, summary.pooled_bytes)
}

/// If a level has `width` filters, returns as many of them as fit into memory, oldest first. Otherwise returns none.
fn merge_inputs(filters: &PartitionFilters, level: u8, width: usize) -> Vec<&StoredFilter> {
    let of_level = filters.filters.iter().filter(|stored| stored.filter.level == level);
    let mut inputs: Vec<&StoredFilter> = of_level.take(width).map(Arc::as_ref).collect();
    if inputs.len() < width {
        return Vec::new();
    }
    while inputs.iter().map(|input| input.filter.pairs).sum::<u32>() > MAX_MERGED_PAIRS {
        inputs.pop();
    }
    inputs
}
