//! A histogram with logarithmic buckets, 18 per power of ten.

use std::collections::BTreeMap;

const BUCKETS_PER_DECADE: i32 = 18;
const MIN_EXPONENT: i32 = -9;
const MAX_EXPONENT: i32 = 18;
const BUCKET_COUNT: i32 = (MAX_EXPONENT - MIN_EXPONENT) * BUCKETS_PER_DECADE;

/// Number of values in each bucket. Negative values and NaN are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogHistogramState {
    /// Keyed by bucket index: -1 is the underflow bucket and [`BUCKET_COUNT`] the overflow bucket.
    hits: BTreeMap<i32, u64>,
}

impl LogHistogramState {
    /// Adds a value.
    pub fn update_f64(&mut self, value: f64) {
        self.update_f64_times(value, 1);
    }

    /// Adds the same value `count` times.
    pub fn update_f64_times(&mut self, value: f64, count: u64) {
        if value >= 0.0 {
            *self.hits.entry(bucket_index(value)).or_default() += count;
        }
    }

    /// Returns the non-empty buckets in ascending order, each as its range (such as `1.896e+00...2.154e+00`) and its
    /// hits.
    pub fn buckets(&self) -> impl Iterator<Item = (String, u64)> {
        self.hits.iter().map(|(bucket, hits)| (format_range(*bucket), *hits))
    }

    /// Approximate heap memory usage in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.hits.len() * 2 * size_of::<(i32, u64)>()
    }
}

/// Returns the bucket for a value. A value on a boundary belongs to the lower bucket.
fn bucket_index(value: f64) -> i32 {
    let position = (value.log10() - f64::from(MIN_EXPONENT)) * f64::from(BUCKETS_PER_DECADE);
    if position < 0.0 {
        return -1;
    }
    if position >= f64::from(BUCKET_COUNT) {
        return BUCKET_COUNT;
    }
    let bucket = position as i32;
    if f64::from(bucket) == position && bucket > 0 {
        bucket - 1
    } else {
        bucket
    }
}

fn format_range(bucket: i32) -> String {
    match bucket {
        ..0 => format!("0...{}", format_lower_bound(0)),
        BUCKET_COUNT.. => format!("{}...+Inf", format_lower_bound(BUCKET_COUNT)),
        _ => format!("{}...{}", format_lower_bound(bucket), format_lower_bound(bucket + 1)),
    }
}

/// Formats a bucket's lower bound with three decimals and an exponent of at least two digits.
fn format_lower_bound(bucket: i32) -> String {
    let exponent = MIN_EXPONENT + bucket.div_euclid(BUCKETS_PER_DECADE);
    let ratio = 10f64.powf(f64::from(bucket.rem_euclid(BUCKETS_PER_DECADE)) / f64::from(BUCKETS_PER_DECADE));
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{ratio:.3}e{sign}{:02}", exponent.abs())
}
