//! The settings that define sampling weights, and their compiled form: one reader for each part of a span that matters.

use super::rates::{RecordedRates, SamplingWeight};
use super::signs::{SamplingSigns, known_sources};
use super::source::{RateSource, SamplingSource};
use crate::ids::TraceId;
use crate::span::Span;
use crate::span::weight::MAX_WEIGHT;
use crate::value::{AttrValue, find_path};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

pub const SAMPLER_TYPE_KEY: &str = "sampler.type";
pub const SAMPLER_PARAM_KEY: &str = "sampler.param";

/// SolarWinds APM uses the name of Honeycomb's attribute for a rate in millionths, which only roots record. This
/// integer attribute accompanies it.
const SOLARWINDS_MARKER_KEY: &str = "SampleSource";

/// Allows sampling down to 0.01 %.
pub const DEFAULT_MAX_SAMPLING_WEIGHT: u32 = 10_000;

/// The flags that define sampling weights.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SamplingSettings {
    /// The first applied source with a valid value decides.
    pub sources: Vec<SamplingSource>,
    pub max_weight: u32,
}

impl SamplingSettings {
    pub fn new(sources: Vec<SamplingSource>, max_weight: u32) -> Self {
        let max_weight = max_weight.clamp(1, MAX_WEIGHT);
        Self { sources, max_weight }
    }
}

impl Default for SamplingSettings {
    fn default() -> Self {
        Self::new(SamplingSource::defaults(), DEFAULT_MAX_SAMPLING_WEIGHT)
    }
}

/// A part of a span that may hold a sampling rate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RateInput {
    TraceState,
    /// The span attribute [`SAMPLER_TYPE_KEY`]. Its reader precedes that of the parameter.
    SamplerType,
    /// The span attribute [`SAMPLER_PARAM_KEY`]. It must be read only if the type [is probabilistic](is_probabilistic).
    SamplerParam,
    Span(Arc<str>),
    Scope(Arc<str>),
    Resource(Arc<str>),
}

/// True if this value of `sampler.type` makes `sampler.param` the probability with which the trace was sampled. The type
/// `lowerbound` also has a probability as its parameter, but a rate limiter sampled the trace.
pub fn is_probabilistic(sampler_type: &AttrValue) -> bool {
    sampler_type.as_str() == Some("probabilistic")
}

#[derive(Clone, Copy, Debug)]
enum SourceRole {
    /// The source gives the weight, unless one with a lower rank does.
    Applied { rank: u32 },
    /// The input says that the source has another meaning in this span.
    SolarWindsMarker,
    /// The source can only cause this sign.
    Watched(SamplingSigns),
}

/// Reads all sources that share one input.
#[derive(Debug)]
pub struct RateReader {
    pub input: RateInput,
    sources: Vec<(RateSource, SourceRole)>,
}

impl RateReader {
    /// Returns `None` if this value of the input says nothing about sampling.
    pub fn read(&self, value: &AttrValue) -> Option<RecordedRates> {
        let read_source = |(source, role): &(RateSource, SourceRole)| match (&self.input, *role) {
            (_, SourceRole::SolarWindsMarker) => {
                matches!(value, AttrValue::Int(_)).then(RecordedRates::solarwinds_marker)
            }
            (RateInput::SamplerType, SourceRole::Applied { .. }) => None,
            (RateInput::SamplerType, SourceRole::Watched(sign)) => {
                let is_rate_limiter = matches!(value.as_str()?, "ratelimiting" | "lowerbound");
                is_rate_limiter.then(|| RecordedRates::watched(f64::INFINITY, sign))
            }
            (_, SourceRole::Applied { rank }) => RecordedRates::applied(source, rank, value),
            (_, SourceRole::Watched(sign)) => {
                let count = source.adjusted_count(value).filter(|count| *count > 1.0)?;
                Some(RecordedRates::watched(count, sign))
            }
        };
        self.sources.iter().filter_map(read_source).reduce(RecordedRates::merge)
    }

    /// Returns the sources through which the input can change a weight.
    pub fn applied_sources(&self) -> impl Iterator<Item = &RateSource> {
        let sources = self.sources.iter();
        sources
            .filter(|(_, role)| !matches!(role, SourceRole::Watched(_)))
            .map(|(source, _)| source)
    }
}

/// Compiled [`SamplingSettings`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SamplingRules {
    compiled: Arc<CompiledRules>,
    /// If set, other weights from the trace state do not apply. Rollups store all weights, so this is no setting.
    confirmed_weights: Option<Arc<BTreeSet<u32>>>,
}

#[derive(Debug)]
struct CompiledRules {
    settings: SamplingSettings,
    readers: Vec<RateReader>,
}

impl SamplingRules {
    pub fn new(settings: SamplingSettings) -> Self {
        let mut readers = Vec::new();
        let mut rank = 0;
        for source in settings.sources.iter().filter_map(SamplingSource::applied) {
            if source.is_sample_rate() {
                let marker = RateInput::Span(SOLARWINDS_MARKER_KEY.into());
                add_source(&mut readers, marker, source, SourceRole::SolarWindsMarker);
            }
            for input in inputs(source, true) {
                add_source(&mut readers, input, source, SourceRole::Applied { rank });
                rank += 1;
            }
        }
        for (source, sign) in known_sources() {
            if !settings.sources.contains(&SamplingSource::Ignored(source.clone())) {
                for input in inputs(&source, false) {
                    add_source(&mut readers, input, &source, SourceRole::Watched(sign));
                }
            }
        }
        Self {
            compiled: Arc::new(CompiledRules { settings, readers }),
            confirmed_weights: None,
        }
    }

    /// True if weights from the trace state apply only if root spans [confirm](super::TraceStateWeights) them.
    pub fn needs_confirmation(&self) -> bool {
        let trusts_callers = SamplingSource::Applied(RateSource::UncheckedThreshold);
        !self.settings().sources.contains(&trusts_callers)
    }

    #[must_use]
    pub fn with_confirmed_weights(&self, weights: BTreeSet<u32>) -> Self {
        Self {
            compiled: self.compiled.clone(),
            confirmed_weights: Some(Arc::new(weights)),
        }
    }

    pub fn confirmed_weights(&self) -> Option<&BTreeSet<u32>> {
        self.confirmed_weights.as_deref()
    }

    pub fn settings(&self) -> &SamplingSettings {
        &self.compiled.settings
    }

    pub fn readers(&self) -> &[RateReader] {
        &self.compiled.readers
    }

    /// Returns the rates of a span from its value for each of the [readers](Self::readers).
    pub fn read(&self, values: impl IntoIterator<Item = Option<AttrValue>>) -> RecordedRates {
        let mut rates = RecordedRates::default();
        let mut has_probability = false;
        for (reader, value) in self.readers().iter().zip(values) {
            let Some(value) = value else { continue };
            match reader.input {
                RateInput::SamplerType => has_probability = is_probabilistic(&value),
                RateInput::SamplerParam if !has_probability => continue,
                _ => {}
            }
            rates = rates.merge(reader.read(&value).unwrap_or_default());
        }
        rates
    }

    /// Returns the weight of a span with these rates. It lacks the sign for the span's position.
    pub fn weight(&self, rates: &RecordedRates, trace: &TraceId) -> SamplingWeight {
        self.confirm(rates.weight(self.settings().max_weight, trace))
    }

    /// Replaces a weight that is not among the [confirmed ones](Self::with_confirmed_weights) with 1.
    pub fn confirm(&self, sampling: SamplingWeight) -> SamplingWeight {
        match self.confirmed_weights() {
            Some(confirmed) if sampling.signs.has_trace_state_weight() && !confirmed.contains(&sampling.weight) => {
                SamplingWeight {
                    weight: 1,
                    signs: sampling.signs.unconfirmed(),
                }
            }
            _ => sampling,
        }
    }

    pub fn weigh(&self, span: &Span) -> SamplingWeight {
        let values = self.readers().iter().map(|reader| match &reader.input {
            RateInput::TraceState => (!span.trace_state.is_empty()).then(|| AttrValue::from(&*span.trace_state)),
            RateInput::SamplerType => find_path(&span.attributes, SAMPLER_TYPE_KEY).cloned(),
            RateInput::SamplerParam => find_path(&span.attributes, SAMPLER_PARAM_KEY).cloned(),
            RateInput::Span(key) => find_path(&span.attributes, key).cloned(),
            RateInput::Scope(key) => find_path(&span.scope.attributes, key).cloned(),
            RateInput::Resource(key) => find_path(&span.resource.attributes, key).cloned(),
        });
        self.weight(&self.read(values), &span.trace_id)
            .with_position(span.parent_span_id.is_none())
    }
}

impl Default for SamplingRules {
    fn default() -> Self {
        static DEFAULT: LazyLock<SamplingRules> = LazyLock::new(|| SamplingRules::new(SamplingSettings::default()));
        DEFAULT.clone()
    }
}

/// Returns the inputs of a source, in order of precedence.
fn inputs(source: &RateSource, is_applied: bool) -> Vec<RateInput> {
    match source {
        RateSource::Threshold | RateSource::UncheckedThreshold | RateSource::PowerOfTwo | RateSource::Elastic => {
            vec![RateInput::TraceState]
        }
        RateSource::Jaeger => vec![RateInput::SamplerType, RateInput::SamplerParam],
        RateSource::OneIn(key) | RateSource::Probability(key) | RateSource::Percent(key) => {
            let mut inputs = vec![RateInput::Span(key.clone())];
            // Each input costs every query a lookup, and only Honeycomb's convention includes the other levels.
            if is_applied || key.eq_ignore_ascii_case("SampleRate") {
                inputs.extend([RateInput::Scope(key.clone()), RateInput::Resource(key.clone())]);
            }
            inputs
        }
    }
}

fn add_source(readers: &mut Vec<RateReader>, input: RateInput, source: &RateSource, role: SourceRole) {
    let entry = (source.clone(), role);
    match readers.iter_mut().find(|reader| reader.input == input) {
        Some(reader) => reader.sources.push(entry),
        None => readers.push(RateReader {
            input,
            sources: vec![entry],
        }),
    }
}
