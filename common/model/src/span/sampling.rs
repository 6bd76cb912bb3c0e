//! The sampling rate that a sender recorded in a span. Its inverse, the *adjusted count*, is the number of spans that
//! the span represents, and rounding that gives the span's sampling weight.
//!
//! The weight depends only on the span and on the query's [`SamplingRules`]. All stores and query languages compute
//! it in the same steps: [read](RateReader::read) each input, [merge](RecordedRates::merge) the rates, and
//! [decide](SamplingRules::weight). Rates that are not applied leave [`SamplingSigns`], which become a warning.

mod confirmation;
mod rates;
mod rules;
mod signs;
mod source;
#[cfg(test)]
mod tests;
mod trace_state;

pub use confirmation::TraceStateWeights;
pub use rates::{RecordedRates, SamplingWeight};
pub use rules::{
    DEFAULT_MAX_SAMPLING_WEIGHT, RateInput, RateReader, SAMPLER_PARAM_KEY, SAMPLER_TYPE_KEY, SamplingRules,
    SamplingSettings, is_probabilistic,
};
pub use signs::SamplingSigns;
pub use source::{InvalidSamplingSource, RateSource, SamplingSource};
pub use trace_state::sampling_threshold;
