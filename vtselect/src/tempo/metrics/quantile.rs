//! Quantiles: the least number that some share of the spans does not exceed.

use common::query::states::{Quantile, Text};

/// The numbers of some spans, how many spans these are, and for how many each of them stands.
pub(super) type Weighted<'q> = (&'q Quantile, u64, f64);

/// What `share` of `count` numbers do not exceed, as text; empty if that is zero.
pub(super) fn text(numbers: &Quantile, count: u64, share: f64) -> Text {
    let count = count as f64;
    let rank = (count * share * EXACT).ceil().max(1.0);
    // In the middle between two ranks nothing depends on how a share is rounded.
    numbers.text((rank - 0.5) / count)
}

/// What each of the shares does not exceed, where numbers count more than once.
pub(super) fn weighted(parts: &[Weighted<'_>], shares: &[f64]) -> Vec<f64> {
    let mut numbers: Vec<(f64, f64)> = Vec::new();
    for (part, count, weight) in parts {
        let mut zeros = *count;
        for (number, times) in part.numbers() {
            zeros = zeros.saturating_sub(times);
            numbers.push((number, times as f64 * weight));
        }
        // Storage passes over durations of zero.
        numbers.push((0.0, zeros as f64 * weight));
    }
    numbers.retain(|(_, weight)| *weight > 0.0);
    numbers.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let all: f64 = numbers.iter().map(|(_, weight)| weight).sum();
    let at = |share: &f64| {
        let (wanted, mut below) = (all * share * EXACT, 0.0);
        let found = numbers.iter().find(|(_, weight)| {
            below += weight;
            below >= wanted
        });
        found.or(numbers.last()).map_or(f64::NAN, |(number, _)| *number)
    };
    shares.iter().map(at).collect()
}

/// Less than one by what arithmetic may add to a product: 7 % of 100 numbers are seven.
const EXACT: f64 = 1.0 - 1e-12;

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(numbers: impl IntoIterator<Item = i64>) -> Quantile {
        let mut all = Quantile::default();
        numbers.into_iter().for_each(|number| all.update_i64(number));
        all
    }

    #[test]
    fn a_share_of_the_numbers_is_not_above_a_quantile() {
        let hundred = numbers(1..=100);
        let shares = [0.0, 0.07, 0.071, 0.5, 0.99, 1.0];
        let found = shares.map(|share| text(&hundred, 100, share).parse::<i64>());
        assert_eq!(found, [1, 7, 8, 50, 99, 100].map(Ok));
        assert_eq!(&*text(&numbers([5]), 1, 0.01), "5");
    }

    #[test]
    fn numbers_that_stand_for_more_count_more() {
        let (few, many) = (numbers([10, 20]), numbers([1, 2, 3, 4]));
        let of = |weight, count| weighted(&[(&few, 2, weight), (&many, count, 1.0)], &[0.0, 0.5, 0.6, 1.0]);
        assert_eq!(of(1.0, 4), [1.0, 3.0, 4.0, 20.0]);
        assert_eq!(of(10.0, 4), [1.0, 10.0, 20.0, 20.0]);
        // Six of them are zero.
        assert_eq!(of(1.0, 10), [0.0, 0.0, 2.0, 20.0]);
        assert!(weighted(&[], &[0.5])[0].is_nan());
    }
}
