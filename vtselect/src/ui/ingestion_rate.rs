//! Estimates the span ingestion rate from the growth of the stores.

use super::stores::StoresSnapshot;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The sizes of the stores at one point in time.
#[derive(Clone, Debug)]
pub(super) struct StoreSizeSample {
    sampled_at: Instant,
    /// By node name
    stores: BTreeMap<String, SampledStoreSize>,
}

#[derive(Clone, Copy, Debug)]
struct SampledStoreSize {
    spans: u64,
    /// The fraction of all new spans that this store receives
    share: f64,
}

impl StoreSizeSample {
    /// Samples the stores that grow only through newly ingested spans.
    pub(super) fn from_stores(stores: &StoresSnapshot) -> Self {
        let sizes = stores.nodes.iter().filter_map(|node| {
            let share = node.share?;
            let spans = node.store?.spans;
            Some((node.name.clone(), SampledStoreSize { spans, share }))
        });
        Self {
            sampled_at: Instant::now(),
            stores: sizes.collect(),
        }
    }

    pub(super) fn age(&self) -> Duration {
        self.sampled_at.elapsed()
    }

    /// Returns the number of new spans per second across all stores since `before`. Stores missing from either sample
    /// are assumed to have grown like the others. `None` if no store is in both.
    pub(super) fn rate_since(&self, before: &Self) -> Option<f64> {
        let mut new_spans = 0;
        let mut share = 0.0;
        for (name, now) in &self.stores {
            let earlier = before.stores.get(name);
            // If the count shrank because a partition was dropped, the number of new spans is unknown.
            if let Some(growth) = earlier.and_then(|earlier| now.spans.checked_sub(earlier.spans)) {
                new_spans += growth;
                share += now.share;
            }
        }
        let seconds = self.sampled_at.duration_since(before.sampled_at).as_secs_f64();
        (share > 0.0 && seconds > 0.0).then(|| new_spans as f64 / share / seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sample in which each node receives two thirds of the spans, as with three nodes and two replicas.
    fn sizes(sampled_at: Instant, stores: &[(&str, u64)]) -> StoreSizeSample {
        let size = |spans| SampledStoreSize {
            spans,
            share: 2.0 / 3.0,
        };
        StoreSizeSample {
            sampled_at,
            stores: stores
                .iter()
                .map(|(name, spans)| ((*name).to_owned(), size(*spans)))
                .collect(),
        }
    }

    #[test]
    fn replicas_count_once_and_a_returning_node_does_not_inflate_the_rate() {
        let begin = Instant::now();
        let before = sizes(begin, &[("a", 1_000), ("b", 2_000), ("c", 3_000)]);
        let rate = |stores: &[(&str, u64)]| {
            let now = sizes(begin + Duration::from_secs(10), stores);
            now.rate_since(&before).map(f64::round)
        };
        // 600 spans, each on two nodes.
        assert_eq!(rate(&[("a", 1_400), ("b", 2_400), ("c", 3_400)]), Some(60.0));
        assert_eq!(rate(&[("a", 1_400), ("b", 2_400)]), Some(60.0), "one node is down");
        assert_eq!(
            rate(&[("a", 1_400), ("b", 2_400), ("c", 3_400), ("d", 9_000)]),
            Some(60.0),
            "one node is back"
        );
        assert_eq!(
            rate(&[("a", 1_400), ("b", 400)]),
            Some(60.0),
            "one node dropped a partition"
        );
        assert_eq!(rate(&[("a", 1_000)]), Some(0.0));
        assert_eq!(rate(&[("a", 1), ("d", 9_000)]), None, "no node has a comparable count");
    }
}
