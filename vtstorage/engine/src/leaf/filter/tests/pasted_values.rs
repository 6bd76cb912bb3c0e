//! Searches for values of stored spans and for parts of them. Numbers, times and ids are then mostly not formatted.

use super::*;
use crate::leaf::testing::FilteredGroup;
use common_model::value::Attribute;
use common_plan::query::regexp::{FilterRegexp, escape};
use common_plan::query::text_filter::words;
use common_plan::query::{FieldSearch, FieldSet};
use proptest::collection::vec;
use proptest::sample::Index;
use std::net::Ipv4Addr;

/// Generates integers of every length.
fn int() -> impl Strategy<Value = i64> {
    (any::<i64>(), 0..64u32).prop_map(|(int, shift)| int >> shift)
}

/// The values that replace the few distinct ones of a generated span.
#[derive(Clone, Debug)]
struct VariedValues {
    id: [u8; 8],
    int: i64,
    scale: i32,
    duration: i64,
    ends_in_1970: bool,
}

prop_compose! {
    fn varied_values()(
        id in any::<[u8; 8]>(), int in int(), scale in -4..26i32, duration in int(),
        ends_in_1970 in proptest::bool::weighted(0.1),
    ) -> VariedValues {
        VariedValues { id, int, scale, duration, ends_in_1970 }
    }
}

impl VariedValues {
    fn apply_to(&self, span: &mut Span) {
        let duration = self.duration.unsigned_abs() / 16;
        let start = if self.ends_in_1970 { 1 } else { span.start.0 };
        span.end = UnixNanos(start + duration);
        span.span_id = SpanId(self.id);
        span.trace_id.0[..2].copy_from_slice(&[0x0a, 0xb7]);
        let attributes = [
            Attribute::new("int", self.int),
            Attribute::new("double", self.int as f64 / 10f64.powi(self.scale)),
            Attribute::new("user", format!("user-{duration}")),
            Attribute::new("address", Ipv4Addr::from_bits(duration as u32).to_string()),
            Attribute::new("hex", format!("{:x}-{duration:x}", self.int)),
        ];
        match span.events.first_mut() {
            Some(event) => event.attributes.extend(attributes),
            None => span.attributes.extend(attributes),
        }
    }
}

/// Returns filters for `text`, for its words and for a part of it.
fn filters_for(text: &str, start: Index, length: Index) -> Vec<TextFilter> {
    let rest = &text[start.index(text.len())..];
    let part = &rest[..=length.index(rest.len())];
    let mut filters = Vec::new();
    for typed in [text, part].into_iter().chain(words(text).take(2)) {
        let any_case = format!("(?i){}", escape(&typed.to_uppercase()));
        filters.extend([
            TextFilter::Phrase(typed.into()),
            TextFilter::Phrase(format!("-{typed}")),
            TextFilter::Prefix(typed.into()),
            TextFilter::Exact(typed.into()),
            TextFilter::Substring(typed.into()),
            TextFilter::ContainsAll(vec![typed.into(), part.into()]),
            TextFilter::Regexp(FilterRegexp::unanchored(&any_case).unwrap()),
        ]);
    }
    filters
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(common_testing::long_run::short_or_long(12, 512)))]

    #[test]
    fn searches_for_stored_values_match_the_reference(
        mut spans in spans(12),
        varied in vec(varied_values(), 12),
        picks in vec(any::<[Index; 3]>(), 8),
        max_columns in prop_oneof![4 => Just(1_024usize), 1 => 0..3usize],
    ) {
        spans.iter_mut().zip(&varied).for_each(|(span, values)| values.apply_to(span));
        let head = Arc::new(batch(&spans, 1_024));
        let block = blocks(std::slice::from_ref(&head), max_columns, 1).0.remove(0);
        let block = block.open().unwrap();
        let group = FilteredGroup::new(vec![&block]);
        let in_head = read_spans(&head);
        let in_block = read_spans(&block.to_batches().unwrap().remove(0));
        let mut values = Vec::new();
        for span in &in_block {
            FieldSet::all().for_each_text(span, &mut |column, text| values.push((column.clone(), text.to_owned())));
        }
        // The other values are those of `spans`, which the tests with random filters cover.
        values.retain(|(_, text)| text.len() > 2 && text.contains(|c: char| c.is_ascii_digit()));
        for [value, start, length] in picks {
            let (column, text) = value.get(&values);
            for typed in filters_for(text, start, length) {
                let in_any_field = SpanFilter::AnyField(FieldSearch::everywhere(typed.clone()).into());
                for filter in [in_any_field, SpanFilter::Test(column.clone(), Predicate::Field(typed))] {
                    let compiled = RowFilter::compile(&filter).unwrap();
                    let found = compiled.select(&mut BatchRows::new(&head), TENANT, &[]).unwrap();
                    prop_assert_eq!(row_numbers(found), expected(&filter, &[], &in_head), "{:?}", filter);
                    let found = compiled.select(&mut block.rows(CachePolicy::Fill), TENANT, &[]).unwrap();
                    let matching = expected(&filter, &[], &in_block);
                    prop_assert_eq!(&row_numbers(found), &matching, "{:?}", filter);
                    prop_assert_eq!(group.select(&compiled, 0), matching, "{:?}", filter);
                }
            }
        }
    }
}
