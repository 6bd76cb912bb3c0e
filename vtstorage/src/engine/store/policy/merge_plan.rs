//! Which blocks are merged: a pure decision.
//!
//! Only blocks under half full are worth it. They are merged when so many of similar size have gathered that the result
//! is of another order of size, so that a span is rewritten a few times in its life whatever the size of the flushes,
//! or when together they make a block that is never merged again. A block of any size is written anew when many of its rows are
//! superseded. Blocks that are mostly text which repeats do not wait for others: together they are hardly larger than one of them.

use crate::engine::block::BlockId;
use common::ids::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// Rows of a full block. A single large message may make larger ones.
pub(crate) const BLOCK_ROWS: u32 = 65_536;

/// What the decision takes from a block of one day.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Candidate {
    pub(crate) id: BlockId,
    pub(crate) epoch: Epoch,
    /// [`weight`]
    pub(crate) weight: u32,
    /// Which part of its rows is superseded, rounded up
    pub(crate) superseded_percent: u32,
    /// [`repeats_text`]
    pub(crate) repeats_text: bool,
}

/// From so many superseded rows on a block is written anew, which then copies at most three rows for each that goes.
const HOLLOW_PERCENT: u32 = 25;

/// Bytes of chunks that make a block as full as a row does. Spans of usual size take about 30.
const BYTES_PER_ROW: u32 = 32;

/// The same of long texts as they are read, which a merge has in memory however little disk they take: a full block has as many as
/// a head does by default.
const POOLED_BYTES_PER_ROW: u64 = 640;

/// How full a block is, in rows of usual size: large spans fill it, too.
pub(crate) fn weight(rows: u32, chunk_bytes: u32, pooled_bytes: u64) -> u32 {
    let of_texts = u32::try_from(pooled_bytes / POOLED_BYTES_PER_ROW).unwrap_or(u32::MAX);
    rows.max(chunk_bytes / BYTES_PER_ROW).max(of_texts)
}

/// Whether a block's long texts are many times its size: more than compression makes of texts that do not repeat.
pub(crate) fn repeats_text(chunk_bytes: u32, pooled_bytes: u64) -> bool {
    pooled_bytes > 8 * u64::from(chunk_bytes)
}

/// Merges in the background wait for so many blocks of similar size, unless fewer make a large block already.
const WIDTH: usize = 8;

/// Blocks in one class of size differ by less than this factor.
const CLASS: u32 = 4;

/// What to merge.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Eagerness {
    /// What pays in the long run.
    Background,
    /// Any two blocks under half full, and any with a superseded row.
    Forced,
}

/// Groups of blocks of one day to be merged, each into one block of at most `max_weight`.
pub(crate) fn plan(blocks: &[Candidate], max_weight: u32, eagerness: Eagerness) -> Vec<Vec<BlockId>> {
    let mut classes: BTreeMap<(Epoch, Option<u32>), Vec<Candidate>> = BTreeMap::new();
    for block in blocks.iter().filter(|block| block.weight < max_weight / 2) {
        let waits = eagerness == Eagerness::Background && !block.repeats_text;
        let class = waits.then(|| block.weight.max(1).ilog(CLASS));
        classes.entry((block.epoch, class)).or_default().push(*block);
    }
    let small = classes
        .into_iter()
        .flat_map(|((_, class), blocks)| groups(&blocks, max_weight, class.is_some()));
    let least = if eagerness == Eagerness::Forced {
        1
    } else {
        HOLLOW_PERCENT
    };
    let hollow = blocks.iter().filter(|block| block.superseded_percent >= least);
    disjoint(
        small.chain(hollow.map(|block| vec![block.id])).collect(),
        BTreeSet::new(),
    )
}

/// Cuts blocks of one class into groups, oldest first. Those that `wait` are merged only when it pays.
fn groups(class: &[Candidate], max_weight: u32, wait: bool) -> Vec<Vec<BlockId>> {
    let mut groups = Vec::new();
    let (mut group, mut weight) = (Vec::new(), 0);
    for block in class {
        if weight + block.weight > max_weight {
            groups.push((std::mem::take(&mut group), std::mem::take(&mut weight)));
        }
        group.push(block.id);
        weight += block.weight;
    }
    groups.push((group, weight));
    let pays = |group: &Vec<BlockId>, weight: u32| !wait || group.len() >= WIDTH || weight >= max_weight / 2;
    groups
        .into_iter()
        .filter(|(group, weight)| group.len() > 1 && pays(group, *weight))
        .map(|(group, _)| group)
        .collect()
}

/// Of two ascending lists, how many values are in both.
pub(crate) fn shared<T: Ord>(a: &[T], b: &[T]) -> usize {
    let (mut a, mut b, mut shared) = (a.iter().peekable(), b.iter().peekable(), 0);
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

/// Groups without those that touch a block in `taken`, or in an earlier group.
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

    fn blocks(rows: &[u32]) -> Vec<Candidate> {
        let block = |(id, rows): (usize, &u32)| Candidate {
            id: BlockId(id as u64),
            epoch: Epoch(0),
            weight: *rows,
            superseded_percent: 0,
            repeats_text: false,
        };
        rows.iter().enumerate().map(block).collect()
    }

    fn planned(rows: &[u32], eagerness: Eagerness) -> Vec<Vec<u64>> {
        let groups = plan(&blocks(rows), MAX, eagerness);
        groups
            .into_iter()
            .map(|group| group.into_iter().map(|id| id.0).collect())
            .collect()
    }

    #[test]
    fn full_and_lone_blocks_are_left_alone() {
        for eagerness in [Eagerness::Background, Eagerness::Forced] {
            assert!(planned(&[MAX, MAX / 2, 60_000, 100], eagerness).is_empty());
        }
    }

    #[test]
    fn small_blocks_wait_for_company_of_their_size() {
        assert!(planned(&[100; 7], Eagerness::Background).is_empty());
        assert_eq!(planned(&[100; 8], Eagerness::Background), [[0, 1, 2, 3, 4, 5, 6, 7]]);
        assert!(planned(&[100, 100, 100, 100, 3_000, 3_000, 3_000, 3_000], Eagerness::Background).is_empty());
        assert_eq!(planned(&[100, 5_000], Eagerness::Forced), [[0, 1]]);
    }

    #[test]
    fn what_makes_a_large_block_is_merged() {
        assert_eq!(planned(&[20_000, 20_000], Eagerness::Background), [[0, 1]]);
        assert_eq!(planned(&[30_000, 30_000, 30_000], Eagerness::Background), [[0, 1]]);
    }

    #[test]
    fn a_block_with_many_superseded_rows_is_written_anew() {
        let mut full = blocks(&[MAX, MAX, MAX]);
        (full[0].superseded_percent, full[1].superseded_percent) = (1, 30);
        assert_eq!(plan(&full, MAX, Eagerness::Background), [[BlockId(1)]]);
        assert_eq!(plan(&full, MAX, Eagerness::Forced), [[BlockId(0)], [BlockId(1)]]);
    }

    #[test]
    fn large_spans_fill_a_block() {
        assert_eq!(weight(100, 31, 0), 100);
        assert_eq!(weight(20_000, 4 << 20, 0), 2 * MAX);
        assert_eq!(weight(100, 31, 40 << 20), MAX);
    }

    #[test]
    fn blocks_of_text_that_repeats_do_not_wait_for_others() {
        let mut day = blocks(&[10, 10, 9_000, MAX / 2]);
        assert!(plan(&day, MAX, Eagerness::Background).is_empty());
        day.iter_mut().skip(1).for_each(|block| block.repeats_text = true);
        assert_eq!(plan(&day, MAX, Eagerness::Background), [[BlockId(1), BlockId(2)]]);
    }

    #[test]
    fn epochs_are_not_mixed() {
        let mut mixed = blocks(&[20_000, 20_000]);
        mixed[1].epoch = Epoch(1);
        assert!(plan(&mixed, MAX, Eagerness::Forced).is_empty());
    }

    #[test]
    fn groups_do_not_overlap() {
        let ids = |ids: &[u64]| ids.iter().map(|id| BlockId(*id)).collect::<Vec<_>>();
        let groups = vec![ids(&[1, 2]), ids(&[2, 3]), ids(&[4, 5]), ids(&[6, 7])];
        assert_eq!(disjoint(groups, [BlockId(5)].into()), [ids(&[1, 2]), ids(&[6, 7])]);
    }

    #[test]
    fn shared_values_are_counted() {
        assert_eq!(shared(&[1, 3, 5, 7], &[2, 3, 7, 9]), 2);
        assert_eq!(shared::<u32>(&[], &[1]), 0);
    }

    proptest! {
        /// However large the flushes are: few blocks stay, and a span is rewritten a few times.
        #[test]
        fn a_day_of_flushes_stays_cheap(sizes in prop::collection::vec(1..20_000u32, 300)) {
            let (mut day, mut rewritten, mut next) = (Vec::new(), 0u64, 0);
            for rows in &sizes {
                day.push(Candidate { id: BlockId(next), epoch: Epoch(0), weight: *rows, superseded_percent: 0, repeats_text: false });
                next += 1;
                while let Some(group) = plan(&day, MAX, Eagerness::Background).into_iter().next() {
                    let rows = day.iter().filter(|b| group.contains(&b.id)).map(|b| b.weight).sum::<u32>();
                    prop_assert!(rows <= MAX);
                    rewritten += u64::from(rows);
                    day.retain(|b| !group.contains(&b.id));
                    day.push(Candidate { id: BlockId(next), epoch: Epoch(0), weight: rows, superseded_percent: 0, repeats_text: false });
                    next += 1;
                }
            }
            let total = sizes.iter().map(|rows| u64::from(*rows)).sum::<u64>();
            let small = day.iter().filter(|b| b.weight < MAX / 2).count();
            prop_assert!(small < 8 * WIDTH, "{small} small blocks");
            prop_assert!(rewritten <= 4 * total, "{rewritten} rows rewritten of {total}");
        }
    }
}
