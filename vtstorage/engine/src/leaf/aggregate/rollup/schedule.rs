//! Decides which rollups to build and to merge. Pure functions of what the caller has found for one tenant, partition,
//! epoch and kind of rollup.

use common_model::threshold::Threshold;
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_format::rollup::{BlockVersion, RollupResolution, RollupTier};

/// More blocks per rollup of the base tier make queries cheaper, and the rebuild after a change of one block dearer.
pub(super) const MAX_BLOCKS_PER_ROLLUP: Threshold = Threshold::new(64, 2);

/// A rollup is small if it has fewer blocks than this.
const MIN_LARGE_BLOCKS: Threshold = Threshold::new(32, 2);

/// A growing partition waits for this many blocks. Fewer are fast to scan, and too small for a useful budget.
const MIN_BLOCKS_WHILE_GROWING: usize = 8;

/// This many small rollups are merged into one, and this many large ones into a group.
const ROLLUPS_PER_MERGE: Threshold = Threshold::new(8, 2);

/// A block without a rollup that has not changed for some time.
#[derive(Clone, Copy)]
pub(super) struct ReadyBlock {
    pub(super) version: BlockVersion,
    pub(super) last_start: u64,
    /// False if the store may still merge it with other blocks.
    pub(super) is_full: bool,
}

/// A valid rollup with contents that is not part of one of a higher tier.
#[derive(Clone, Copy)]
pub(super) struct TopRollup {
    pub(super) number: u64,
    pub(super) tier: RollupTier,
    pub(super) block_count: usize,
    pub(super) last_start: u64,
    pub(super) has_only_full_blocks: bool,
    pub(super) resolution: RollupResolution,
}

/// Returns the blocks of each rollup to build. `is_growing` says that there will be more blocks soon.
pub(super) fn group_blocks(mut blocks: Vec<ReadyBlock>, is_growing: bool) -> Vec<Vec<ReadyBlock>> {
    // Full blocks are kept apart, so that merges of the others never make a build read them again.
    blocks.sort_by_key(|block| (block.is_full, block.last_start));
    let by_size = blocks.chunk_by(|a, b| a.is_full == b.is_full);
    let groups = by_size.flat_map(|blocks| blocks.chunks(MAX_BLOCKS_PER_ROLLUP.get()));
    let is_due = |group: &&[ReadyBlock]| {
        !is_growing
            || group.len() == MAX_BLOCKS_PER_ROLLUP.get()
            || (group.len() >= MIN_BLOCKS_WHILE_GROWING && group.iter().all(|block| block.is_full))
    };
    groups.filter(is_due).map(<[ReadyBlock]>::to_vec).collect()
}

/// Returns the tier and the inputs of each merge. `is_finished` says that no more rollups are expected.
pub(super) fn plan_merges(mut rollups: Vec<TopRollup>, is_finished: bool) -> Vec<(RollupTier, BTreeSet<u64>)> {
    rollups.sort_by_key(|rollup| rollup.last_start);
    let mut merges = merges_of_small_rollups(&rollups, is_finished);
    // A merge has only what all its inputs have, and is invalid once any of their blocks changes.
    rollups.retain(|rollup| rollup.has_only_full_blocks && rollup.resolution.durations.iter().all(Option::is_some));
    let mut large = rollups.clone();
    large.retain(|rollup| rollup.tier == RollupTier::Base && rollup.block_count >= MIN_LARGE_BLOCKS.get());
    let groups = large.chunks(ROLLUPS_PER_MERGE.get());
    let full_groups = groups.filter(|group| group.len() == ROLLUPS_PER_MERGE.get());
    merges.extend(full_groups.map(|group| (RollupTier::Group, numbers(group))));
    if is_finished && merges.is_empty() && rollups.len() > 1 && block_count(&rollups) > MAX_BLOCKS_PER_ROLLUP.get() {
        merges.push((RollupTier::Day, numbers(&rollups)));
    }
    merges
}

/// These merges replace their inputs. So they combine only rollups of the same resolution, which they then keep.
fn merges_of_small_rollups(rollups: &[TopRollup], is_finished: bool) -> Vec<(RollupTier, BTreeSet<u64>)> {
    let mut merges = Vec::new();
    let mut runs: BTreeMap<(bool, RollupResolution), Vec<TopRollup>> = BTreeMap::new();
    for rollup in rollups {
        if rollup.tier != RollupTier::Base || rollup.block_count >= MIN_LARGE_BLOCKS.get() {
            continue;
        }
        let run = runs
            .entry((rollup.has_only_full_blocks, rollup.resolution))
            .or_default();
        run.push(*rollup);
        if run.len() == ROLLUPS_PER_MERGE.get() || block_count(run) >= MAX_BLOCKS_PER_ROLLUP.get() {
            merges.push((RollupTier::Base, numbers(run)));
            run.clear();
        }
    }
    for ((has_only_full_blocks, _), run) in runs {
        if is_finished && has_only_full_blocks && run.len() > 1 {
            merges.push((RollupTier::Base, numbers(&run)));
        }
    }
    merges
}

fn numbers(rollups: &[TopRollup]) -> BTreeSet<u64> {
    rollups.iter().map(|rollup| rollup.number).collect()
}

fn block_count(rollups: &[TopRollup]) -> usize {
    rollups.iter().map(|rollup| rollup.block_count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::date::Date;
    use vtstorage_format::block::{BlockId, BlockLocation};
    use vtstorage_format::rollup::RollupTier::{Base, Day, Group};

    fn group_sizes(full: usize, small: usize, is_growing: bool) -> Vec<usize> {
        let block = |index: usize| ReadyBlock {
            version: BlockVersion {
                day: Date(1),
                location: BlockLocation::Local(BlockId(1)),
                fingerprint: 0,
            },
            last_start: 0,
            is_full: index < full,
        };
        let blocks = (0..full + small).map(block).collect();
        group_blocks(blocks, is_growing).iter().map(Vec::len).collect()
    }

    #[test]
    fn a_growing_partition_gets_rollups_of_several_full_blocks() {
        assert_eq!(group_sizes(130, 9, true), [64, 64]);
        assert_eq!(group_sizes(130, 9, false), [9, 64, 64, 2]);
        assert_eq!(group_sizes(8, 0, true), [8]);
    }

    fn rollups(sizes: &[(RollupTier, usize)]) -> Vec<TopRollup> {
        let rollup = |(index, &(tier, block_count)): (usize, &(RollupTier, usize))| TopRollup {
            number: index as u64,
            tier,
            block_count,
            last_start: index as u64,
            has_only_full_blocks: true,
            resolution: RollupResolution {
                counts: [Some(0); 2],
                durations: [Some(1); 2],
            },
        };
        sizes.iter().enumerate().map(rollup).collect()
    }

    fn merge_sizes(rollups: Vec<TopRollup>, is_finished: bool) -> Vec<(RollupTier, usize)> {
        let merges = plan_merges(rollups, is_finished).into_iter();
        merges.map(|(tier, inputs)| (tier, inputs.len())).collect()
    }

    #[test]
    fn rollups_are_merged_tier_by_tier() {
        assert!(merge_sizes(rollups(&[(Base, 8); 7]), false).is_empty());
        assert_eq!(merge_sizes(rollups(&[(Base, 8); 10]), false), [(Base, 8)]);
        assert_eq!(merge_sizes(rollups(&[(Base, 8); 10]), true), [(Base, 8), (Base, 2)]);
        assert_eq!(merge_sizes(rollups(&[(Base, 64); 9]), true), [(Group, 8)]);
        let mixed = rollups(&[(Day, 1_000), (Group, 512), (Base, 8)]);
        assert!(merge_sizes(mixed.clone(), false).is_empty());
        assert_eq!(merge_sizes(mixed, true), [(Day, 3)]);
        assert!(merge_sizes(rollups(&[(Day, 1_000)]), true).is_empty());
    }

    #[test]
    fn a_rollup_without_durations_does_not_remove_those_of_others() {
        let mut all = rollups(&[(Base, 64), (Base, 8), (Base, 8)]);
        all[2].resolution.durations = [None; 2];
        assert_eq!(plan_merges(all, true), [(Day, BTreeSet::from([0, 1]))]);
    }
}
