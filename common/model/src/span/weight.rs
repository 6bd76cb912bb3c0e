//! Span weights. A span that downsampling kept represents the spans that it dropped. The weight is stored as a span
//! attribute, so that blocks, rebalancing and exports preserve it without special handling.

use super::Span;
use crate::ids::TraceId;
use crate::value::{AttrValue, Attribute, find};

/// The key of the span attribute that holds the weight, as an int. Only stores write it: it is removed from client
/// input.
pub const WEIGHT_KEY: &str = "vt.stands_for";

/// Maximum weight. It keeps weighted counts far from overflowing.
pub const MAX_WEIGHT: u32 = 1_000_000;

/// Number of low bits of [`TraceId::hash`] that decide whether a trace is sampled. The top bits select the slot, so
/// using them would empty entire slots. SDKs sample by the raw bits of the id, so using those would make a 1-in-10
/// sample of a 1-in-10 sample keep everything.
const SAMPLE_BITS: u32 = 48;

/// True if a trace is in the sample of one in `one_in`. No trace is if `one_in` is 0. The sample for a larger `one_in`
/// is a subset of that for a smaller one.
pub fn is_in_sample(trace: &TraceId, one_in: u32) -> bool {
    is_hash_in_sample(trace.hash(), one_in)
}

/// Like [`is_in_sample`], for callers that already have the trace's [hash](TraceId::hash).
pub fn is_hash_in_sample(hash: u64, one_in: u32) -> bool {
    let range = 1u64 << SAMPLE_BITS;
    range
        .checked_div(one_in.into())
        .is_some_and(|threshold| hash % range < threshold)
}

/// Converts an attribute's int to a weight. Returns 1 if it is outside the range of valid weights.
pub fn from_int(value: i64) -> u32 {
    let weight = u32::try_from(value).ok();
    weight.filter(|weight| (1..=MAX_WEIGHT).contains(weight)).unwrap_or(1)
}

/// Converts a span's value of the attribute [`WEIGHT_KEY`] to its weight.
pub fn from_value(value: Option<&AttrValue>) -> u32 {
    match value {
        Some(AttrValue::Int(value)) => from_int(*value),
        _ => 1,
    }
}

/// Returns the weight of a span that was first sampled by its sender and then downsampled.
pub fn combine(downsampling: u32, sampling: u32) -> u32 {
    downsampling.saturating_mul(sampling).min(MAX_WEIGHT)
}

impl Span {
    /// Returns the number of spans that this one represents: 1 unless downsampling kept it as a sample.
    pub fn weight(&self) -> u32 {
        from_value(find(&self.attributes, WEIGHT_KEY))
    }

    /// Sets the weight, replacing any previous one.
    pub fn set_weight(&mut self, weight: u32) {
        self.attributes.retain(|attribute| &*attribute.key != WEIGHT_KEY);
        self.attributes.push(Attribute {
            key: WEIGHT_KEY.into(),
            value: AttrValue::Int(weight.into()),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids() -> impl Iterator<Item = TraceId> {
        (0..20_000u128).map(|number| TraceId(number.to_be_bytes()))
    }

    #[test]
    fn samples_are_uniform_across_slots_and_nested() {
        let mut by_top_bits = [0u32; 4];
        for id in ids() {
            assert!(is_in_sample(&id, 1) && !is_in_sample(&id, 0));
            assert!(!is_in_sample(&id, 20) || is_in_sample(&id, 7));
            by_top_bits[(id.hash() >> 62) as usize] += u32::from(is_in_sample(&id, 20));
        }
        // Expect 250 each, within four standard deviations.
        assert!(
            by_top_bits.iter().all(|kept| kept.abs_diff(250) < 64),
            "{by_top_bits:?}"
        );
    }

    #[test]
    fn only_a_valid_top_level_int_attribute_is_a_weight() {
        let with = |key: &str, value: AttrValue| Span {
            attributes: vec![Attribute::new(key, value)],
            ..Span::default()
        };
        for invalid in [0i64.into(), (-3i64).into(), i64::MAX.into(), "20".into(), 20.0.into()] {
            assert_eq!(with(WEIGHT_KEY, invalid).weight(), 1);
        }
        let in_map = with("vt", AttrValue::Map(vec![Attribute::new("stands_for", 20i64)]));
        assert_eq!(in_map.weight(), 1);
        let mut span = with(WEIGHT_KEY, 5i64.into());
        span.set_weight(20);
        assert_eq!((span.weight(), span.attributes.len()), (20, 1));
    }
}
