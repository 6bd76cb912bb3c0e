//! Which blocks a query will need next. Pure. `leaf` goes through some blocks in an order, once or several times: a *pass*. So the
//! neighbours of a block that it needs are a good guess.

use crate::engine::block::BlockId;
use std::collections::{BTreeSet, VecDeque};

/// For a block that was not guessed so many guesses are given up, and made anew.
const GIVEN_UP: usize = 2;

/// Where a block stands in the order of a query.
pub(super) type Rank = (u64, BlockId);

/// What a pass may go through; the first that has a block is taken for its pass.
#[derive(Clone, Copy, Debug)]
pub(super) enum Among {
    /// The blocks that the index has named for traces
    Named,
    InRange,
    All,
}

/// The guesses of a query, each with a `T`.
#[derive(Debug)]
pub(super) struct Expected<T> {
    passes: [Pass<T>; 3],
    /// That of the block that was needed last, if it was expected
    current: Option<usize>,
    /// Threads take blocks out of order by at most so many
    slack: usize,
}

#[derive(Debug)]
struct Pass<T> {
    all: BTreeSet<Rank>,
    /// Neither needed nor guessed since the pass began
    left: BTreeSet<Rank>,
    /// Guessed and not needed yet, the earliest first
    ahead: VecDeque<(Rank, T)>,
}

impl<T> Pass<T> {
    fn place_of(&self, block: Rank) -> Option<usize> {
        self.ahead.iter().position(|(guess, _)| *guess == block)
    }
}

impl<T> Expected<T> {
    pub(super) fn new(threads: usize) -> Self {
        let pass = || Pass {
            all: BTreeSet::new(),
            left: BTreeSet::new(),
            ahead: VecDeque::new(),
        };
        Self {
            passes: [pass(), pass(), pass()],
            current: None,
            slack: 2 * threads,
        }
    }

    pub(super) fn expect(&mut self, among: Among, blocks: Vec<Rank>) {
        let pass = &mut self.passes[among as usize];
        // These are sure to be needed. Other passes begin when a block of theirs is missed.
        if matches!(among, Among::Named) {
            pass.left.extend(&blocks);
        }
        pass.all.extend(blocks);
    }

    /// A block is needed. Gives its guess, if it was one; those that the query has gone past are dropped.
    pub(super) fn take(&mut self, needed: Rank) -> Option<T> {
        let mut guess = None;
        self.current = None;
        for (number, pass) in self.passes.iter_mut().enumerate().rev() {
            if let Some(place) = pass.place_of(needed) {
                guess = pass.ahead.remove(place).map(|(_, guess)| guess);
                pass.ahead.drain(..place.saturating_sub(self.slack));
                self.current = Some(number);
            } else if pass.left.remove(&needed) {
                self.current = Some(number);
            }
        }
        guess
    }

    /// What to guess after [`Self::take`], so that there are `window` guesses. A block `is_missed` if it had to be asked for.
    pub(super) fn next(&mut self, needed: Rank, is_missed: bool, window: usize) -> Vec<Rank> {
        if is_missed && self.current.is_none() {
            self.begin_pass(needed);
        }
        let Some(pass) = self.current.and_then(|number| self.passes.get_mut(number)) else {
            return Vec::new();
        };
        if is_missed && pass.ahead.len() >= window {
            pass.ahead.drain(..GIVEN_UP.min(pass.ahead.len()));
        }
        nearest(&pass.left, needed, window.saturating_sub(pass.ahead.len()))
    }

    fn begin_pass(&mut self, first: Rank) {
        self.current = self.passes.iter().position(|pass| pass.all.contains(&first));
        if let Some(pass) = self.current.and_then(|number| self.passes.get_mut(number)) {
            pass.ahead.clear();
            pass.left.clone_from(&pass.all);
            pass.left.remove(&first);
        }
    }

    /// Makes one of [`Self::next`] a guess of the pass, with the `T` that it has in another one, or else a new one.
    pub(super) fn guess(&mut self, block: Rank, new: impl FnOnce() -> Option<T>) -> Option<&mut T> {
        let current = self.current?;
        let take = |pass: &mut Pass<T>| pass.ahead.remove(pass.place_of(block)?);
        let known = self.passes.iter_mut().find_map(take);
        let guess = known.or_else(|| Some((block, new()?)))?;
        let pass = self.passes.get_mut(current)?;
        pass.left.remove(&block);
        pass.ahead.push_back(guess);
        pass.ahead.back_mut().map(|(_, guess)| guess)
    }

    /// Those of the pass, the earliest first.
    pub(super) fn guesses(&mut self) -> impl Iterator<Item = &mut T> {
        let pass = self.current.and_then(|number| self.passes.get_mut(number));
        let all = pass.into_iter().flat_map(|pass| &mut pass.ahead);
        all.map(|(_, guess)| guess)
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

    const WINDOW: usize = 50;

    fn rank(number: u64) -> Rank {
        (number, BlockId(number))
    }

    /// A query over 1,000 blocks, of which nothing is cached. A guess is the round of requests in which it arrives.
    fn scan() -> Expected<usize> {
        let mut expected = Expected::new(1);
        expected.expect(Among::InRange, (0..1_000).map(rank).collect());
        expected
    }

    /// In how many rounds, and by how many requests, blocks are read that are needed in this order.
    fn read(expected: &mut Expected<usize>, order: impl IntoIterator<Item = u64>) -> (usize, usize) {
        let (mut now, mut requests) = (0, 0);
        for needed in order.into_iter().map(rank) {
            let arrives = expected.take(needed);
            let next = expected.next(needed, arrives.is_none(), WINDOW);
            requests += next.len() + usize::from(arrives.is_none());
            for block in next {
                expected.guess(block, || Some(now + 1));
            }
            now = arrives.unwrap_or(now + 1).max(now);
        }
        (now, requests)
    }

    #[test]
    fn each_pass_in_either_direction_takes_few_rounds() {
        let mut expected = scan();
        for (rounds, requests) in [read(&mut expected, 0..1_000), read(&mut expected, (0..1_000).rev())] {
            assert!(rounds <= 1_000 / WINDOW + 1, "{rounds}");
            assert_eq!(requests, 1_000);
        }
    }

    #[test]
    fn blocks_that_are_ruled_out_do_not_end_the_guessing() {
        let (rounds, requests) = read(&mut scan(), (0..1_000).step_by(3));
        assert!(rounds <= 2 * 1_000 / WINDOW && requests <= 1_000, "{rounds}");
    }

    #[test]
    fn little_is_read_in_vain_where_guesses_fail() {
        let (rounds, requests) = read(&mut scan(), (0..1_000).step_by(100));
        assert_eq!((rounds, requests), (10, 10 + WINDOW + 9 * GIVEN_UP));
    }

    #[test]
    fn named_blocks_are_read_at_once_after_a_search_that_ended_early() {
        let mut expected = scan();
        read(&mut expected, [999]);
        let named = [3, 200, 400, 600];
        expected.expect(Among::Named, named.map(rank).into());
        assert_eq!(read(&mut expected, named), (1, 4));
    }
}
