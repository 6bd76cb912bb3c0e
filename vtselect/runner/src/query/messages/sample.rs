//! Samples the traces whose links are followed when there are too many links. The limit is divided among services, and
//! services with few links keep all of them, so that rare messages are not lost among frequent ones.

use common_model::span::Span;
use common_plan::contract::QueryContext;
use common_plan::query::graph::message_links;
use common_plan::query::{Column, Predicate, SpanField, SpanFilter, TextMatch};
use std::collections::BTreeMap;

/// A sample with fewer spans of a service may miss its producers. That happens if spans have many links or large weights.
const MIN_SAMPLED_SPANS: u64 = 256;

/// Services that keep all their traces have no entry.
#[derive(Debug)]
pub(super) struct LinkSample(BTreeMap<String, SampledService>);

#[derive(Debug)]
struct SampledService {
    /// The number of trailing zero bits that a trace id needs in order to be sampled.
    bits: u32,
    /// With fewer bits, the service would exceed its share of the limit.
    min_bits: u32,
    sampled_spans: u64,
    /// The weighted links of all its spans, and of those in the sample.
    links: u64,
    sampled_links: u64,
}

impl LinkSample {
    /// Creates a sample of up to about `max_links` links, given the number of links per service. A service that cannot
    /// keep all its links keeps at most about `max_sampled`.
    pub(super) fn new(links: BTreeMap<String, u64>, max_links: u64, max_sampled: u64) -> Self {
        let mut links: Vec<(String, u64)> = links.into_iter().collect();
        links.sort_by_key(|(_, links)| *links);
        let mut remaining = max_links;
        let mut sampled = BTreeMap::new();
        for (services, (service, links)) in (1..=links.len() as u64).rev().zip(links) {
            let share = (remaining / services).max(1);
            remaining = remaining.saturating_sub(links.min(share));
            if links > share {
                let bits_for = |sampled: u64| links.div_ceil(sampled).next_power_of_two().ilog2();
                let sample = SampledService {
                    bits: bits_for(share.min(max_sampled)),
                    min_bits: bits_for(share),
                    sampled_spans: 0,
                    links,
                    sampled_links: 0,
                };
                sampled.insert(service, sample);
            }
        }
        Self(sampled)
    }

    /// True if the sample includes all traces.
    pub(super) fn includes_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a filter for the sampled spans.
    pub(super) fn filter(&self) -> SpanFilter {
        let excluded = self.0.iter().map(|(service, SampledService { bits, .. })| {
            let service_filter = match service.as_str() {
                "" => !SpanFilter::Test(Column::service(), Predicate::Text(TextMatch::Regex(".".into()))),
                name => SpanFilter::text_equals(Column::service(), name),
            };
            let has_trailing_zeros = Predicate::Text(TextMatch::Regex(trailing_zero_bits_regex(*bits).into()));
            service_filter.and(!SpanFilter::Test(Column::Field(SpanField::TraceId), has_trailing_zeros))
        });
        !SpanFilter::any(excluded.collect())
    }

    /// Counts the links of a span in the sample.
    pub(super) fn record(&mut self, span: &Span, context: &QueryContext) {
        if let Some(service) = self.0.get_mut(&*span.service_name()) {
            service.sampled_spans += 1;
            service.sampled_links += message_links(span).count() as u64 * u64::from(context.weigh(span));
        }
    }

    /// Gives the services with too few recorded spans their whole share. Returns true if there are any, and the spans
    /// must be recorded again.
    pub(super) fn widen(&mut self) -> bool {
        let is_too_small =
            |service: &SampledService| service.sampled_spans < MIN_SAMPLED_SPANS && service.bits > service.min_bits;
        if !self.0.values().any(is_too_small) {
            return false;
        }
        for service in self.0.values_mut() {
            if is_too_small(service) {
                service.bits = service.min_bits;
            }
            service.sampled_spans = 0;
            service.sampled_links = 0;
        }
        true
    }

    /// Returns the number of links that each recorded link of a service represents. The stores count all links, so the
    /// sample only divides them among the producers.
    pub(super) fn weight(&self, service: &str) -> f64 {
        let sampled = self.0.get(service);
        sampled.map_or(1.0, |service| {
            service.links as f64 / service.sampled_links.max(1) as f64
        })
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
