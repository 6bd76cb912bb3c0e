//! Collects the top-ranked traces of a search.

use common_model::ids::TraceId;
use hashbrown::HashMap;

/// Above this limit, which few queries exceed, pruning is batched.
const BATCHED_PRUNING_THRESHOLD: usize = 1_000;

/// Keeps the top `limit` traces, ordered by descending rank and then by trace id.
#[derive(Clone, Debug)]
pub(super) struct TopTraces {
    limit: usize,
    /// The top traces as of the last pruning, plus those added since.
    found: HashMap<TraceId, u64>,
    /// The lowest rank kept by the last pruning, once `limit` traces have been found.
    threshold: Option<u64>,
}

impl TopTraces {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            found: HashMap::new(),
            threshold: None,
        }
    }

    /// Returns the number of traces held, which may slightly exceed the limit.
    pub(super) fn len(&self) -> usize {
        self.found.len()
    }

    /// Returns the lowest rank that can still be included, or `None` until the limit is reached.
    pub(super) fn threshold(&self) -> Option<u64> {
        self.threshold
    }

    /// Adds traces with their ranks. A trace that is already present keeps the higher rank.
    pub(super) fn add(&mut self, found: impl IntoIterator<Item = (TraceId, u64)>) {
        let min_rank = self.threshold.unwrap_or_default();
        for (trace, rank) in found.into_iter().filter(|(_, rank)| *rank >= min_rank) {
            let known = self.found.entry(trace).or_insert(rank);
            *known = rank.max(*known);
        }
        // Pruning a large set is slow, so it is deferred until a fraction of the entries can be dropped.
        let spare = if self.limit > BATCHED_PRUNING_THRESHOLD {
            self.limit / 8
        } else {
            0
        };
        if self.found.len() > self.limit.saturating_add(spare)
            || self.threshold.is_none() && self.found.len() >= self.limit
        {
            let best = self.drain_top();
            self.threshold = best.iter().map(|(rank, _)| *rank).min();
            self.found = best.into_iter().map(|(rank, trace)| (trace, rank)).collect();
        }
    }

    /// Drains the map and returns the top traces, unsorted.
    fn drain_top(&mut self) -> Vec<(u64, TraceId)> {
        let mut all: Vec<_> = self.found.drain().map(|(trace, rank)| (rank, trace)).collect();
        if self.limit < all.len() {
            all.select_nth_unstable_by(self.limit, compare_ranked);
            all.truncate(self.limit);
        }
        all
    }

    /// Returns the top traces, highest rank first.
    pub(super) fn into_sorted(mut self) -> Vec<(u64, TraceId)> {
        let mut best = self.drain_top();
        best.sort_unstable_by(compare_ranked);
        best
    }
}

fn compare_ranked(a: &(u64, TraceId), b: &(u64, TraceId)) -> std::cmp::Ordering {
    b.0.cmp(&a.0).then(a.1.cmp(&b.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_top_traces_and_counts_each_once() {
        let id = |n: u8| TraceId([n; 16]);
        let mut top = TopTraces::new(2);
        assert_eq!(top.threshold(), None);
        top.add([(id(1), 5), (id(2), 7)]);
        assert_eq!(top.threshold(), Some(5));
        top.add([(id(1), 9), (id(3), 7)]);
        assert_eq!(top.threshold(), Some(7));
        top.add([(id(4), 6)]);
        assert_eq!(top.into_sorted(), [(9, id(1)), (7, id(2))]);
        let mut all = TopTraces::new(usize::MAX);
        all.add([(id(1), 5), (id(2), 7)]);
        assert_eq!(all.threshold(), None);
        assert_eq!(all.into_sorted(), [(7, id(2)), (5, id(1))]);
    }

    #[test]
    fn incremental_pruning_matches_a_full_sort() {
        assert_matches_a_full_sort(100);
        assert_matches_a_full_sort(BATCHED_PRUNING_THRESHOLD + 1);
    }

    fn assert_matches_a_full_sort(limit: usize) {
        let distinct_ids = 5 * limit as u64;
        let id = |n: u64| TraceId(u128::from(n).to_be_bytes());
        let found = |n: u64| (id(n * 3 % distinct_ids), n * 7_919 % 10_007);
        let mut top = TopTraces::new(limit);
        let mut all = std::collections::BTreeMap::new();
        for part in (0..6 * distinct_ids).collect::<Vec<u64>>().chunks(limit / 3) {
            top.add(part.iter().copied().map(found));
            for (trace, rank) in part.iter().copied().map(found) {
                let known = all.entry(trace).or_insert(rank);
                *known = rank.max(*known);
            }
            let mut ranks: Vec<u64> = all.values().copied().collect();
            ranks.sort_unstable_by_key(|rank| std::cmp::Reverse(*rank));
            assert!(top.threshold().unwrap_or_default() <= ranks.get(limit - 1).copied().unwrap_or_default());
        }
        let mut sorted: Vec<_> = all.into_iter().map(|(trace, rank)| (rank, trace)).collect();
        sorted.sort_unstable_by(compare_ranked);
        sorted.truncate(limit);
        assert_eq!(top.into_sorted(), sorted);
    }
}
