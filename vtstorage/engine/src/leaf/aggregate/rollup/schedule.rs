//! Decides which blocks to build rollups for. A pure function of what the caller has found in one partition.

use vtstorage_format::rollup::BlockVersion;

/// More blocks per rollup make long queries cheaper, and make the rebuild after a change of one block dearer.
pub(super) const MAX_BLOCKS_PER_ROLLUP: usize = 64;

/// A rollup is small if it has fewer blocks than this.
const MIN_LARGE_BLOCKS: usize = MAX_BLOCKS_PER_ROLLUP / 2;

/// Small rollups are rebuilt as one once there would be this many.
const MAX_SMALL_ROLLUPS: usize = 8;

/// A block, and the latest start of its spans.
pub(super) type TimedBlock = (u64, BlockVersion);

/// The blocks of one tenant, partition and epoch, for one kind of rollup.
#[derive(Default)]
pub(super) struct PartitionBlocks {
    /// The blocks of each valid rollup.
    pub(super) covered: Vec<Vec<TimedBlock>>,
    /// Blocks without a rollup that are not expected to change.
    pub(super) ready: Vec<TimedBlock>,
    /// True if there are new blocks, which will be ready soon.
    pub(super) is_growing: bool,
}

/// Returns the blocks of each rollup to build.
pub(super) fn group_blocks(partition: PartitionBlocks) -> Vec<Vec<TimedBlock>> {
    let mut blocks = partition.ready;
    let mut small = partition.covered;
    small.retain(|blocks| blocks.len() < MIN_LARGE_BLOCKS);
    if !partition.is_growing && small.len() + usize::from(!blocks.is_empty()) >= MAX_SMALL_ROLLUPS {
        blocks.extend(small.into_iter().flatten());
    }
    blocks.sort_by_key(|(last_start, _)| *last_start);
    let groups = blocks.chunks(MAX_BLOCKS_PER_ROLLUP);
    // Under steady load, waiting for full groups means that each span is read only once.
    let due = groups.filter(|group| group.len() == MAX_BLOCKS_PER_ROLLUP || !partition.is_growing);
    due.map(<[TimedBlock]>::to_vec).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_model::date::Date;
    use vtstorage_format::block::{BlockId, BlockLocation};

    fn group_sizes(covered: &[usize], ready: usize, is_growing: bool) -> Vec<usize> {
        let block = BlockVersion {
            day: Date(1),
            location: BlockLocation::Local(BlockId(1)),
            fingerprint: 0,
        };
        let partition = PartitionBlocks {
            covered: covered.iter().map(|count| vec![(0, block); *count]).collect(),
            ready: vec![(0, block); ready],
            is_growing,
        };
        group_blocks(partition).iter().map(Vec::len).collect()
    }

    #[test]
    fn a_growing_partition_gets_only_full_rollups() {
        assert_eq!(group_sizes(&[], 130, true), [64, 64]);
        assert_eq!(group_sizes(&[], 130, false), [64, 64, 2]);
        assert!(group_sizes(&[1; 9], 63, true).is_empty());
    }

    #[test]
    fn small_rollups_are_combined_and_large_ones_are_left_alone() {
        assert_eq!(group_sizes(&[40, 1, 1, 1, 1, 1, 1], 1, false), [1]);
        assert_eq!(group_sizes(&[40, 9, 1, 1, 1, 1, 1, 1], 1, false), [16]);
        assert!(group_sizes(&[40, 16], 0, false).is_empty());
    }
}
