//! Invariants of sampling weights that must hold for arbitrary trace states and rates. Shared by the fuzz target and by
//! the test that runs its corpus. In both, `crate` has the modules of `common_model`.

use crate::ids::TraceId;
use crate::span::Span;
use crate::span::sampling::{
    DEFAULT_MAX_SAMPLING_WEIGHT, SAMPLER_PARAM_KEY, SAMPLER_TYPE_KEY, SamplingRules, SamplingSettings,
};
use crate::span::weight::MAX_WEIGHT;
use crate::value::Attribute;
use std::hint::black_box;

const SOURCES: [&str; 8] = [
    "tracestate",
    "tracestate-unchecked",
    "tracestate-p",
    "tracestate-elastic",
    "jaeger",
    "one-in:rate",
    "probability:rate",
    "percent:rate",
];

pub(crate) struct WeightChecker {
    /// Each has one source, because the first valid source would hide the others.
    rules: [SamplingRules; SOURCES.len()],
}

impl WeightChecker {
    pub(crate) fn new() -> Self {
        let settings =
            SOURCES.map(|source| SamplingSettings::new(vec![source.parse().unwrap()], DEFAULT_MAX_SAMPLING_WEIGHT));
        Self {
            rules: settings.map(SamplingRules::new),
        }
    }

    /// Checks the input as a trace state and as a rate. Returns whether any source gives it a weight above 1.
    pub(crate) fn check(&self, data: &[u8]) -> bool {
        let Ok(text) = str::from_utf8(data) else { return false };
        let span = Span {
            // This id is consistent with every threshold.
            trace_id: TraceId([0xff; 16]),
            trace_state: text.into(),
            attributes: vec![
                Attribute::new(SAMPLER_TYPE_KEY, "probabilistic"),
                Attribute::new(SAMPLER_PARAM_KEY, text),
                Attribute::new("rate", text),
            ],
            ..Span::default()
        };
        let mut is_sampled = false;
        for rules in &self.rules {
            let found = rules.weigh(&span);
            assert!((1..=MAX_WEIGHT).contains(&found.weight), "weight {}", found.weight);
            black_box(found.signs.warning());
            is_sampled |= found.weight > 1;
        }
        is_sampled
    }
}
