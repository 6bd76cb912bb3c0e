//! A span that thinning kept stands for those that it took away. Its weight is an attribute of the span, so that blocks, moves and
//! exports carry it without knowing of it.

use super::Span;
use crate::ids::TraceId;
use crate::query::Column;
use crate::value::{AttrValue, Attribute, find};

/// The key of the span attribute with the weight, an int. Only stores write it: it is taken out of what clients send.
pub const STANDS_FOR: &str = "vt.stands_for";

/// The greatest weight. With it, counts stay far from the end of their numbers.
pub const MAX_WEIGHT: u32 = 1_000_000;

/// The bits of [`TraceId::hash`] that decide. The top bits are the slot, so by them whole slots would go empty. The id's own bits
/// are what SDKs sample by, so by them one in ten of one in ten would be all.
const SAMPLE_BITS: u32 = 48;

/// Whether a trace is in the sample of one in `n`; none is for 0. The sample of a greater `n` is a part of that of a smaller one.
pub fn is_in_sample(trace: &TraceId, one_in: u32) -> bool {
    is_hash_in_sample(trace.hash(), one_in)
}

/// [`is_in_sample`] for who has the trace's [hash](TraceId::hash).
pub fn is_hash_in_sample(hash: u64, one_in: u32) -> bool {
    let all = 1u64 << SAMPLE_BITS;
    all.checked_div(one_in.into()).is_some_and(|kept| hash % all < kept)
}

/// The column of the weights.
pub fn column() -> Column {
    Column::span(STANDS_FOR)
}

/// The weight that an int in the attribute means: 1 if it is none that thinning gives.
pub fn of_int(value: i64) -> u32 {
    let weight = u32::try_from(value).ok();
    weight.filter(|weight| (1..=MAX_WEIGHT).contains(weight)).unwrap_or(1)
}

/// The weight of a span that has this in [`column()`].
pub fn of_value(value: Option<&AttrValue>) -> u32 {
    match value {
        Some(AttrValue::Int(value)) => of_int(*value),
        _ => 1,
    }
}

impl Span {
    /// For how many spans it counts: 1 unless thinning kept it as a sample.
    pub fn weight(&self) -> u32 {
        of_value(find(&self.attributes, STANDS_FOR))
    }

    /// Lets it stand for so many spans, in place of any weight that it had.
    pub fn set_weight(&mut self, weight: u32) {
        self.attributes.retain(|attribute| &*attribute.key != STANDS_FOR);
        self.attributes.push(Attribute {
            key: STANDS_FOR.into(),
            value: AttrValue::Int(weight.into()),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::eval::first_value;

    fn ids() -> impl Iterator<Item = TraceId> {
        (0..20_000u128).map(|number| TraceId(number.to_be_bytes()))
    }

    #[test]
    fn a_sample_has_its_share_of_each_slot_and_lies_within_larger_ones() {
        let mut by_top_bits = [0u32; 4];
        for id in ids() {
            assert!(is_in_sample(&id, 1) && !is_in_sample(&id, 0));
            assert!(!is_in_sample(&id, 20) || is_in_sample(&id, 7));
            by_top_bits[(id.hash() >> 62) as usize] += u32::from(is_in_sample(&id, 20));
        }
        // 250 each, give or take four standard deviations.
        assert!(
            by_top_bits.iter().all(|kept| kept.abs_diff(250) < 64),
            "{by_top_bits:?}"
        );
    }

    #[test]
    fn only_an_int_of_the_span_itself_is_a_weight() {
        let with = |key: &str, value: AttrValue| Span {
            attributes: vec![Attribute::new(key, value)],
            ..Span::default()
        };
        for odd in [0i64.into(), (-3i64).into(), i64::MAX.into(), "20".into(), 20.0.into()] {
            assert_eq!(with(STANDS_FOR, odd).weight(), 1);
        }
        let in_map = with("vt", AttrValue::Map(vec![Attribute::new("stands_for", 20i64)]));
        assert!(in_map.weight() == 1 && first_value(&column(), &in_map).is_none());
        let mut span = with(STANDS_FOR, 5i64.into());
        span.set_weight(20);
        assert_eq!((span.weight(), span.attributes.len()), (20, 1));
    }
}
