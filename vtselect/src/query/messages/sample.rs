//! Which traces' links are followed where there are too many for all. Services share the limit: those with few links keep all of
//! them, so that a rare message is not lost among frequent ones.

use common::query::{Column, Filter, Predicate, SpanField, TextMatch};
use common::span::Span;
use std::collections::BTreeMap;

/// By service, how many bits at the end of a trace's id have to be zeros. Services that have all their traces in it are not there.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Sample(BTreeMap<String, u32>);

impl Sample {
    /// Of about `most` links, or up to half as many, by their numbers in each service.
    pub(super) fn new(links: BTreeMap<String, u64>, most: u64) -> Self {
        let mut links: Vec<(String, u64)> = links.into_iter().collect();
        links.sort_by_key(|(_, links)| *links);
        let (mut left, mut bits) = (most, BTreeMap::new());
        for (services, (service, links)) in (1..=links.len() as u64).rev().zip(links) {
            let share = (left / services).max(1);
            let one_in = links.div_ceil(share).next_power_of_two();
            left = left.saturating_sub(links / one_in);
            if one_in > 1 {
                bits.insert(service, one_in.ilog2());
            }
        }
        Self(bits)
    }

    /// Whether all traces are in it.
    pub(super) fn is_whole(&self) -> bool {
        self.0.is_empty()
    }

    /// Holds for the spans that are in it.
    pub(super) fn filter(&self) -> Filter {
        let left_out = self.0.iter().map(|(service, bits)| {
            let of_service = match service.as_str() {
                "" => !Filter::Test(Column::service(), Predicate::Text(TextMatch::Regex(".".into()))),
                name => Filter::text_equals(Column::service(), name),
            };
            let ends = Predicate::Text(TextMatch::Regex(ending_with_zeros(*bits).into()));
            of_service.and(!Filter::Test(Column::Field(SpanField::TraceId), ends))
        });
        !Filter::any(left_out.collect())
    }

    /// For how many spans one stands that is in it.
    pub(super) fn weight(&self, span: &Span) -> u64 {
        self.0.get(&*span.service_name()).map_or(1, |bits| 1 << bits)
    }
}

/// A regular expression for hexadecimal numbers whose last bits are zeros. Samplers of SDKs go by higher ones.
pub(crate) fn ending_with_zeros(bits: u32) -> String {
    let digit = match bits % 4 {
        0 => "",
        1 => "[02468ace]",
        2 => "[048c]",
        _ => "[08]",
    };
    format!("{digit}{}$", "0".repeat(bits as usize / 4))
}
