//! The sampling rate that a sender recorded in a span. Its inverse, the *adjusted count*, is the number of spans that
//! the span represents. The first of these that has a valid value applies:
//!
//! 1. OpenTelemetry's threshold in the trace state. For example, `ot=th:c` means that one in four spans was kept.
//! 2. Jaeger's `sampler.param`, if `sampler.type` says that it is a probability.
//! 3. Honeycomb's `sampleRate` or `SampleRate`, on the span, its scope or its resource.

use super::Span;
use super::weight::MAX_WEIGHT;
use crate::ids::TraceId;
use crate::value::{AttrValue, find_path};
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub const SAMPLER_TYPE_KEY: &str = "sampler.type";
pub const SAMPLER_PARAM_KEY: &str = "sampler.param";
/// In Honeycomb's order of precedence.
pub const SAMPLE_RATE_KEYS: [&str; 2] = ["sampleRate", "SampleRate"];

/// An adjusted count within this relative distance of an integer is that integer. Samplers round thresholds to four
/// significant hexadecimal digits, so that one in ten arrives as 9.9994.
const INTEGER_TOLERANCE: f64 = 2e-4;

/// Makes rounding independent of [`TraceId::hash`], which selects slots and downsampled traces, and of the raw bits of
/// the id, by which SDKs sample. Stored rollups depend on it, so it must not change.
const ROUNDING_SEED: u64 = 0x7361_6d70_6c69_6e67;

/// Each trace has a random value below this limit. It is kept if that value is at least the threshold.
const RANDOMNESS_RANGE: u64 = 1 << 56;
/// Number of hexadecimal digits in a threshold. Trailing zeros may be omitted.
const THRESHOLD_DIGITS: usize = 14;

/// Returns the sampling threshold in a trace state, if there is one.
pub fn sampling_threshold(trace_state: &str) -> Option<u64> {
    let members = trace_state
        .split(',')
        .filter_map(|member| member.trim().strip_prefix("ot="));
    let digits = members
        .flat_map(|fields| fields.split(';'))
        .find_map(|field| field.strip_prefix("th:"))?;
    let is_hex = digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let missing = THRESHOLD_DIGITS
        .checked_sub(digits.len())
        .filter(|_| is_hex && !digits.is_empty())?;
    Some(u64::from_str_radix(digits, 16).ok()? << (4 * missing))
}

/// Returns the number of original spans that each sampled span represents.
pub fn adjusted_count(threshold: u64) -> f64 {
    RANDOMNESS_RANGE as f64 / RANDOMNESS_RANGE.saturating_sub(threshold).max(1) as f64
}

/// Returns the adjusted count that a trace state records.
pub fn count_from_trace_state(trace_state: &AttrValue) -> Option<f64> {
    sampling_threshold(trace_state.as_str()?).map(adjusted_count)
}

/// True if this value of `sampler.type` makes `sampler.param` the probability with which the trace was sampled. The type
/// `lowerbound` also has a probability as its parameter, but a rate limiter sampled the trace.
pub fn is_probabilistic(sampler_type: &AttrValue) -> bool {
    sampler_type.as_str() == Some("probabilistic")
}

/// Returns the adjusted count for the `sampler.param` of a [probabilistic](is_probabilistic) sampler.
pub fn count_from_probability(param: &AttrValue) -> Option<f64> {
    let probability = number(param).filter(|probability| *probability > 0.0 && *probability <= 1.0)?;
    Some(probability.recip())
}

/// Returns the adjusted count for a value of one of the [`SAMPLE_RATE_KEYS`].
pub fn count_from_sample_rate(rate: &AttrValue) -> Option<f64> {
    number(rate).filter(|rate| rate.is_finite() && *rate >= 1.0)
}

/// Zipkin's tags and attributes from environment variables are always strings.
fn number(value: &AttrValue) -> Option<f64> {
    match value {
        AttrValue::Int(number) => Some(*number as f64),
        AttrValue::Double(number) => Some(*number),
        AttrValue::Str(text) => text.parse().ok(),
        _ => None,
    }
}

/// Returns the weight for an adjusted count, or `None` if the count is fractional and needs [`rounded_weight`].
pub fn exact_weight(count: f64) -> Option<u32> {
    let count = count.clamp(1.0, f64::from(MAX_WEIGHT));
    let nearest = count.round();
    ((count - nearest).abs() <= count * INTEGER_TOLERANCE).then_some(nearest as u32)
}

/// Returns the weight for an adjusted count. A fractional count is rounded up for a share of the traces that equals its
/// fraction, so the result is deterministic and sums have no bias.
pub fn rounded_weight(count: f64, trace: &TraceId) -> u32 {
    exact_weight(count).unwrap_or_else(|| {
        let uniform = (xxh3_64_with_seed(&trace.0, ROUNDING_SEED) >> 32) as f64 / (1u64 << 32) as f64;
        count as u32 + u32::from(uniform < count.fract())
    })
}

impl Span {
    /// Returns the number of spans that this one represents because its sender sampled: between 1 and [`MAX_WEIGHT`].
    pub fn sampling_weight(&self) -> u32 {
        let from_jaeger = || {
            find_path(&self.attributes, SAMPLER_TYPE_KEY).filter(|sampler| is_probabilistic(sampler))?;
            count_from_probability(find_path(&self.attributes, SAMPLER_PARAM_KEY)?)
        };
        let from_honeycomb = || {
            let levels = [&self.attributes, &self.scope.attributes, &self.resource.attributes];
            SAMPLE_RATE_KEYS.iter().find_map(|key| {
                let mut rates = levels.iter().filter_map(|attributes| find_path(attributes, key));
                rates.find_map(count_from_sample_rate)
            })
        };
        let count = sampling_threshold(&self.trace_state)
            .map(adjusted_count)
            .or_else(from_jaeger)
            .or_else(from_honeycomb);
        count.map_or(1, |count| rounded_weight(count, &self.trace_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::span::Resource;
    use crate::span::weight::is_in_sample;
    use crate::value::Attribute;

    fn span(trace_state: &str, attributes: &[(&str, AttrValue)]) -> Span {
        let attributes = attributes
            .iter()
            .map(|(key, value)| Attribute::new(*key, value.clone()));
        Span {
            trace_state: trace_state.into(),
            attributes: attributes.collect(),
            ..Span::default()
        }
    }

    #[test]
    fn the_first_valid_sampling_rate_gives_the_weight() {
        let jaeger = |sampler: &str, param| vec![(SAMPLER_TYPE_KEY, sampler.into()), (SAMPLER_PARAM_KEY, param)];
        let rate = |value| vec![("SampleRate", value)];
        let both = [jaeger("probabilistic", 0.5.into()), rate(7i64.into())].concat();
        for (trace_state, attributes, expected) in [
            ("", Vec::new(), 1),
            ("ot=th:c", both.clone(), 4),
            ("ot=th:0", both.clone(), 1),
            ("ot=th:x", both, 2),
            ("ot=th:e666", Vec::new(), 10),
            ("ot=th:ffffffffffffff", Vec::new(), MAX_WEIGHT),
            ("", jaeger("probabilistic", 0.001.into()), 1_000),
            ("", jaeger("probabilistic", "0.25".into()), 4),
            ("", jaeger("probabilistic", 1e-320.into()), MAX_WEIGHT),
            ("", jaeger("probabilistic", 0.0.into()), 1),
            ("", jaeger("probabilistic", 2i64.into()), 1),
            ("", jaeger("ratelimiting", 0.5.into()), 1),
            ("", jaeger("lowerbound", 0.5.into()), 1),
            ("", rate(20i64.into()), 20),
            ("", rate("20".into()), 20),
            ("", vec![("sampleRate", 20.0.into())], 20),
            ("", rate(i64::MAX.into()), MAX_WEIGHT),
            ("", rate((-3i64).into()), 1),
            ("", rate(0.1.into()), 1),
            ("", rate("NaN".into()), 1),
            ("", rate("inf".into()), 1),
        ] {
            let weight = span(trace_state, &attributes).sampling_weight();
            assert_eq!(weight, expected, "{trace_state} {attributes:?}");
        }
    }

    #[test]
    fn the_sample_rate_of_a_span_overrides_that_of_its_resource() {
        let resource = Resource {
            attributes: vec![Attribute::new("SampleRate", "5")],
            ..Resource::default()
        };
        let mut span = span("", &[("SampleRate", 3i64.into())]);
        span.resource = resource.into();
        assert_eq!(span.sampling_weight(), 3);
        span.attributes.clear();
        assert_eq!(span.sampling_weight(), 5);
    }

    #[test]
    fn rounding_has_no_bias_within_a_slot_or_a_sample() {
        let subsets: [fn(&TraceId) -> bool; 3] = [
            |id| id.hash() >> 62 == 0,
            |id| is_in_sample(id, 4),
            |id| id.0[15] >= 0xc0,
        ];
        for is_member in subsets {
            let ids = (0..40_000u128).map(|number| TraceId(number.to_be_bytes()));
            let weights: Vec<u32> = ids.filter(is_member).map(|id| rounded_weight(3.3, &id)).collect();
            assert!(weights.iter().all(|weight| matches!(weight, 3 | 4)));
            let mean = f64::from(weights.iter().sum::<u32>()) / weights.len() as f64;
            // Four standard deviations.
            assert!((mean - 3.3).abs() < 0.019, "{mean}");
        }
    }

    #[test]
    fn adjusted_count_is_derived_from_the_trace_state() {
        let spans = |state| sampling_threshold(state).map(adjusted_count);
        for (state, expected) in [
            ("ot=th:0", Some(1.0)),
            ("ot=th:8", Some(2.0)),
            ("ot=th:c", Some(4.0)),
            ("ot=rv:9b8233f7e3a151;th:c", Some(4.0)),
            ("dd=s:1;th:8, ot=th:e", Some(8.0)),
            ("ot=th:ffffffffffffff", Some((1u64 << 56) as f64)),
            ("", None),
            ("dd=th:8", None),
            ("ot=th:", None),
            ("ot=th:+8", None),
            ("ot=th:123456789abcdef", None),
        ] {
            assert_eq!(spans(state), expected, "{state}");
        }
    }
}
