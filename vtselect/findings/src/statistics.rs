//! Medians, quantiles and frequencies of values in memory.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

/// Returns the median. For an even number of values, the upper of the two middle ones.
pub(crate) fn upper_median<T>(values: impl IntoIterator<Item = T>, order: fn(&T, &T) -> Ordering) -> Option<T> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable_by(order);
    let middle = values.len() / 2;
    values.into_iter().nth(middle)
}

/// Returns the median. For an even number of values, the lower of the two middle ones.
pub(crate) fn lower_median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    upper_median(values, |a, b| b.total_cmp(a))
}

/// Takes values with their weights. Returns the smallest one that covers `fraction` of the total weight, or else 0.
pub(crate) fn weighted_quantile(values: impl IntoIterator<Item = (f64, f64)>, fraction: f64) -> f64 {
    let mut values = Vec::from_iter(values);
    values.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut remaining = fraction * values.iter().map(|(_, weight)| weight).sum::<f64>();
    let reached = values.into_iter().find(|(_, weight)| {
        remaining -= weight;
        remaining <= 0.0
    });
    reached.map_or(0.0, |(value, _)| value)
}

/// Returns the distinct values with their counts, the most frequent first. Equally frequent ones are sorted.
pub(crate) fn frequencies<T: Ord>(values: impl IntoIterator<Item = T>) -> impl Iterator<Item = (T, usize)> {
    let mut counts = BTreeMap::<T, usize>::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_medians_differ_only_for_an_even_number_of_values() {
        let medians = |values: &[f64]| {
            let upper = upper_median(values.iter().copied(), f64::total_cmp);
            [lower_median(values.iter().copied()), upper]
        };
        assert_eq!(medians(&[]), [None, None]);
        assert_eq!(medians(&[3.0, 1.0, 2.0]), [Some(2.0), Some(2.0)]);
        assert_eq!(medians(&[4.0, 1.0, 3.0, 2.0]), [Some(2.0), Some(3.0)]);
    }
}
