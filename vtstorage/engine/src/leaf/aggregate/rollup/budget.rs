//! Decides how many bytes a rollup may take, so that all rollups stay within `--rollups.maxDiskPercent`.

use super::schedule::MAX_BLOCKS_PER_ROLLUP;
use crate::leaf::query::LeafQuery;
use crate::store::RollupConfig;
use std::sync::Arc;
use vtstorage_format::block::StoredBlock;
use vtstorage_format::rollup::{RollupKind, RollupScope, RollupTier};

/// The parts of the allowed space for the base tier. The rest is for the higher tiers and the headers.
const SPANS_SHARE: f64 = 0.62;
const CALLS_SHARE: f64 = 0.2;
const ERRORS_SHARE: f64 = 0.06;
/// Each higher tier gets this part of what the base tier does.
const HIGHER_TIER_SHARE: f64 = 0.0625;
/// What a tenant's partition gets at least, for each kind. A small share of a small partition holds nothing useful.
const MIN_BYTES_PER_PARTITION: f64 = 768.0 * 1_024.0;
/// A budget assumes that a partition grows at most by this factor, because it may not grow at all.
const MAX_EXPECTED_GROWTH: f64 = 4.0;

/// A file is assembled in memory beside its cells, so it gets only this part of a build's memory.
const MEMORY_SHARE: f64 = 0.25;

/// Returns the budget for a rollup of `blocks`.
pub(super) fn rollup_bytes(
    query: &LeafQuery,
    config: &RollupConfig,
    scope: &RollupScope,
    blocks: &[Arc<StoredBlock>],
) -> usize {
    let tenant_bytes = |block: &Arc<StoredBlock>| {
        let summary = &block.summary;
        summary.bytes as f64 * f64::from(summary.rows_of(scope.tenant)) / f64::from(summary.rows.max(1))
    };
    let partitions = query.view.partitions_within(scope.starts);
    let totals = partitions.flat_map(|partition| partition.blocks.of_tenant(scope.tenant));
    let (partition_bytes, partition_blocks) = totals.fold((0.0, 0), |(bytes, blocks), total| {
        (bytes + total.bytes, blocks + total.blocks)
    });
    let own_bytes: f64 = blocks.iter().map(tenant_bytes).sum();
    let kind_share = match scope.kind {
        RollupKind::Spans => SPANS_SHARE,
        RollupKind::Calls => CALLS_SHARE,
        RollupKind::Errors => ERRORS_SHARE,
    };
    // A merge has only the details that all its inputs have, and a small rollup has as many series as a large one. So
    // it gets the budget of the rollup that it will be merged into.
    let merged_bytes = match scope.kind {
        RollupKind::Spans => 0.0,
        RollupKind::Calls | RollupKind::Errors => {
            partition_bytes * (MAX_BLOCKS_PER_ROLLUP.get() as f64 / partition_blocks as f64).min(MAX_EXPECTED_GROWTH)
        }
    };
    let tier_share = match scope.tier {
        RollupTier::Base => 1.0,
        RollupTier::Group | RollupTier::Day => HIGHER_TIER_SHARE,
    };
    let share = f64::from(config.rollups_max_disk_percent) / 100.0 * kind_share * tier_share;
    let min_share = MIN_BYTES_PER_PARTITION / f64::max(partition_bytes, 1.0);
    let bytes = (own_bytes * share.max(min_share)).max(merged_bytes * share);
    max_file_bytes(query).min(bytes as usize)
}

/// Returns the size of the largest rollup that fits into the memory of a build.
pub(super) fn max_file_bytes(query: &LeafQuery) -> usize {
    (query.context.memory_limit() as f64 * MEMORY_SHARE) as usize
}
