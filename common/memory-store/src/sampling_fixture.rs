//! Sampling settings for the tests of stores, whose own code does not name any protocol.

use common_model::span::sampling::{RateSource, SamplingSettings, SamplingSource};

/// Returns sampling settings that differ from the default in their sources and in their maximum weight.
pub fn many_sources() -> SamplingSettings {
    let sources = [
        RateSource::UncheckedThreshold,
        RateSource::Jaeger,
        RateSource::OneIn("sampleRate".into()),
        RateSource::OneIn("SampleRate".into()),
    ];
    SamplingSettings::new(sources.map(SamplingSource::Applied).into(), 1_000_000)
}
