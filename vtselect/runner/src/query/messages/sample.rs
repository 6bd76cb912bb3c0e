//! Samples the traces whose links are followed when there are too many links. The limit is divided among services, and
//! services with few links keep all of them, so that rare messages are not lost among frequent ones.

use common_model::span::Span;
use common_plan::query::{Column, Predicate, SpanField, SpanFilter, TextMatch};
use std::collections::BTreeMap;

/// For each service, the number of trailing zero bits that a trace id needs in order to be sampled. Services that keep
/// all their traces have no entry.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct LinkSample(BTreeMap<String, u32>);

impl LinkSample {
    /// Creates a sample of between about half of `max_links` and `max_links` links, given the number of links per
    /// service.
    pub(super) fn new(links: BTreeMap<String, u64>, max_links: u64) -> Self {
        let mut links: Vec<(String, u64)> = links.into_iter().collect();
        links.sort_by_key(|(_, links)| *links);
        let mut remaining = max_links;
        let mut bits = BTreeMap::new();
        for (services, (service, links)) in (1..=links.len() as u64).rev().zip(links) {
            let share = (remaining / services).max(1);
            let one_in = links.div_ceil(share).next_power_of_two();
            remaining = remaining.saturating_sub(links / one_in);
            if one_in > 1 {
                bits.insert(service, one_in.ilog2());
            }
        }
        Self(bits)
    }

    /// True if the sample includes all traces.
    pub(super) fn includes_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a filter for the sampled spans.
    pub(super) fn filter(&self) -> SpanFilter {
        let excluded = self.0.iter().map(|(service, bits)| {
            let service_filter = match service.as_str() {
                "" => !SpanFilter::Test(Column::service(), Predicate::Text(TextMatch::Regex(".".into()))),
                name => SpanFilter::text_equals(Column::service(), name),
            };
            let has_trailing_zeros = Predicate::Text(TextMatch::Regex(trailing_zero_bits_regex(*bits).into()));
            service_filter.and(!SpanFilter::Test(Column::Field(SpanField::TraceId), has_trailing_zeros))
        });
        !SpanFilter::any(excluded.collect())
    }

    /// Returns the number of spans that a sampled span represents.
    pub(super) fn weight(&self, span: &Span) -> u64 {
        self.0.get(&*span.service_name()).map_or(1, |bits| 1 << bits)
    }
}

/// Returns a regular expression for hexadecimal numbers whose lowest `bits` bits are zero. SDK samplers use the higher
/// bits.
pub fn trailing_zero_bits_regex(bits: u32) -> String {
    let digit = match bits % 4 {
        0 => "",
        1 => "[02468ace]",
        2 => "[048c]",
        _ => "[08]",
    };
    format!("{digit}{}$", "0".repeat(bits as usize / 4))
}
