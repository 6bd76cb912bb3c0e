//! Finds the rollups that are valid for an extent, and the blocks that need new ones.

use super::schedule::{PartitionBlocks, TimedBlock, group_blocks};
use super::validity::{self, block_version};
use crate::leaf::aggregate::graph::CHILD_SEARCH_MARGIN;
use crate::leaf::query::LeafQuery;
use crate::store::RollupStore;
use common_cluster::SlotSet;
use common_model::date::Date;
use common_model::ids::{Epoch, TenantId};
use common_model::time::UnixNanos;
use hashbrown::{HashMap, HashSet};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rollup::{BlockVersion, RollupKind};

/// Calls are rolled up once the store has spans that are this much newer, so that few spans arrive late for them.
const CALL_DELAY: Duration = CHILD_SEARCH_MARGIN.saturating_add(Duration::from_secs(300));

/// A block that lacks a rollup. If any of this changes, its `--rollups.delay` starts again.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct UncoveredBlock {
    tenant: TenantId,
    kind: RollupKind,
    block: BlockVersion,
    slots: Option<SlotSet>,
}

/// A rollup to build.
pub(super) struct BuildTask {
    pub(super) tenant: TenantId,
    pub(super) kind: RollupKind,
    pub(super) epoch: Epoch,
    pub(super) blocks: Vec<TimedBlock>,
}

/// The result of a search for work.
#[derive(Default)]
pub(super) struct FoundWork {
    /// The numbers of the valid rollups.
    pub(super) valid: Vec<u64>,
    pub(super) tasks: Vec<BuildTask>,
    /// When each block was first seen without a rollup.
    pub(super) uncovered_since: HashMap<UncoveredBlock, Instant>,
}

/// The search for work on one kind of rollups of one tenant.
pub(super) struct WorkSearch {
    pub(super) store: Arc<RollupStore>,
    pub(super) kind: RollupKind,
    pub(super) uncovered_since: Arc<HashMap<UncoveredBlock, Instant>>,
    /// How long a block must stay unchanged before it is added to a rollup.
    pub(super) delay: Duration,
    pub(super) now: UnixNanos,
}

impl WorkSearch {
    pub(super) fn run(&self, query: &LeafQuery) -> Result<FoundWork, StorageError> {
        let index = self.store.index();
        let valid = validity::valid_rollups(query, &index, self.kind)?;
        let mut found = FoundWork::default();
        let mut partitions: BTreeMap<(Date, Epoch), PartitionBlocks> = BTreeMap::new();
        let mut covered = HashSet::new();
        for valid in &valid {
            let scope = &valid.rollup.scope;
            found.valid.push(valid.rollup.number);
            covered.extend(valid.blocks.iter().map(|block| block.location));
            let last_starts = valid.blocks.iter().map(|block| block.summary.max_start);
            let partition = partitions.entry((scope.starts.start.day(), scope.epoch)).or_default();
            partition
                .covered
                .push(last_starts.zip(scope.blocks.iter().copied()).collect());
        }

        for block in self
            .eligible_blocks(query)
            .filter(|block| !covered.contains(&block.location))
        {
            let uncovered = UncoveredBlock {
                tenant: query.tenant(),
                kind: self.kind,
                block: block_version(query, block),
                slots: query.slot_subset(block.epoch()),
            };
            if uncovered.slots.as_ref().is_some_and(SlotSet::is_empty) {
                continue;
            }
            let since = self
                .uncovered_since
                .get(&uncovered)
                .copied()
                .unwrap_or_else(Instant::now);
            let partition = partitions.entry((block.day, block.epoch())).or_default();
            if since.elapsed() < self.delay {
                partition.is_growing = true;
            } else {
                partition.ready.push((block.summary.max_start, uncovered.block));
            }
            found.uncovered_since.insert(uncovered, since);
        }

        let is_receiving = query.heads().next().is_some() || partitions.values().any(|partition| partition.is_growing);
        if self.kind == RollupKind::Calls && is_receiving {
            let last_ready = self.newest_start(query).saturating_sub(CALL_DELAY);
            for partition in partitions.values_mut() {
                partition.ready.retain(|(last_start, _)| *last_start <= last_ready.0);
            }
        }
        for ((_, epoch), partition) in partitions {
            let task = |blocks| BuildTask {
                tenant: query.tenant(),
                kind: self.kind,
                epoch,
                blocks,
            };
            found.tasks.extend(group_blocks(partition).into_iter().map(task));
        }
        Ok(found)
    }

    /// Returns the tenant's blocks in the partitions that are large enough for rollups.
    fn eligible_blocks<'q>(&self, query: &'q LeafQuery) -> impl Iterator<Item = &'q Arc<StoredBlock>> {
        let min_spans = self.store.config.rollups_min_spans;
        let rows = |block: &Arc<StoredBlock>| u64::from(block.summary.rows_of(query.tenant()));
        let partitions = query.view.partitions();
        let large = partitions.filter(move |partition| partition.blocks.iter().map(rows).sum::<u64>() >= min_spans);
        let blocks = large.flat_map(|partition| &partition.blocks);
        blocks.filter(|block| query.has_tenant_rows(block))
    }

    /// Returns the latest start in the tenant's blocks. A sender with a wrong clock cannot move it beyond the present.
    fn newest_start(&self, query: &LeafQuery) -> UnixNanos {
        let blocks = query.view.blocks().filter(|block| query.has_tenant_rows(block));
        let newest = blocks.map(|block| block.summary.max_start).max();
        UnixNanos(newest.unwrap_or_default()).min(self.now)
    }
}
