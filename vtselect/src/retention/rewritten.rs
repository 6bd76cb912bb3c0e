//! What the traces that a trial would keep take afterwards. That is more than their share of the day, as fewer spans pay for what they
//! have in common. So the stores encode a sample of them.

use super::ApiError;
use super::sample::Reader;
use common::ids::{TenantId, TraceId};
use common::query::usage::{UsageQuery, Used};
use common::time::TimeRange;
use std::collections::HashMap;

/// Their ids have to fit into a plan.
const MOST_TRACES: usize = 50_000;
/// A few full blocks. Beyond these, more spans take more bytes in proportion.
const MOST_SPANS: u64 = 400_000;
/// So many are encoded however large they are.
const LEAST_TRACES: usize = 100;

/// Traces that would be kept, each with what was seen of it: all of them, or one in a power of two.
#[derive(Default)]
pub(super) struct KeptTraces {
    traces: HashMap<(TenantId, TraceId), Used>,
    spans: u64,
    /// Those are in it whose hash ends in so many zeros. Slots and thinning go by its other bits
    zeros: u32,
}

/// What some traces take.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    now: f64,
    rewritten: f64,
}

impl KeptTraces {
    pub(super) fn add(&mut self, tenant: TenantId, trace: TraceId, used: Used) {
        if trace.hash().trailing_zeros() < self.zeros {
            return;
        }
        self.traces.entry((tenant, trace)).or_default().add(used);
        self.spans += used.spans;
        while self.traces.len() > MOST_TRACES || self.spans > MOST_SPANS && self.traces.len() > LEAST_TRACES {
            self.halve();
        }
    }

    /// Adds the sample of another tenant, so that the traces of both have the same chance.
    pub(super) fn join(&mut self, other: Self) {
        while self.zeros < other.zeros {
            self.halve();
        }
        for ((tenant, trace), used) in other.traces {
            self.add(tenant, trace, used);
        }
    }

    fn halve(&mut self) {
        self.zeros += 1;
        (self.traces).retain(|(_, trace), _| trace.hash().trailing_zeros() >= self.zeros);
        self.spans = self.traces.values().map(|used| used.spans).sum();
    }

    /// By what factor all traces that are kept of a day grow, which take `bytes` now.
    pub(super) async fn growth(mut self, reader: Reader<'_>, day: TimeRange, bytes: f64) -> Result<f64, ApiError> {
        let Some(sample) = self.sizes(reader, day).await? else {
            return Ok(1.0);
        };
        if sample.now >= 0.99 * bytes {
            return Ok(sample.rewritten / sample.now);
        }
        self.halve();
        Ok(extrapolated(self.sizes(reader, day).await?, sample, bytes) / bytes)
    }

    /// `None` where nothing of them is in blocks yet.
    async fn sizes(&self, reader: Reader<'_>, day: TimeRange) -> Result<Option<Sizes>, ApiError> {
        let mut seen = Used::default();
        self.traces.values().for_each(|used| seen.add(*used));
        let in_blocks = seen.spans.saturating_sub(seen.spans_in_log);
        if in_blocks == 0 || seen.bytes == 0 {
            return Ok(None);
        }
        let query = UsageQuery::Rewritten(self.traces.keys().copied().collect());
        let written = Used::of(&reader.usage(day, query).await?, 0);
        Ok((written.spans > 0).then(|| Sizes {
            // Of a trace that reaches beyond the windows that were read, more was written than seen.
            now: seen.bytes as f64 * written.spans as f64 / in_blocks as f64,
            rewritten: written.bytes as f64,
        }))
    }
}

/// What traces take afterwards that take `bytes` now. What spans have in common is paid for by a sample already: further ones add only
/// what its second half has added.
fn extrapolated(half: Option<Sizes>, sample: Sizes, bytes: f64) -> f64 {
    let mean = sample.rewritten / sample.now;
    let added = half.map(|half| (sample.rewritten - half.rewritten) / (sample.now - half.now));
    let each = added.filter(|added| *added > 0.0).map_or(mean, |added| added.min(mean));
    sample.rewritten + (bytes - sample.now) * each
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_spans_have_in_common_is_counted_once() {
        let of = |now| Sizes {
            now,
            rewritten: 500.0 + now,
        };
        assert_eq!(
            extrapolated(Some(of(500.0)), of(1_000.0), 100_000.0).round() as u64,
            100_500
        );
        for half in [None, Some(of(1_000.0))] {
            assert_eq!(extrapolated(half, of(1_000.0), 2_000.0).round() as u64, 3_000);
        }
    }

    #[test]
    fn the_sample_stays_within_its_bounds() {
        let (mut kept, spans) = (KeptTraces::default(), 1_000);
        for number in 1..=5_000_u128 {
            let used = Used {
                spans,
                ..Used::default()
            };
            kept.add(TenantId::default(), TraceId(number.to_be_bytes()), used);
        }
        assert!((MOST_SPANS / 4..=MOST_SPANS).contains(&kept.spans));
        assert_eq!(kept.spans, kept.traces.len() as u64 * spans);
    }
}
