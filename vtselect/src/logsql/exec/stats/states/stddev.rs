//! Standard deviation, by the running method of Welford.

/// Mean and squared differences from it.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Stddev {
    values: u64,
    mean: f64,
    squares: f64,
}

impl Stddev {
    /// Adds a number so many times; what is not a number does not count.
    pub fn update_f64_times(&mut self, value: f64, times: u64) {
        if value.is_nan() {
            return;
        }
        self.values += times;
        let delta = value - self.mean;
        // In this order the first value is the mean exactly, so that rounding cannot make the squares negative.
        self.mean += delta / (self.values as f64 / times as f64);
        self.squares += delta * (value - self.mean) * times as f64;
    }

    /// The standard deviation of the values as the whole population; not a number when there was no value.
    pub fn stddev(&self) -> f64 {
        if self.values == 0 {
            f64::NAN
        } else {
            (self.squares / self.values as f64).sqrt()
        }
    }

    /// About how much memory the state holds beyond its own size.
    pub(super) fn memory_bytes(&self) -> usize {
        0
    }
}
