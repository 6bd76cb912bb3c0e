//! The merge policy: a pure function that selects blocks to merge.
//!
//! Only blocks that are less than half full are worth merging. They are merged when enough blocks of similar size have
//! accumulated for the result to be in a higher size class, so that a span is rewritten only a few times whatever the
//! size of the flushes. They are also merged when together they form a block that is never merged again. A block of any
//! size is rewritten when many of its rows are superseded. Blocks that consist mostly of repeated text do not wait for
//! others, because merged they are hardly larger than one of them.

use common_base::memory::{MemoryBudget, MemoryConsumer};
use common_model::ids::Epoch;
use std::collections::{BTreeMap, BTreeSet};
use vtstorage_format::block::BlockId;

/// Number of rows in a full block. A single large message may produce larger blocks.
pub(crate) const BLOCK_ROWS: u32 = 65_536;

/// The properties of a block that the merge policy needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MergeCandidate {
    pub(crate) id: BlockId,
    pub(crate) epoch: Epoch,
    /// Blocks of different groups are not merged, because that would invalidate their rollups.
    pub(crate) rollup_group: u64,
    /// See [`BlockCapacity::weight`].
    pub(crate) weight: u32,
    /// Percentage of its rows that are superseded, rounded up.
    pub(crate) superseded_percent: u32,
    /// See [`repeats_text`].
    pub(crate) repeats_text: bool,
}

/// A block is rewritten once this percentage of its rows is superseded, which copies at most three rows for each one
/// removed.
const REWRITE_SUPERSEDED_PERCENT: u32 = 25;

/// Number of chunk bytes that count as one row toward a full block. Typical spans take about 30.
const BYTES_PER_ROW: u32 = 32;

/// The most uncompressed bytes of long strings in a full block: as many as a head has by default.
const MAX_POOLED_BYTES: u64 = 40 << 20;

/// Decides when a block is full.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockCapacity {
    /// Number of uncompressed bytes of long strings that count as one row.
    pooled_bytes_per_row: u64,
}

impl BlockCapacity {
    /// Merges and queries hold the long strings of a block in memory, however little disk space they take. So a full
    /// block has no more of them than one of the two heads, which is less than half of what a query may use.
    pub(crate) fn new(budget: MemoryBudget) -> Self {
        let head_bytes = budget.share(MemoryConsumer::Heads).bytes() / 2;
        Self::with_pooled_bytes(head_bytes.min(MAX_POOLED_BYTES))
    }

    fn with_pooled_bytes(bytes: u64) -> Self {
        Self {
            pooled_bytes_per_row: (bytes / u64::from(BLOCK_ROWS)).max(1),
        }
    }

    /// Returns how full a block is, in rows of typical size, so that large spans fill it too.
    pub(crate) fn weight(self, rows: u32, chunk_bytes: u32, pooled_bytes: u64) -> u32 {
        let text_weight = u32::try_from(pooled_bytes / self.pooled_bytes_per_row).unwrap_or(u32::MAX);
        rows.max(chunk_bytes / BYTES_PER_ROW).max(text_weight)
    }
}

impl Default for BlockCapacity {
    /// Returns the capacity with ample memory.
    fn default() -> Self {
        Self::with_pooled_bytes(MAX_POOLED_BYTES)
    }
}

/// True if a block's long strings are many times its stored size: more than compression achieves for strings that do
/// not repeat.
pub(crate) fn repeats_text(chunk_bytes: u32, pooled_bytes: u64) -> bool {
    pooled_bytes > 8 * u64::from(chunk_bytes)
}

/// Background merges wait for this many blocks of similar size, unless fewer already form a large block.
const MIN_MERGE_WIDTH: usize = 8;

/// Blocks in one size class differ by less than this factor.
const SIZE_CLASS_FACTOR: u32 = 4;

/// How aggressively blocks are merged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MergeMode {
    /// Only merges that pay off in the long run.
    Background,
    /// Any two blocks that are less than half full, and any block with a superseded row.
    Forced,
}

/// Returns groups of blocks of one partition, each to be merged into one block of at most `max_weight`.
pub(crate) fn plan(blocks: &[MergeCandidate], max_weight: u32, mode: MergeMode) -> Vec<Vec<BlockId>> {
    let mut classes: BTreeMap<(Epoch, u64, Option<u32>), Vec<MergeCandidate>> = BTreeMap::new();
    for block in blocks.iter().filter(|block| block.weight < max_weight / 2) {
        let waits = mode == MergeMode::Background && !block.repeats_text;
        let class = waits.then(|| block.weight.max(1).ilog(SIZE_CLASS_FACTOR));
        classes
            .entry((block.epoch, block.rollup_group, class))
            .or_default()
            .push(*block);
    }
    let small = classes
        .into_iter()
        .flat_map(|((_, _, class), blocks)| split_into_groups(&blocks, max_weight, class.is_some()));
    let min_superseded_percent = if mode == MergeMode::Forced {
        1
    } else {
        REWRITE_SUPERSEDED_PERCENT
    };
    let to_rewrite = blocks
        .iter()
        .filter(|block| block.superseded_percent >= min_superseded_percent);
    disjoint(
        small.chain(to_rewrite.map(|block| vec![block.id])).collect(),
        BTreeSet::new(),
    )
}

/// Splits the blocks of one size class into groups, oldest first. If `wait` is set, returns only groups whose merge
/// pays off.
fn split_into_groups(class: &[MergeCandidate], max_weight: u32, wait: bool) -> Vec<Vec<BlockId>> {
    let mut groups = Vec::new();
    let mut group = Vec::new();
    let mut weight = 0;
    for block in class {
        if weight + block.weight > max_weight {
            groups.push((std::mem::take(&mut group), std::mem::take(&mut weight)));
        }
        group.push(block.id);
        weight += block.weight;
    }
    groups.push((group, weight));
    let pays_off =
        |group: &Vec<BlockId>, weight: u32| !wait || group.len() >= MIN_MERGE_WIDTH || weight >= max_weight / 2;
    groups
        .into_iter()
        .filter(|(group, weight)| group.len() > 1 && pays_off(group, *weight))
        .map(|(group, _)| group)
        .collect()
}

/// Counts the values that two sorted lists have in common.
pub(crate) fn count_shared<T: Ord>(a: &[T], b: &[T]) -> usize {
    let mut a = a.iter().peekable();
    let mut b = b.iter().peekable();
    let mut shared = 0;
    while let (Some(left), Some(right)) = (a.peek(), b.peek()) {
        match left.cmp(right) {
            std::cmp::Ordering::Less => drop(a.next()),
            std::cmp::Ordering::Greater => drop(b.next()),
            std::cmp::Ordering::Equal => {
                shared += 1;
                a.next();
                b.next();
            }
        }
    }
    shared
}

/// Removes the groups that contain a block that is in `taken` or in an earlier group.
pub(crate) fn disjoint(groups: Vec<Vec<BlockId>>, mut taken: BTreeSet<BlockId>) -> Vec<Vec<BlockId>> {
    let mut kept = Vec::new();
    for group in groups {
        if group.iter().all(|id| !taken.contains(id)) {
            taken.extend(&group);
            kept.push(group);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MAX: u32 = 65_536;

    fn blocks(rows: &[u32]) -> Vec<MergeCandidate> {
        let block = |(id, rows): (usize, &u32)| MergeCandidate {
            id: BlockId(id as u64),
            epoch: Epoch(0),
            weight: *rows,
            rollup_group: 0,
            superseded_percent: 0,
            repeats_text: false,
        };
        rows.iter().enumerate().map(block).collect()
    }

    fn planned(rows: &[u32], mode: MergeMode) -> Vec<Vec<u64>> {
        let groups = plan(&blocks(rows), MAX, mode);
        groups
            .into_iter()
            .map(|group| group.into_iter().map(|id| id.0).collect())
            .collect()
    }

    #[test]
    fn full_and_single_blocks_are_not_merged() {
        for mode in [MergeMode::Background, MergeMode::Forced] {
            assert!(planned(&[MAX, MAX / 2, 60_000, 100], mode).is_empty());
        }
    }

    #[test]
    fn small_blocks_wait_for_others_of_similar_size() {
        assert!(planned(&[100; 7], MergeMode::Background).is_empty());
        assert_eq!(planned(&[100; 8], MergeMode::Background), [[0, 1, 2, 3, 4, 5, 6, 7]]);
        assert!(planned(&[100, 100, 100, 100, 3_000, 3_000, 3_000, 3_000], MergeMode::Background).is_empty());
        assert_eq!(planned(&[100, 5_000], MergeMode::Forced), [[0, 1]]);
    }

    #[test]
    fn blocks_that_form_a_large_block_are_merged() {
        assert_eq!(planned(&[20_000, 20_000], MergeMode::Background), [[0, 1]]);
        assert_eq!(planned(&[30_000, 30_000, 30_000], MergeMode::Background), [[0, 1]]);
    }

    #[test]
    fn a_block_with_many_superseded_rows_is_rewritten() {
        let mut full = blocks(&[MAX, MAX, MAX]);
        (full[0].superseded_percent, full[1].superseded_percent) = (1, 30);
        assert_eq!(plan(&full, MAX, MergeMode::Background), [[BlockId(1)]]);
        assert_eq!(plan(&full, MAX, MergeMode::Forced), [[BlockId(0)], [BlockId(1)]]);
    }

    #[test]
    fn large_spans_fill_a_block() {
        let capacity = BlockCapacity::default();
        assert_eq!(capacity.weight(100, 31, 0), 100);
        assert_eq!(capacity.weight(20_000, 4 << 20, 0), 2 * MAX);
        assert_eq!(capacity.weight(100, 31, 40 << 20), MAX);
    }

    #[test]
    fn the_long_strings_of_a_block_take_at_most_half_of_the_memory_of_a_query() {
        use common_base::config::ByteSize;
        use common_base::memory::ProcessRole;
        for mib in [128, 256, 512, 1 << 10, 64 << 10] {
            let budget = MemoryBudget::new(ByteSize::mib(mib), ProcessRole::Storage);
            let query_bytes = budget.share(MemoryConsumer::Queries).bytes() / 2;
            let weight = BlockCapacity::new(budget).weight(100, 31, query_bytes / 2);
            assert!(weight >= MAX, "{mib} MiB");
        }
    }

    #[test]
    fn blocks_of_repeated_text_do_not_wait_for_others() {
        let mut day = blocks(&[10, 10, 9_000, MAX / 2]);
        assert!(plan(&day, MAX, MergeMode::Background).is_empty());
        day.iter_mut().skip(1).for_each(|block| block.repeats_text = true);
        assert_eq!(plan(&day, MAX, MergeMode::Background), [[BlockId(1), BlockId(2)]]);
    }

    #[test]
    fn epochs_are_not_mixed() {
        let mut mixed = blocks(&[20_000, 20_000]);
        mixed[1].epoch = Epoch(1);
        assert!(plan(&mixed, MAX, MergeMode::Forced).is_empty());
    }

    #[test]
    fn groups_do_not_overlap() {
        let ids = |ids: &[u64]| ids.iter().map(|id| BlockId(*id)).collect::<Vec<_>>();
        let groups = vec![ids(&[1, 2]), ids(&[2, 3]), ids(&[4, 5]), ids(&[6, 7])];
        assert_eq!(disjoint(groups, [BlockId(5)].into()), [ids(&[1, 2]), ids(&[6, 7])]);
    }

    #[test]
    fn shared_values_are_counted() {
        assert_eq!(count_shared(&[1, 3, 5, 7], &[2, 3, 7, 9]), 2);
        assert_eq!(count_shared::<u32>(&[], &[1]), 0);
    }

    proptest! {
        /// Whatever the size of the flushes, few small blocks remain, and a span is rewritten only a few times.
        #[test]
        fn write_amplification_and_block_count_are_bounded(sizes in prop::collection::vec(1..20_000u32, 300)) {
            let (mut day, mut rewritten, mut next) = (Vec::new(), 0u64, 0);
            for rows in &sizes {
                day.push(MergeCandidate { id: BlockId(next), epoch: Epoch(0), weight: *rows, rollup_group: 0, superseded_percent: 0, repeats_text: false });
                next += 1;
                while let Some(group) = plan(&day, MAX, MergeMode::Background).into_iter().next() {
                    let rows = day.iter().filter(|b| group.contains(&b.id)).map(|b| b.weight).sum::<u32>();
                    prop_assert!(rows <= MAX);
                    rewritten += u64::from(rows);
                    day.retain(|b| !group.contains(&b.id));
                    day.push(MergeCandidate { id: BlockId(next), epoch: Epoch(0), weight: rows, rollup_group: 0, superseded_percent: 0, repeats_text: false });
                    next += 1;
                }
            }
            let total = sizes.iter().map(|rows| u64::from(*rows)).sum::<u64>();
            let small = day.iter().filter(|b| b.weight < MAX / 2).count();
            prop_assert!(small < 8 * MIN_MERGE_WIDTH, "{small} small blocks");
            prop_assert!(rewritten <= 4 * total, "{rewritten} rows rewritten of {total}");
        }
    }
}
