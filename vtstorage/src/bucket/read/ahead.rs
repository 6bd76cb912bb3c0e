//! Which blocks a query will need next. Pure. `leaf` goes through blocks in an order, so those next to one that it needs are a good
//! guess. The more guesses come true, the more are made; those that do not stop it.

use crate::engine::block::BlockId;
use std::collections::BTreeSet;

/// Blocks that are read ahead at first: a search may end with the first block.
const FIRST: usize = 4;
/// And at most.
pub(super) const MOST: usize = 32;

/// Where a block stands in the order of a query.
pub(super) type Rank = (u64, BlockId);

#[derive(Debug)]
pub(super) struct Expected {
    /// Those in the time range that were not asked for yet
    pub(super) in_range: BTreeSet<Rank>,
    /// The same of those that the index has named for traces: no guesses
    pub(super) named: BTreeSet<Rank>,
    window: usize,
}

impl Default for Expected {
    fn default() -> Self {
        Self {
            in_range: BTreeSet::new(),
            named: BTreeSet::new(),
            window: FIRST,
        }
    }
}

impl Expected {
    /// A block is needed. Gives those to read now, while so many `wait` that were read ahead and not needed yet.
    pub(super) fn after(&mut self, needed: Rank, was_ahead: bool, wait: usize) -> Vec<Rank> {
        if was_ahead {
            self.window = (self.window * 2).min(MOST);
        }
        let is_named = self.named.remove(&needed) || (was_ahead && !self.named.is_empty());
        let was_in_range = self.in_range.remove(&needed);
        match is_named {
            true => nearest(&self.named, needed, MOST.saturating_sub(wait)),
            false if was_in_range || was_ahead => nearest(&self.in_range, needed, self.window.saturating_sub(wait)),
            false => Vec::new(),
        }
    }

    /// A block is here, or under way.
    pub(super) fn remove(&mut self, block: Rank) {
        self.named.remove(&block);
        self.in_range.remove(&block);
    }
}

/// Up to `count` of a set, from both sides of a place by turns.
fn nearest(set: &BTreeSet<Rank>, place: Rank, count: usize) -> Vec<Rank> {
    let after = set.range(place..).take(count).enumerate();
    let before = set.range(..place).rev().take(count).enumerate();
    let mut both: Vec<(usize, &Rank)> = after.chain(before).collect();
    both.sort_by_key(|(distance, _)| *distance);
    both.into_iter().take(count).map(|(_, rank)| *rank).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rank(number: u64) -> Rank {
        (number, BlockId(number))
    }

    /// In how many rounds of requests blocks are read that are needed in this order, and how many are read in vain.
    fn rounds(order: impl Iterator<Item = u64>) -> (usize, usize) {
        let mut expected = Expected::default();
        expected.in_range.extend((0..1_000).map(rank));
        let (mut ahead, mut now) = (std::collections::BTreeMap::new(), 0);
        for needed in order.map(rank) {
            let arrives = ahead.remove(&needed);
            for next in expected.after(needed, arrives.is_some(), ahead.len()) {
                expected.remove(next);
                ahead.insert(next, now + 1);
            }
            now = arrives.unwrap_or(now + 1).max(now);
        }
        (now, ahead.len())
    }

    #[test]
    fn a_scan_in_either_direction_takes_few_rounds() {
        for (rounds, in_vain) in [rounds(0..1_000), rounds((0..1_000).rev())] {
            assert!(rounds <= 1_000 / MOST + 3, "{rounds}");
            assert_eq!(in_vain, 0);
        }
    }

    #[test]
    fn little_is_read_in_vain() {
        assert_eq!(rounds([999].into_iter()), (1, FIRST));
        assert_eq!(rounds((0..1_000).step_by(50)), (20, FIRST));
    }
}
