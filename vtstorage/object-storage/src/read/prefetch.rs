//! Predicts which blocks a query will need next. Does no I/O. The engine scans a set of blocks in order, once or
//! several times, and each such scan is a *pass*. So the neighbors of a needed block are likely to be needed next. A
//! *guess* is a block that is prefetched for that reason, and a *miss* is a needed block that was neither guessed nor
//! cached.

use std::collections::{BTreeSet, VecDeque};
use vtstorage_format::block::BlockId;

/// Number of guesses that are discarded and replaced when a needed block was not guessed.
const GUESSES_DROPPED_PER_MISS: usize = 2;

/// Position of a block in the scan order of a query.
pub(super) type BlockRank = (u64, BlockId);

/// The sets of blocks that a pass may scan. A missed block starts a pass over the first set that contains it.
#[derive(Clone, Copy, Debug)]
pub(super) enum CandidateSet {
    /// The blocks that the trace index returned.
    FromIndex,
    InRange,
    All,
}

/// The guesses of one query, each with a value of type `T`.
#[derive(Debug)]
pub(super) struct PrefetchPlanner<T> {
    /// Indexed by [`CandidateSet`].
    passes: [PrefetchPass<T>; 3],
    /// Index of the pass that contains the last needed block, if that block was expected.
    current: Option<usize>,
    /// Maximum number of positions by which threads may take blocks out of order.
    slack: usize,
}

#[derive(Debug)]
struct PrefetchPass<T> {
    all: BTreeSet<BlockRank>,
    /// Blocks that have been neither needed nor guessed since the pass began.
    remaining: BTreeSet<BlockRank>,
    /// Blocks that were guessed but not needed yet, oldest guess first.
    guessed: VecDeque<(BlockRank, T)>,
}

impl<T> PrefetchPass<T> {
    fn position_of(&self, block: BlockRank) -> Option<usize> {
        self.guessed.iter().position(|(guess, _)| *guess == block)
    }
}

impl<T> PrefetchPlanner<T> {
    pub(super) fn new(threads: usize) -> Self {
        let pass = || PrefetchPass {
            all: BTreeSet::new(),
            remaining: BTreeSet::new(),
            guessed: VecDeque::new(),
        };
        Self {
            passes: [pass(), pass(), pass()],
            current: None,
            slack: 2 * threads,
        }
    }

    pub(super) fn add_candidates(&mut self, set: CandidateSet, blocks: Vec<BlockRank>) {
        let pass = &mut self.passes[set as usize];
        // These blocks are certain to be needed. The other passes begin when one of their blocks is missed.
        if matches!(set, CandidateSet::FromIndex) {
            pass.remaining.extend(&blocks);
        }
        pass.all.extend(blocks);
    }

    /// Records that a block is needed, and returns its value if it was guessed. Drops the guesses that the query has
    /// moved past.
    pub(super) fn take(&mut self, needed: BlockRank) -> Option<T> {
        let mut guess = None;
        self.current = None;
        for (number, pass) in self.passes.iter_mut().enumerate().rev() {
            if let Some(position) = pass.position_of(needed) {
                guess = pass.guessed.remove(position).map(|(_, guess)| guess);
                pass.guessed.drain(..position.saturating_sub(self.slack));
                self.current = Some(number);
            } else if pass.remaining.remove(&needed) {
                self.current = Some(number);
            }
        }
        guess
    }

    /// Returns the blocks to guess after [`Self::take`] in order to have `window` guesses. `is_missed` is true if the
    /// needed block had to be requested.
    pub(super) fn next_guesses(&mut self, needed: BlockRank, is_missed: bool, window: usize) -> Vec<BlockRank> {
        if is_missed && self.current.is_none() {
            self.begin_pass(needed);
        }
        let Some(pass) = self.current.and_then(|number| self.passes.get_mut(number)) else {
            return Vec::new();
        };
        if is_missed && pass.guessed.len() >= window {
            pass.guessed.drain(..GUESSES_DROPPED_PER_MISS.min(pass.guessed.len()));
        }
        nearest(&pass.remaining, needed, window.saturating_sub(pass.guessed.len()))
    }

    /// True if the current pass is over the blocks in the time range.
    pub(super) fn is_scanning(&self) -> bool {
        self.current == Some(CandidateSet::InRange as usize)
    }

    fn begin_pass(&mut self, first: BlockRank) {
        self.current = self.passes.iter().position(|pass| pass.all.contains(&first));
        if let Some(pass) = self.current.and_then(|number| self.passes.get_mut(number)) {
            pass.guessed.clear();
            pass.remaining.clone_from(&pass.all);
            pass.remaining.remove(&first);
        }
    }

    /// Adds a block from [`Self::next_guesses`] to the guesses of the current pass. Reuses its value from another pass,
    /// or else calls `new`.
    pub(super) fn guess(&mut self, block: BlockRank, new: impl FnOnce() -> Option<T>) -> Option<&mut T> {
        let current = self.current?;
        let take = |pass: &mut PrefetchPass<T>| pass.guessed.remove(pass.position_of(block)?);
        let existing = self.passes.iter_mut().find_map(take);
        let guess = existing.or_else(|| Some((block, new()?)))?;
        let pass = self.passes.get_mut(current)?;
        pass.remaining.remove(&block);
        pass.guessed.push_back(guess);
        pass.guessed.back_mut().map(|(_, guess)| guess)
    }

    /// Returns the guesses of the current pass, oldest first.
    pub(super) fn guesses(&mut self) -> impl Iterator<Item = &mut T> {
        let pass = self.current.and_then(|number| self.passes.get_mut(number));
        let all = pass.into_iter().flat_map(|pass| &mut pass.guessed);
        all.map(|(_, guess)| guess)
    }
}

/// Returns up to `count` elements of a set, alternating between both sides of `origin`.
fn nearest(set: &BTreeSet<BlockRank>, origin: BlockRank, count: usize) -> Vec<BlockRank> {
    let after = set.range(origin..).take(count).enumerate();
    let before = set.range(..origin).rev().take(count).enumerate();
    let mut both: Vec<(usize, &BlockRank)> = after.chain(before).collect();
    both.sort_by_key(|(distance, _)| *distance);
    both.into_iter().take(count).map(|(_, rank)| *rank).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: usize = 50;

    fn rank(number: u64) -> BlockRank {
        (number, BlockId(number))
    }

    /// Plans a query over 1,000 uncached blocks. The value of a guess is the round of requests in which it arrives.
    fn scan() -> PrefetchPlanner<usize> {
        let mut planner = PrefetchPlanner::new(1);
        planner.add_candidates(CandidateSet::InRange, (0..1_000).map(rank).collect());
        planner
    }

    /// Returns the number of rounds and of requests that it takes to read blocks in this order.
    fn read(planner: &mut PrefetchPlanner<usize>, order: impl IntoIterator<Item = u64>) -> (usize, usize) {
        let mut now = 0;
        let mut requests = 0;
        for needed in order.into_iter().map(rank) {
            let arrives = planner.take(needed);
            let next = planner.next_guesses(needed, arrives.is_none(), WINDOW);
            requests += next.len() + usize::from(arrives.is_none());
            for block in next {
                planner.guess(block, || Some(now + 1));
            }
            now = arrives.unwrap_or(now + 1).max(now);
        }
        (now, requests)
    }

    #[test]
    fn passes_in_either_direction_take_few_rounds() {
        let mut planner = scan();
        for (rounds, requests) in [read(&mut planner, 0..1_000), read(&mut planner, (0..1_000).rev())] {
            assert!(rounds <= 1_000 / WINDOW + 1, "{rounds}");
            assert_eq!(requests, 1_000);
        }
    }

    #[test]
    fn skipped_blocks_do_not_stop_prefetching() {
        let (rounds, requests) = read(&mut scan(), (0..1_000).step_by(3));
        assert!(rounds <= 2 * 1_000 / WINDOW && requests <= 1_000, "{rounds}");
    }

    #[test]
    fn wrong_guesses_waste_few_requests() {
        let (rounds, requests) = read(&mut scan(), (0..1_000).step_by(100));
        assert_eq!((rounds, requests), (10, 10 + WINDOW + 9 * GUESSES_DROPPED_PER_MISS));
    }

    #[test]
    fn blocks_from_the_index_are_read_in_one_round_after_a_short_search() {
        let mut planner = scan();
        read(&mut planner, [999]);
        let from_index = [3, 200, 400, 600];
        planner.add_candidates(CandidateSet::FromIndex, from_index.map(rank).into());
        assert_eq!(read(&mut planner, from_index), (1, 4));
    }
}
