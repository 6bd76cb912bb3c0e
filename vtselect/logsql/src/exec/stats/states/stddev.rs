//! Standard deviation, computed with Welford's online algorithm.

/// The running mean and the sum of squared deviations from it.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct StddevState {
    count: u64,
    mean: f64,
    squared_deviations: f64,
}

impl StddevState {
    /// Adds a value `times` times. NaN is ignored.
    pub fn update_f64_times(&mut self, value: f64, times: u64) {
        if value.is_nan() {
            return;
        }
        self.count += times;
        let delta = value - self.mean;
        // This order of operations makes the mean exactly equal to the first value, so rounding cannot make the sum of
        // squares negative.
        self.mean += delta / (self.count as f64 / times as f64);
        self.squared_deviations += delta * (value - self.mean) * times as f64;
    }

    /// Returns the population standard deviation, or NaN if there were no values.
    pub fn stddev(&self) -> f64 {
        if self.count == 0 {
            f64::NAN
        } else {
            (self.squared_deviations / self.count as f64).sqrt()
        }
    }

    /// Approximate heap memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        0
    }
}
