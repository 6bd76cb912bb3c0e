//! Estimates the size of the retained traces after downsampling. It exceeds their current share of the partition,
//! because shared data is amortized over fewer spans. The stores therefore encode a sample of these traces.

use super::RetentionApiError;
use super::sample::DryRunQueryRunner;
use common_model::ids::{TenantId, TraceId};
use common_model::time::TimeRange;
use common_plan::query::usage::{UsageQuery, UsageTotals};
use std::collections::HashMap;

/// Maximum sample size in traces. Their ids must fit into a plan.
const MAX_SAMPLE_TRACES: usize = 50_000;
/// Maximum sample size in spans, which is a few full blocks. Beyond that, size grows linearly with the number of spans.
const MAX_SAMPLE_SPANS: u64 = 400_000;
/// A sample of up to this many traces is encoded regardless of their size.
const MIN_SAMPLE_TRACES: usize = 100;

/// A sample of the traces that would be retained, each with its observed usage. It holds either all of them or one in a
/// power of two.
#[derive(Default)]
pub(super) struct RetainedTraceSample {
    traces: HashMap<(TenantId, TraceId), UsageTotals>,
    spans: u64,
    /// A trace is in the sample if its hash has at least this many trailing zero bits. Slots and downsampling use the
    /// other bits.
    min_trailing_zeros: u32,
}

/// The size of a set of traces in bytes, now and after re-encoding.
#[derive(Clone, Copy, Debug)]
struct RewriteSizes {
    current: f64,
    rewritten: f64,
}

impl RetainedTraceSample {
    pub(super) fn add(&mut self, tenant: TenantId, trace: TraceId, usage: UsageTotals) {
        if trace.hash().trailing_zeros() < self.min_trailing_zeros {
            return;
        }
        self.traces.entry((tenant, trace)).or_default().add(usage);
        self.spans += usage.spans;
        while self.traces.len() > MAX_SAMPLE_TRACES
            || self.spans > MAX_SAMPLE_SPANS && self.traces.len() > MIN_SAMPLE_TRACES
        {
            self.halve();
        }
    }

    /// Merges the sample of another tenant, so that the traces of both have the same sampling probability.
    pub(super) fn merge(&mut self, other: Self) {
        while self.min_trailing_zeros < other.min_trailing_zeros {
            self.halve();
        }
        for ((tenant, trace), usage) in other.traces {
            self.add(tenant, trace, usage);
        }
    }

    fn halve(&mut self) {
        self.min_trailing_zeros += 1;
        (self.traces).retain(|(_, trace), _| trace.hash().trailing_zeros() >= self.min_trailing_zeros);
        self.spans = self.traces.values().map(|usage| usage.spans).sum();
    }

    /// Estimates the factor by which the retained traces of a day grow. `bytes` is their current size.
    pub(super) async fn growth_factor(
        mut self,
        reader: DryRunQueryRunner<'_>,
        day: TimeRange,
        bytes: f64,
    ) -> Result<f64, RetentionApiError> {
        let Some(sample) = self.measure(reader, day).await? else {
            return Ok(1.0);
        };
        if sample.current >= 0.99 * bytes {
            return Ok(sample.rewritten / sample.current);
        }
        self.halve();
        Ok(extrapolate(self.measure(reader, day).await?, sample, bytes) / bytes)
    }

    /// Requests the encoded size of the sample from the stores. Returns `None` if none of its spans are in blocks yet.
    async fn measure(
        &self,
        reader: DryRunQueryRunner<'_>,
        day: TimeRange,
    ) -> Result<Option<RewriteSizes>, RetentionApiError> {
        let mut observed = UsageTotals::default();
        self.traces.values().for_each(|usage| observed.add(*usage));
        let in_blocks = observed.spans.saturating_sub(observed.spans_in_wal);
        if in_blocks == 0 || observed.bytes == 0 {
            return Ok(None);
        }
        let query = UsageQuery::Rewritten(self.traces.keys().copied().collect());
        let written = UsageTotals::from_group(&reader.usage(day, query).await?, 0);
        Ok((written.spans > 0).then(|| RewriteSizes {
            // For a trace that extends beyond the sampled windows, more spans were encoded than observed.
            current: observed.bytes as f64 * written.spans as f64 / in_blocks as f64,
            rewritten: written.bytes as f64,
        }))
    }
}

/// Extrapolates the re-encoded size of traces whose current size is `bytes`. The sample already includes the cost of
/// shared data, so further traces add only the marginal cost seen in its second half.
fn extrapolate(half: Option<RewriteSizes>, sample: RewriteSizes, bytes: f64) -> f64 {
    let mean_ratio = sample.rewritten / sample.current;
    let marginal_ratio = half.map(|half| (sample.rewritten - half.rewritten) / (sample.current - half.current));
    let ratio = marginal_ratio
        .filter(|marginal_ratio| *marginal_ratio > 0.0)
        .map_or(mean_ratio, |marginal_ratio| marginal_ratio.min(mean_ratio));
    sample.rewritten + (bytes - sample.current) * ratio
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_data_is_counted_once() {
        let sizes = |current| RewriteSizes {
            current,
            rewritten: 500.0 + current,
        };
        assert_eq!(
            extrapolate(Some(sizes(500.0)), sizes(1_000.0), 100_000.0).round() as u64,
            100_500
        );
        for half in [None, Some(sizes(1_000.0))] {
            assert_eq!(extrapolate(half, sizes(1_000.0), 2_000.0).round() as u64, 3_000);
        }
    }

    #[test]
    fn the_sample_stays_within_its_bounds() {
        let mut kept = RetainedTraceSample::default();
        let spans = 1_000;
        for number in 1..=5_000_u128 {
            let usage = UsageTotals {
                spans,
                ..UsageTotals::default()
            };
            kept.add(TenantId::default(), TraceId(number.to_be_bytes()), usage);
        }
        assert!((MAX_SAMPLE_SPANS / 4..=MAX_SAMPLE_SPANS).contains(&kept.spans));
        assert_eq!(kept.spans, kept.traces.len() as u64 * spans);
    }
}
