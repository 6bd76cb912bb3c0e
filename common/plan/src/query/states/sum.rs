//! The state of sums and means.

use super::MergeableState;
use serde::{Deserialize, Serialize};

/// Every integer below this limit is exactly representable as an `f64`.
const MAX_EXACT_INTEGER: f64 = (1u64 << 53) as f64;

/// A sum and the number of values in it. Integers are added exactly, so their sum does not depend on the order.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct Sum {
    #[serde(rename = "whole")]
    integer_sum: i128,
    #[serde(rename = "rest")]
    float_sum: f64,
    values: u64,
}

impl Sum {
    /// Adds an integer, such as a duration in nanoseconds.
    pub fn update_i64(&mut self, value: i64) {
        self.integer_sum = self.integer_sum.saturating_add(value.into());
        self.values += 1;
    }

    /// Adds `values` integers, given their sum.
    pub fn update_total(&mut self, total: i128, values: u64) {
        self.integer_sum = self.integer_sum.saturating_add(total);
        self.values += values;
    }

    /// Adds a number. NaN is ignored.
    pub fn update_f64(&mut self, value: f64) {
        if value.is_nan() {
            return;
        }
        self.values += 1;
        if value.fract() == 0.0 && value.abs() < MAX_EXACT_INTEGER {
            self.integer_sum = self.integer_sum.saturating_add(value as i128);
        } else {
            self.float_sum += value;
        }
    }

    /// Adds the same number `times` times.
    pub fn update_f64_times(&mut self, value: f64, times: u64) {
        let product = value * times as f64;
        if times > 0 && !value.is_nan() {
            self.update_f64(product);
            self.values += times - 1;
        }
    }

    /// Returns the sum, or NaN if there were no values.
    pub fn sum(&self) -> f64 {
        if self.values == 0 {
            f64::NAN
        } else {
            self.integer_sum as f64 + self.float_sum
        }
    }

    /// Returns the mean, or NaN if there were no values.
    pub fn mean(&self) -> f64 {
        self.sum() / self.values as f64
    }
}

impl MergeableState for Sum {
    fn merge(&mut self, other: Self) {
        self.integer_sum = self.integer_sum.saturating_add(other.integer_sum);
        self.float_sum += other.float_sum;
        self.values += other.values;
    }

    fn scale(&mut self, times: u64) {
        self.integer_sum = self.integer_sum.saturating_mul(times.into());
        self.float_sum *= times as f64;
        self.values *= times;
    }

    fn memory_bytes(&self) -> usize {
        0
    }
}
