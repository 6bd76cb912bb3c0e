//! The places in which senders record a sampling rate, under the names that `--search.samplingSources` has for them.

use super::trace_state;
use crate::value::AttrValue;
use derive_more::Display;
use serde::{Deserialize, Serialize};
use std::str::FromStr;
use std::sync::Arc;

/// One way to record a sampling rate. Rollups store this type, so new variants go last.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Display)]
pub enum RateSource {
    /// OpenTelemetry's `ot=th:`. A large weight must be consistent with the trace's randomness.
    #[display("tracestate")]
    Threshold,
    /// Trusts callers. It also turns off the [confirmation](super::TraceStateWeights) of the other trace state sources.
    #[display("tracestate-unchecked")]
    UncheckedThreshold,
    /// `ot=p:`, from an earlier draft of OpenTelemetry's specification.
    #[display("tracestate-p")]
    PowerOfTwo,
    /// `es=s:`, from Elastic's agents.
    #[display("tracestate-elastic")]
    Elastic,
    /// `sampler.param`, if `sampler.type` says that it is a probability.
    #[display("jaeger")]
    Jaeger,
    /// An attribute in which 20 means one in 20.
    #[display("one-in:{_0}")]
    OneIn(Arc<str>),
    /// An attribute in which 0.05 means one in 20.
    #[display("probability:{_0}")]
    Probability(Arc<str>),
    /// An attribute in which 5 means one in 20.
    #[display("percent:{_0}")]
    Percent(Arc<str>),
}

impl RateSource {
    /// Returns the adjusted count for a value of this source's attribute or trace state, if it is valid.
    pub(super) fn adjusted_count(&self, value: &AttrValue) -> Option<f64> {
        let invert = |probability: f64| (probability > 0.0 && probability <= 1.0).then(|| probability.recip());
        match self {
            Self::Threshold | Self::UncheckedThreshold => {
                trace_state::sampling_threshold(value.as_str()?).map(trace_state::adjusted_count)
            }
            Self::PowerOfTwo => {
                let exponent: u8 = trace_state::field(value.as_str()?, "ot=", "p:")?.parse().ok()?;
                // 63 marks a span that was not kept by chance.
                (exponent < 63).then(|| (1u64 << exponent) as f64)
            }
            Self::Elastic => invert(trace_state::field(value.as_str()?, "es=", "s:")?.parse().ok()?),
            Self::OneIn(_) => number(value).filter(|count| count.is_finite() && *count >= 1.0),
            Self::Jaeger | Self::Probability(_) => invert(number(value)?),
            Self::Percent(_) => invert(number(value)? / 100.0),
        }
    }

    pub(super) fn is_sample_rate(&self) -> bool {
        matches!(self, Self::OneIn(key) if &**key == "SampleRate")
    }

    /// True if a value without an [adjusted count](Self::adjusted_count) was meant to be a rate. A trace state has other
    /// uses, and senders write zero for a span that they did not sample by chance.
    pub(super) fn is_invalid_rate(&self, value: &AttrValue) -> bool {
        let is_attribute = matches!(self, Self::OneIn(_) | Self::Probability(_) | Self::Percent(_));
        // The storage engine does not read columns of other types, and the sign must not depend on the query's path.
        let is_readable = matches!(value, AttrValue::Int(_) | AttrValue::Double(_) | AttrValue::Str(_));
        is_attribute && is_readable && number(value) != Some(0.0)
    }
}

/// Zipkin's tags and attributes from environment variables are always strings.
fn number(value: &AttrValue) -> Option<f64> {
    match value {
        AttrValue::Int(number) => Some(*number as f64),
        AttrValue::Double(number) => Some(*number),
        AttrValue::Str(text) => text.parse().ok(),
        _ => None,
    }
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidSamplingSource {
    #[error(
        "expected one-in:ATTRIBUTE, probability:ATTRIBUTE, percent:ATTRIBUTE, tracestate, tracestate-unchecked, \
         tracestate-p, tracestate-elastic, jaeger or ignore:SOURCE, got {0:?}"
    )]
    Unknown(String),
    #[error(
        "legacy was removed: use tracestate-unchecked,jaeger,one-in:sampleRate,one-in:SampleRate with \
         --search.maxSamplingWeight=1000000"
    )]
    Legacy,
}

impl FromStr for RateSource {
    type Err = InvalidSamplingSource;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let with_key = text.split_once(':').filter(|(_, key)| !key.is_empty());
        Ok(match (text, with_key) {
            ("tracestate", _) => Self::Threshold,
            ("tracestate-unchecked", _) => Self::UncheckedThreshold,
            ("tracestate-p", _) => Self::PowerOfTwo,
            ("tracestate-elastic", _) => Self::Elastic,
            ("jaeger", _) => Self::Jaeger,
            (_, Some(("one-in", key))) => Self::OneIn(key.into()),
            (_, Some(("probability", key))) => Self::Probability(key.into()),
            (_, Some(("percent", key))) => Self::Percent(key.into()),
            ("legacy", _) => return Err(InvalidSamplingSource::Legacy),
            _ => return Err(InvalidSamplingSource::Unknown(text.to_owned())),
        })
    }
}

/// One entry of `--search.samplingSources`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, Display)]
pub enum SamplingSource {
    Applied(RateSource),
    /// The source causes no warning.
    #[display("ignore:{_0}")]
    Ignored(RateSource),
    /// Occurs only in the settings of stored rollups. No query has it, so none uses their weights.
    #[display("legacy")]
    Legacy,
}

impl SamplingSource {
    /// As in Honeycomb, the attribute comes first: it is set by a sampler that runs after the SDK's.
    pub fn defaults() -> Vec<Self> {
        vec![
            Self::Applied(RateSource::OneIn("SampleRate".into())),
            Self::Applied(RateSource::Threshold),
        ]
    }

    pub(super) fn applied(&self) -> Option<&RateSource> {
        match self {
            Self::Applied(source) => Some(source),
            Self::Ignored(_) | Self::Legacy => None,
        }
    }
}

impl FromStr for SamplingSource {
    type Err = InvalidSamplingSource;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        match text.strip_prefix("ignore:") {
            Some(source) => source.parse().map(Self::Ignored),
            None => text.parse().map(Self::Applied),
        }
    }
}
