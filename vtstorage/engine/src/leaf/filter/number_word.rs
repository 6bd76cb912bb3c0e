//! Tells which numbers have a given word in their displayed text, so that the others need not be formatted.

use super::string::canonical_int;

/// Returns the integers that have `word`. The only word of an integer is its magnitude.
pub(super) fn ints_with_word(word: &str) -> Vec<i128> {
    canonical_int(word).map_or_else(Vec::new, |magnitude| vec![-magnitude, magnitude])
}

/// The values that a word has as the digits before and after a decimal point.
#[derive(Clone, Copy, Debug)]
pub(super) struct DecimalWord {
    as_whole: Option<f64>,
    as_fraction: Option<f64>,
}

impl DecimalWord {
    pub(super) fn new(word: &str) -> Self {
        Self {
            as_whole: word.parse().ok(),
            as_fraction: format!("0.{word}").parse().ok(),
        }
    }

    /// False only if the displayed text of `number` does not have the word.
    pub(super) fn may_be_in(self, number: f64) -> bool {
        let magnitude = number.abs();
        // The displayed digits differ from the exact value by less than this.
        let rounding = (magnitude + 1.0) * f64::EPSILON;
        let is_fraction = |fraction: f64| (magnitude.fract() - fraction).abs() <= rounding;
        !number.is_finite() || self.as_whole == Some(magnitude.trunc()) || self.as_fraction.is_some_and(is_fraction)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common_plan::query::double_text;
    use common_plan::query::text_filter::words;
    use proptest::prelude::*;

    #[test]
    fn other_numbers_are_ruled_out() {
        assert_eq!(ints_with_word("4711"), [-4711, 4711]);
        assert!(ints_with_word("04711").is_empty());
        for number in [47_110.0, 4_712.5, 0.047_11, -0.471_12] {
            assert!(!DecimalWord::new("4711").may_be_in(number), "{number}");
        }
    }

    fn double() -> impl Strategy<Value = f64> {
        let decimal = |(int, shift, scale): (i64, u32, i32)| (int >> shift) as f64 / 10f64.powi(scale);
        prop_oneof![
            any::<u64>().prop_map(f64::from_bits),
            (any::<i64>(), 0..64u32, -4..26i32).prop_map(decimal),
        ]
    }

    proptest! {
        #[test]
        fn no_word_of_a_double_is_ruled_out(number in double()) {
            for word in words(&double_text(number)) {
                prop_assert!(DecimalWord::new(word).may_be_in(number), "{} in {}", word, number);
            }
        }
    }
}
