//! Estimates the share of requests that are bad, such as failed or slow, and the uncertainty of that share.
//!
//! Requests are not independent: errors come in bursts, and latency drifts. The variance is therefore the larger of the
//! binomial variance and the variance between time steps, so that one burst counts as about one observation.

use crate::statistics::upper_median;
use std::collections::BTreeMap;

/// Good and bad requests that are added to each sample, as in the Agresti-Coull interval. Without them, a small sample
/// with no bad request would have no variance.
const PSEUDO_REQUESTS: f64 = 2.0;
/// The standard deviation of a normal distribution, in median absolute deviations.
const DEVIATION_PER_MAD: f64 = 1.4826;

/// Weighted counts of requests by time step.
#[derive(Default)]
pub(super) struct ShareCounts {
    /// The bad requests and all requests of each step
    steps: BTreeMap<usize, (f64, f64)>,
    squared_weights: f64,
}

/// The share of bad requests in one version.
#[derive(Clone, Copy)]
pub(super) struct ShareEstimate {
    pub(super) observed: f64,
    /// The share including the pseudo requests
    adjusted: f64,
    variance: f64,
    /// The variance if all time steps varied as little as most do
    typical_variance: f64,
}

impl ShareCounts {
    /// Adds weighted counts of requests whose stored spans have this weight.
    pub(super) fn add(&mut self, step: usize, bad: f64, all: f64, weight: f64) {
        let counts = self.steps.entry(step).or_default();
        counts.0 += bad;
        counts.1 += all;
        self.squared_weights += all * weight;
    }

    /// Adds `other`, with the weight of each request multiplied by `scale`.
    pub(super) fn add_scaled(&mut self, other: &Self, scale: f64) {
        for (step, (bad, all)) in &other.steps {
            let counts = self.steps.entry(*step).or_default();
            counts.0 += bad * scale;
            counts.1 += all * scale;
        }
        self.squared_weights += other.squared_weights * scale * scale;
    }

    pub(super) fn total(&self) -> f64 {
        self.steps.values().map(|(_, all)| all).sum()
    }

    /// Must not be called without requests.
    pub(super) fn estimate(&self) -> ShareEstimate {
        let total = self.total();
        let observed = self.steps.values().map(|(bad, _)| bad).sum::<f64>() / total;
        // Kish's effective sample size: a span that represents twenty is one observation.
        let observations = total * total / self.squared_weights;
        let padded = observations + 2.0 * PSEUDO_REQUESTS;
        let adjusted = (observed * observations + PSEUDO_REQUESTS) / padded;
        let binomial = adjusted * (1.0 - adjusted) / padded;
        let residuals = self.steps.values().map(|(bad, all)| (bad - observed * all) / total);
        let steps = self.steps.len() as f64;
        let between_steps = residuals.map(|residual| residual.powi(2)).sum::<f64>() * steps / (steps - 1.0).max(1.0);
        ShareEstimate {
            observed,
            adjusted,
            variance: binomial.max(between_steps),
            typical_variance: binomial.max(between_steps.min(self.typical_step_deviation().powi(2) / steps)),
        }
    }

    /// Estimates the standard deviation of the steps' shares. A minority of steps has little effect on it.
    fn typical_step_deviation(&self) -> f64 {
        let shares = || self.steps.values().map(|(bad, all)| bad / all);
        let typical = upper_median(shares(), f64::total_cmp).unwrap_or_default();
        let deviations = shares().map(|share| (share - typical).abs());
        DEVIATION_PER_MAD * upper_median(deviations, f64::total_cmp).unwrap_or_default()
    }
}

impl ShareEstimate {
    /// For the baseline in the proof of a regression. An incident in the baseline already raises its share. If it raised
    /// the variance too, even a version whose requests are all bad could be chance.
    pub(super) fn with_typical_variance(self) -> Self {
        Self {
            variance: self.typical_variance,
            ..self
        }
    }

    /// Returns by how much this share exceeds `baseline`, and the standard error of that difference.
    pub(super) fn excess_over(self, baseline: Self) -> (f64, f64) {
        let standard_error = (self.variance + baseline.variance).sqrt();
        (self.adjusted - baseline.adjusted, standard_error)
    }
}
