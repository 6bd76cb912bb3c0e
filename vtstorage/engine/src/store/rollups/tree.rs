//! Arranges the valid rollups of a partition by tier, and remembers the result until the partition or its rollups
//! change. A query then visits only the rollups that it reads, and no block that they cover.

use super::Rollup;
use crate::store::memory::view::PartitionVersion;
use common_model::date::Date;
use common_model::ids::TenantId;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use std::sync::Arc;
use vtstorage_format::rollup::{BlockBitmap, RollupKind};

/// Approximate memory of a [`RollupNode`].
const BYTES_PER_NODE: u64 = 128;

/// Rollups of one tenant, kind and partition. Each of the tenant's blocks is in exactly one `own_blocks`, or in
/// `uncovered`.
#[derive(Debug, Default)]
pub(crate) struct RollupTree {
    pub(crate) roots: Vec<Arc<RollupNode>>,
    pub(crate) uncovered: BlockBitmap,
}

#[derive(Debug)]
pub(crate) struct RollupNode {
    pub(crate) rollup: Arc<Rollup>,
    /// The rollups of lower tiers that have some of its blocks.
    pub(crate) children: Vec<Arc<RollupNode>>,
    /// Its blocks that no child has.
    pub(crate) own_blocks: BlockBitmap,
}

impl RollupTree {
    /// Adds a rollup. Lower tiers must be added first. Does nothing if it has only some blocks of an added rollup, or
    /// shares one with a rollup of its own tier.
    pub(crate) fn add(&mut self, rollup: Arc<Rollup>) {
        let blocks = rollup.scope.blocks.keys();
        let shared = |node: &RollupNode| node.rollup.scope.blocks.keys().count_shared(blocks);
        let mut children = Vec::new();
        if blocks.count_shared(&self.uncovered) < blocks.len() {
            let fits = |node: &Arc<RollupNode>| match shared(node) {
                0 => true,
                count => count == node.rollup.scope.blocks.keys().len() && node.rollup.scope.tier < rollup.scope.tier,
            };
            if !self.roots.iter().all(fits) {
                return;
            }
            children.extend(self.roots.extract_if(.., |node| shared(node) > 0));
        }
        let own_blocks = blocks.iter().filter(|block| self.uncovered.contains(*block)).collect();
        self.uncovered.subtract(blocks);
        self.roots.push(Arc::new(RollupNode {
            rollup,
            children,
            own_blocks,
        }));
    }

    /// Returns all rollups, each before its children.
    pub(crate) fn rollups(&self) -> impl Iterator<Item = &Arc<Rollup>> {
        let mut pending: Vec<&Arc<RollupNode>> = self.roots.iter().collect();
        std::iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(&node.children);
            Some(&node.rollup)
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct RollupTreeKey {
    pub(crate) tenant: TenantId,
    pub(crate) day: Date,
    pub(crate) kind: RollupKind,
    /// A hash of the slots and the sampling rules that a query asks for.
    pub(crate) selection: u128,
}

/// A tree, and what it was computed from.
#[derive(Clone, Debug)]
struct CachedTree {
    partition: PartitionVersion,
    rollups: Arc<Vec<Arc<Rollup>>>,
    tree: Arc<RollupTree>,
}

#[derive(Clone, Debug)]
struct TreeWeighter;

impl Weighter<RollupTreeKey, CachedTree> for TreeWeighter {
    fn weight(&self, _: &RollupTreeKey, cached: &CachedTree) -> u64 {
        (1 + cached.rollups.len() as u64) * BYTES_PER_NODE + cached.tree.uncovered.heap_bytes() as u64
    }
}

#[derive(Debug)]
pub(crate) struct RollupTreeCache(Cache<RollupTreeKey, CachedTree, TreeWeighter>);

impl RollupTreeCache {
    pub(super) fn new(bytes: u64) -> Self {
        // The estimated number of entries determines that of the shards, each of which must hold a large tree.
        Self(Cache::with_weighter(64, bytes, TreeWeighter))
    }

    /// Returns the tree of these `rollups` in this version of their partition.
    pub(crate) fn get_or_build(
        &self,
        key: RollupTreeKey,
        partition: PartitionVersion,
        rollups: &Arc<Vec<Arc<Rollup>>>,
        build: impl FnOnce() -> RollupTree,
    ) -> Arc<RollupTree> {
        if let Some(cached) = self.0.get(&key)
            && cached.partition == partition
            && Arc::ptr_eq(&cached.rollups, rollups)
        {
            return cached.tree;
        }
        let tree = Arc::new(build());
        let cached = CachedTree {
            partition,
            rollups: rollups.clone(),
            tree: tree.clone(),
        };
        self.0.insert(key, cached);
        tree
    }

    /// Frees the trees of a partition, which keep its deleted rollups in memory.
    pub(super) fn remove(&self, tenant: TenantId, day: Date) {
        self.0.retain(|key, _| (key.tenant, key.day) != (tenant, day));
    }
}
