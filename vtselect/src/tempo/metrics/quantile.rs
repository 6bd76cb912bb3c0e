//! Quantiles, defined as the smallest value that a given fraction of the spans does not exceed.

use common_plan::query::states::{Quantile, SharedStr};

/// The quantile state of a group of spans, the number of those spans, and the sampling weight of each.
pub(super) type WeightedQuantileState<'q> = (&'q Quantile, u64, f64);

/// Returns the `fraction` quantile of `count` values as a string, which is empty for zero.
pub(super) fn quantile_string(state: &Quantile, count: u64, fraction: f64) -> SharedStr {
    let count = count as f64;
    let rank = (count * fraction * ROUNDING_CORRECTION).ceil().max(1.0);
    // Aim halfway between two ranks, so that the result does not depend on how the fraction is rounded.
    state.text((rank - 0.5) / count)
}

/// Returns the quantile for each of `fractions` over weighted values.
pub(super) fn weighted_quantiles(parts: &[WeightedQuantileState<'_>], fractions: &[f64]) -> Vec<f64> {
    let mut numbers: Vec<(f64, f64)> = Vec::new();
    for (part, count, weight) in parts {
        let mut zeros = *count;
        for (number, occurrences) in part.numbers() {
            zeros = zeros.saturating_sub(occurrences);
            numbers.push((number, occurrences as f64 * weight));
        }
        // Storage skips zero durations.
        numbers.push((0.0, zeros as f64 * weight));
    }
    numbers.retain(|(_, weight)| *weight > 0.0);
    numbers.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let total_weight: f64 = numbers.iter().map(|(_, weight)| weight).sum();
    let quantile_at = |fraction: &f64| {
        let target = total_weight * fraction * ROUNDING_CORRECTION;
        let mut cumulative = 0.0;
        let found = numbers.iter().find(|(_, weight)| {
            cumulative += weight;
            cumulative >= target
        });
        found.or(numbers.last()).map_or(f64::NAN, |(number, _)| *number)
    };
    fractions.iter().map(quantile_at).collect()
}

/// Slightly less than one, to cancel floating-point error in a product: 7% of 100 values must be exactly seven.
const ROUNDING_CORRECTION: f64 = 1.0 - 1e-12;

#[cfg(test)]
mod tests {
    use super::*;

    fn quantile_state(numbers: impl IntoIterator<Item = i64>) -> Quantile {
        let mut all = Quantile::default();
        numbers.into_iter().for_each(|number| all.update_i64(number));
        all
    }

    #[test]
    fn quantile_is_the_smallest_value_covering_the_fraction() {
        let hundred = quantile_state(1..=100);
        let fractions = [0.0, 0.07, 0.071, 0.5, 0.99, 1.0];
        let found = fractions.map(|fraction| quantile_string(&hundred, 100, fraction).parse::<i64>());
        assert_eq!(found, [1, 7, 8, 50, 99, 100].map(Ok));
        assert_eq!(&*quantile_string(&quantile_state([5]), 1, 0.01), "5");
    }

    #[test]
    fn weights_shift_quantiles() {
        let few = quantile_state([10, 20]);
        let many = quantile_state([1, 2, 3, 4]);
        let quantiles =
            |weight, count| weighted_quantiles(&[(&few, 2, weight), (&many, count, 1.0)], &[0.0, 0.5, 0.6, 1.0]);
        assert_eq!(quantiles(1.0, 4), [1.0, 3.0, 4.0, 20.0]);
        assert_eq!(quantiles(10.0, 4), [1.0, 10.0, 20.0, 20.0]);
        // Six of the ten values are zero.
        assert_eq!(quantiles(1.0, 10), [0.0, 0.0, 2.0, 20.0]);
        assert!(weighted_quantiles(&[], &[0.5])[0].is_nan());
    }
}
