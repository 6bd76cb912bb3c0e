//! Finds the rollups that were computed from exactly the data that a query sees.

use super::slot_parts::divide_slots;
use super::spans::encode;
use super::surroundings::surroundings;
use crate::leaf::query::LeafQuery;
use crate::store::{PartitionView, Rollup, RollupForest, RollupIndex, RollupStore, RollupTree, RollupTreeKey};
use common_cluster::SlotSet;
use common_model::ids::Epoch;
use common_plan::schedule::maybe_yield;
use hashbrown::HashMap;
use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockLocation, StoredBlock};
use vtstorage_format::rollup::{BlockBitmap, BlockKey, BlockVersion, RollupKind, RollupScope, VersionSet};
use xxhash_rust::xxh3::xxh3_128;

/// Returns the valid rollups in the partitions of the query's time range. Each comes before those of lower tiers that
/// have its blocks. Those of calls may still need a correction for [late spans](super::late_spans).
pub(super) fn valid_rollups(
    query: &LeafQuery,
    store: &RollupStore,
    kind: RollupKind,
) -> Result<Vec<Arc<Rollup>>, StorageError> {
    let resolver = BlockResolver::new(query);
    let index = store.index();
    let mut valid = Vec::new();
    for partition in query.view.partitions_within(query.plan.range) {
        if let Some(forest) = resolver.forest(store, &index, partition, kind)? {
            valid.extend(forest.iter().flat_map(RollupTree::rollups).cloned());
        }
    }
    valid.retain(|rollup| resolver.has_same_context(&index, rollup));
    Ok(valid)
}

pub(super) fn block_version(query: &LeafQuery, block: &StoredBlock) -> BlockVersion {
    let visible = query.view.current_rows_of_block(block);
    BlockVersion::new(block, visible.as_ref().map_or(&[], |rows| rows.words()))
}

pub(super) fn block_versions(query: &LeafQuery, blocks: &[Arc<StoredBlock>]) -> VersionSet {
    blocks.iter().map(|block| block_version(query, block)).collect()
}

/// Finds block versions in a query's view.
pub(super) struct BlockResolver<'q> {
    query: &'q LeafQuery,
    cold: OnceCell<HashMap<BlockLocation, &'q Arc<StoredBlock>>>,
    has_seen_all_days: OnceCell<bool>,
}

impl<'q> BlockResolver<'q> {
    pub(super) fn new(query: &'q LeafQuery) -> Self {
        Self {
            query,
            cold: OnceCell::new(),
            has_seen_all_days: OnceCell::new(),
        }
    }

    /// Returns the rollups of a partition that counted exactly the rows that the query sees in their blocks and slots, or
    /// `None` if the partition has no rollups. Those of calls also need [the same context](Self::has_same_context).
    pub(super) fn forest(
        &self,
        store: &RollupStore,
        index: &RollupIndex,
        partition: &PartitionView,
        kind: RollupKind,
    ) -> Result<Option<RollupForest>, StorageError> {
        let query = self.query;
        let (tenant, day) = (query.tenant(), partition.day);
        let Some(rollups) = index.by_partition.get(&(tenant, day)) else {
            return Ok(None);
        };
        maybe_yield()?;
        let sampling = query.context.sampling_rules().map(|rules| rules.settings());
        let totals = partition.blocks.of_tenant(tenant).iter();
        let slots: Vec<_> = totals.map(|total| query.slot_subset(total.epoch)).collect();
        // An unrestricted query cannot select rows by slot. Otherwise it shares its trees with a query for all slots.
        let has_parts = query.is_restricted() && rollups.iter().any(|rollup| rollup.scope.slots.is_some());
        let selection = xxh3_128(&encode(&(sampling, slots, has_parts))?);
        let key = RollupTreeKey {
            tenant,
            day,
            kind,
            selection,
        };
        let is_selected =
            |scope: &RollupScope| scope.kind == kind && sampling.is_none_or(|settings| *settings == scope.sampling);
        let selected = rollups.iter().filter(|rollup| is_selected(&rollup.scope));
        let build = || self.build_forest(index, partition, selected.collect());
        Ok(Some(store.trees.get_or_build(
            key,
            query.view.version_of(partition),
            rollups,
            build,
        )))
    }

    fn build_forest(
        &self,
        index: &RollupIndex,
        partition: &PartitionView,
        mut rollups: Vec<&Arc<Rollup>>,
    ) -> RollupForest {
        // A rollup is published before those that it replaces are deleted, so the newer one goes first.
        rollups.sort_by_key(|rollup| (rollup.scope.tier, Reverse(rollup.number)));
        let mut by_epoch: BTreeMap<Epoch, Vec<BlockKey>> = BTreeMap::new();
        for block in partition
            .blocks
            .iter()
            .filter(|block| self.query.has_tenant_rows(block))
        {
            by_epoch
                .entry(block.epoch())
                .or_default()
                .push((block.day, block.location));
        }
        let mut trees = Vec::new();
        for (epoch, blocks) in by_epoch {
            let blocks: BlockBitmap = blocks.into_iter().collect();
            let of_epoch = rollups.iter().copied().filter(|rollup| rollup.scope.epoch == epoch);
            let of_epoch: Vec<_> = of_epoch.collect();
            let parts = self.slot_parts(epoch, &of_epoch);
            let part_count = parts.len();
            for slots in parts {
                let mut tree = RollupTree::new(epoch, slots, part_count, blocks.clone());
                for rollup in &of_epoch {
                    self.add_if_valid(&mut tree, index, rollup);
                }
                trees.push(tree);
            }
        }
        trees.into()
    }

    /// Returns the slots of each tree of an epoch, as in the scope of a rollup.
    pub(super) fn slot_parts(&self, epoch: Epoch, rollups: &[&Arc<Rollup>]) -> Vec<Option<SlotSet>> {
        let whole = self.query.slot_subset(epoch);
        let has_whole = rollups.iter().any(|rollup| rollup.scope.slots == whole);
        let Some(wanted) = self.query.slots_at(epoch).filter(|_| !has_whole) else {
            return vec![whole];
        };
        let parts = divide_slots(wanted, rollups.iter().filter_map(|rollup| rollup.scope.slots.as_ref()));
        if parts.len() == 1 {
            return vec![whole];
        }
        parts.into_iter().map(Some).collect()
    }

    fn add_if_valid(&self, tree: &mut RollupTree, index: &RollupIndex, rollup: &Arc<Rollup>) {
        if rollup.scope.slots != tree.slots {
            return;
        }
        let mut versions = std::iter::once(rollup).chain(index.earlier_versions(rollup.number));
        if let Some(found) = versions.find(|version| self.find_all(&version.scope.blocks).is_some()) {
            tree.add(found.clone());
        }
    }

    /// False for a rollup of calls if the other spans that it has seen of its traces have changed, or if spans may have
    /// returned that it could not see.
    pub(super) fn has_same_context(&self, index: &RollupIndex, rollup: &Rollup) -> bool {
        let has_seen_all_days = || index.has_seen_all_days(self.query.tenant(), &self.query.view);
        if rollup.scope.context.is_some() && !self.has_seen_all_days.get_or_init(has_seen_all_days) {
            return false;
        }
        let earlier = index.earlier_versions(rollup.number).map(Arc::as_ref);
        let mut versions = std::iter::once(rollup).chain(earlier);
        versions.any(|version| version.scope.blocks == rollup.scope.blocks && self.has_context(&version.scope))
    }

    fn has_context(&self, scope: &RollupScope) -> bool {
        scope.context.as_ref().is_none_or(|context| {
            let partners = self.find_all(&context.partners);
            partners.is_some_and(|partners| context.surroundings == surroundings(self.query, scope, &partners))
        })
    }

    /// Returns `None` if any of the blocks is gone or has changed.
    pub(super) fn find_all(&self, versions: &VersionSet) -> Option<Vec<Arc<StoredBlock>>> {
        let blocks = versions.keys().iter().map(|key| self.find(key).cloned());
        let blocks: Vec<_> = blocks.collect::<Option<_>>()?;
        (block_versions(self.query, &blocks) == *versions).then_some(blocks)
    }

    pub(super) fn find(&self, (day, location): BlockKey) -> Option<&'q Arc<StoredBlock>> {
        let view = &self.query.view;
        if let BlockLocation::Local(id) = location {
            return view.block(day, id);
        }
        let by_location = || {
            let cold = view
                .blocks()
                .filter(|block| matches!(block.location, BlockLocation::Cold { .. }));
            cold.map(|block| (block.location, block)).collect()
        };
        self.cold.get_or_init(by_location).get(&location).copied()
    }
}
