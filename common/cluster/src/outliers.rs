//! Detects storage nodes whose latency is persistently far above that of the others. It reads no clock: the caller
//! ends a round every [`OutlierDetector::ROUND`].
//!
//! Each node has a score, which rises in rounds in which the node is slow and falls in those in which it is not. The
//! node becomes an outlier at the maximum score, and stays one until the score is zero.

use crate::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The default for the extra latency above which a node counts as slow, in milliseconds.
pub const DEFAULT_SLOW_NODE_THRESHOLD_MILLIS: u64 = 200;

/// The extra latency must also be this multiple of the other nodes' latency, because latencies vary more under load.
const RELATIVE_THRESHOLD: u32 = 2;
/// The minimum number of other nodes to compare with.
const MIN_PEERS: usize = 2;
/// A score is about the time for which the node has been slow.
const MAX_SCORE: Duration = Duration::from_secs(6);
/// Keeps one or two long pauses from making a node an outlier.
const MAX_SCORE_PER_ROUND: Duration = Duration::from_millis(2_500);
const RECOVERY_PER_ROUND: Duration = Duration::from_millis(500);
/// A node is forgotten after this many rounds without a response.
const MAX_IDLE_ROUNDS: u32 = 15;

/// Compares the latencies of storage nodes for one kind of call.
#[derive(Debug)]
pub struct OutlierDetector {
    threshold: Duration,
    nodes: BTreeMap<NodeId, NodeLatency>,
}

#[derive(Debug, Default)]
struct NodeLatency {
    /// `None` if no call has completed in the current round.
    samples: Option<RoundSamples>,
    /// The latency in the last round that had samples.
    latency: Duration,
    idle_rounds: u32,
    score: Duration,
    is_outlier: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct RoundSamples {
    seconds: f64,
    squared_seconds: f64,
    longest: Duration,
}

impl RoundSamples {
    /// Weights each call by its duration. Clients that wait for a stalled node send nothing else, so a stall has few
    /// samples, and a plain mean or a median would hide it.
    fn weighted_mean(self) -> Duration {
        Duration::try_from_secs_f64(self.squared_seconds / self.seconds).unwrap_or_default()
    }
}

impl OutlierDetector {
    pub const ROUND: Duration = Duration::from_secs(1);

    /// A node is slow if its latency exceeds the median of the others by `threshold`. With zero, no node is slow.
    pub fn new(threshold: Duration) -> Self {
        Self {
            threshold,
            nodes: BTreeMap::new(),
        }
    }

    /// Records the latency of a call that has just completed.
    pub fn record(&mut self, node: NodeId, latency: Duration) {
        let samples = self.nodes.entry(node).or_default().samples.get_or_insert_default();
        samples.seconds += latency.as_secs_f64();
        samples.squared_seconds += latency.as_secs_f64().powi(2);
        samples.longest = samples.longest.max(latency);
    }

    /// Updates the scores of the nodes that have responded since the last call.
    pub fn end_round(&mut self) {
        for node in self.nodes.values_mut() {
            node.idle_rounds += 1;
            if let Some(samples) = node.samples {
                node.latency = samples.weighted_mean();
                node.idle_rounds = 0;
            }
        }
        self.nodes.retain(|_, node| node.idle_rounds < MAX_IDLE_ROUNDS);
        let mut sorted: Vec<Duration> = self.nodes.values().map(|node| node.latency).collect();
        sorted.sort_unstable();
        // For any node that is slower than this, it is the median of the other nodes, rounded up.
        let median = sorted
            .get(sorted.len().saturating_sub(1) / 2)
            .copied()
            .unwrap_or_default();
        let can_compare = sorted.len() > MIN_PEERS && !self.threshold.is_zero();
        let tolerance = self.threshold.max(median.saturating_mul(RELATIVE_THRESHOLD));
        for node in self.nodes.values_mut() {
            let Some(samples) = node.samples.take() else { continue };
            // A node at the threshold must not change sides all the time.
            let tolerance = if node.is_outlier { tolerance / 2 } else { tolerance };
            if can_compare && node.latency.saturating_sub(median) > tolerance {
                let increase = samples.longest.clamp(Self::ROUND, MAX_SCORE_PER_ROUND);
                node.score = MAX_SCORE.min(node.score + increase);
                node.is_outlier |= node.score == MAX_SCORE;
            } else {
                node.score = node.score.saturating_sub(RECOVERY_PER_ROUND);
                node.is_outlier &= !node.score.is_zero();
            }
        }
    }

    pub fn is_outlier(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.is_outlier)
    }

    /// True if some node is an outlier or may be about to become one.
    pub fn has_suspects(&self) -> bool {
        self.nodes.values().any(|node| !node.score.is_zero())
    }

    /// Returns the latency of a node that has responded recently.
    pub fn latency(&self, node: NodeId) -> Option<Duration> {
        self.nodes.get(&node).map(|node| node.latency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: NodeId = NodeId(0);

    fn detector() -> OutlierDetector {
        OutlierDetector::new(Duration::from_millis(DEFAULT_SLOW_NODE_THRESHOLD_MILLIS))
    }

    /// Runs rounds in which node `n` responds after `millis[n]`. Returns true if the first node is then an outlier.
    fn run(detector: &mut OutlierDetector, rounds: u32, millis: &[u64]) -> bool {
        for _ in 0..rounds {
            for (node, millis) in (0..).map(NodeId).zip(millis) {
                detector.record(node, Duration::from_millis(*millis));
            }
            detector.end_round();
        }
        detector.is_outlier(FIRST)
    }

    #[test]
    fn only_a_lasting_change_makes_or_ends_an_outlier() {
        let mut detector = detector();
        assert!(!run(&mut detector, 5, &[500, 0, 5]));
        assert!(run(&mut detector, 1, &[500, 0, 5]));
        assert!(run(&mut detector, 60, &[190, 0, 5]), "just below the threshold");
        assert!(run(&mut detector, 11, &[5, 0, 5]));
        assert!(!run(&mut detector, 1, &[5, 0, 5]));
        assert!(!run(&mut detector, 2, &[3_900, 0, 5]), "two pauses");
    }

    #[test]
    fn cluster_that_is_slow_everywhere_has_no_outlier() {
        assert!(!run(&mut detector(), 60, &[2_000, 700, 900, 600]));
        assert!(!run(&mut detector(), 60, &[500, 500, 5]));
        assert!(!run(&mut detector(), 60, &[500, 5]));
        assert!(!run(&mut OutlierDetector::new(Duration::ZERO), 60, &[500, 5, 5]));
    }

    #[test]
    fn repeated_stalls_are_not_hidden_by_fast_calls() {
        let mut detector = detector();
        for _ in 0..4 {
            (0..100).for_each(|_| detector.record(FIRST, Duration::from_millis(5)));
            run(&mut detector, 1, &[2_400, 5, 5]);
            run(&mut detector, 1, &[5, 5, 5]);
            run(&mut detector, 1, &[]);
        }
        assert!(detector.is_outlier(FIRST));
        assert!(!run(&mut detector, MAX_IDLE_ROUNDS, &[]), "it is no longer measured");
    }
}
