//! Decides the weight of a span from the rates that it records.
//!
//! A rate is expressed as an *adjusted count*: 10 if one span in ten was kept. A span can record several rates, and
//! two of them matter. The [`AppliedRate`] gives the weight. The largest [`UnappliedRate`] can only leave a *sign*,
//! which becomes a warning that the weight may be too low.

use super::signs::SamplingSigns;
use super::source::RateSource;
use super::trace_state::Consistency;
use crate::ids::TraceId;
use crate::span::weight::MAX_WEIGHT;
use crate::value::AttrValue;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// SDKs copy the trace state from their callers, so a threshold is believed without a check only up to this weight.
/// Checking all would reject the samplers that decide by a hash of the trace id.
const MAX_UNCHECKED_WEIGHT: f64 = 100.0;

/// Two counts within this ratio are the same rate, recorded with different precision.
const SAME_RATE_RATIO: f64 = 1.01;

/// The least sampling that counts as different from none: just above [`SAME_RATE_RATIO`].
const MIN_NOTICEABLE_COUNT: f64 = 1.02;

/// An adjusted count within this relative distance of an integer is that integer. Samplers round thresholds to four
/// significant hexadecimal digits, so that one in ten arrives as 9.9994.
const INTEGER_TOLERANCE: f64 = 2e-4;

/// Makes rounding independent of [`TraceId::hash`], which selects slots and downsampled traces, and of the raw bits of
/// the id, by which SDKs sample. Stored rollups depend on it, so it must not change.
const ROUNDING_SEED: u64 = 0x7361_6d70_6c69_6e67;

/// The number of spans that one span represents because its sender sampled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SamplingWeight {
    pub weight: u32,
    pub signs: SamplingSigns,
}

impl SamplingWeight {
    pub const ONE: Self = Self {
        weight: 1,
        signs: SamplingSigns::NONE,
    };

    /// Adds the [sign for the span's position](SamplingSigns::with_position).
    #[must_use]
    pub fn with_position(mut self, is_root: bool) -> Self {
        self.signs = self.signs.with_position(is_root);
        self
    }
}

/// A rate from a source that is configured to give spans a weight.
#[derive(Clone, Copy, PartialEq, Debug)]
struct AppliedRate {
    count: f64,
    /// The precedence of the source. The lowest rank wins.
    rank: u32,
    /// The sign of a span that this source gives a weight.
    sign: SamplingSigns,
    consistency: Consistency,
    /// True if the source is the attribute that both Honeycomb and SolarWinds use.
    is_sample_rate: bool,
}

impl Default for AppliedRate {
    /// No sampling, at a rank that every source beats.
    fn default() -> Self {
        Self {
            count: 1.0,
            rank: u32::MAX,
            sign: SamplingSigns::NONE,
            consistency: Consistency::Known(true),
            is_sample_rate: false,
        }
    }
}

/// Evidence of sampling that does not change the weight.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
enum UnappliedRate {
    #[default]
    Absent,
    /// A source that would be applied has a value that is not a valid rate.
    Invalid,
    /// A rate from a source that is only watched for warnings.
    Watched { count: f64, sign: SamplingSigns },
}

impl UnappliedRate {
    /// Returns the adjusted count that the evidence suggests, for comparison with other rates.
    fn suggested_count(self) -> f64 {
        match self {
            Self::Absent => 1.0,
            // The span was probably sampled, at an unknown rate. Assuming the least means that the sign appears only if
            // no other source shows sampling.
            Self::Invalid => MIN_NOTICEABLE_COUNT,
            Self::Watched { count, .. } => count,
        }
    }

    fn sign(self) -> SamplingSigns {
        match self {
            Self::Absent => SamplingSigns::NONE,
            Self::Invalid => SamplingSigns::INVALID_RATE,
            Self::Watched { sign, .. } => sign,
        }
    }
}

/// The rates in some inputs of one span.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct RecordedRates {
    applied: AppliedRate,
    unapplied: UnappliedRate,
    has_solarwinds_marker: bool,
}

impl RecordedRates {
    /// Reads the value of an applied source. Returns `None` if it says nothing about sampling.
    pub(super) fn applied(source: &RateSource, rank: u32, value: &AttrValue) -> Option<Self> {
        let Some(count) = source.adjusted_count(value) else {
            let invalid = Self {
                unapplied: UnappliedRate::Invalid,
                ..Self::default()
            };
            return source.is_invalid_rate(value).then_some(invalid);
        };
        let consistency = if *source == RateSource::Threshold && count.round() > MAX_UNCHECKED_WEIGHT {
            Consistency::from_trace_state(value.as_str()?)
        } else {
            Consistency::Known(true)
        };
        let applied = AppliedRate {
            count,
            rank,
            sign: SamplingSigns::weighted_by(source),
            consistency,
            is_sample_rate: source.is_sample_rate(),
        };
        Some(Self {
            applied,
            ..Self::default()
        })
    }

    pub(super) fn solarwinds_marker() -> Self {
        Self {
            has_solarwinds_marker: true,
            ..Self::default()
        }
    }

    pub(super) fn watched(count: f64, sign: SamplingSigns) -> Self {
        Self {
            unapplied: UnappliedRate::Watched { count, sign },
            ..Self::default()
        }
    }

    /// Adds the rates of a later input. In a tie, the earlier input wins.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        if other.applied.rank < self.applied.rank {
            self.applied = other.applied;
        }
        if other.unapplied.suggested_count() > self.unapplied.suggested_count() {
            self.unapplied = other.unapplied;
        }
        self.has_solarwinds_marker |= other.has_solarwinds_marker;
        self
    }

    /// False if the weight is [`SamplingWeight::ONE`].
    pub fn shows_sampling(&self) -> bool {
        self.applied.count > 1.0 || self.unapplied.suggested_count() > 1.0
    }

    /// False if the weight is the same for every trace id.
    pub fn needs_trace_id(&self) -> bool {
        matches!(self.applied.consistency, Consistency::DependsOnId(_)) || exact_weight(self.applied.count).is_none()
    }

    /// Returns the weight before rounding, and the signs.
    pub fn adjusted_count(&self, max_weight: u32, trace: &TraceId) -> (f64, SamplingSigns) {
        let mut signs = SamplingSigns::NONE;
        if self.unapplied.suggested_count() > self.applied.count * SAME_RATE_RATIO {
            signs |= self.unapplied.sign();
        }
        if self.applied.is_sample_rate && self.has_solarwinds_marker && self.applied.count > 1.0 {
            return (1.0, signs | SamplingSigns::SOLARWINDS_RATE);
        }
        if !self.applied.consistency.holds_for(trace) {
            return (1.0, signs | SamplingSigns::INCONSISTENT_THRESHOLD);
        }
        let max_count = f64::from(max_weight);
        if self.applied.count > max_count * (1.0 + INTEGER_TOLERANCE) {
            // Such a rate is more often forged, or no sampling rate, than real, so capping it would still distort the
            // result. With the highest limit, the operator trusts all rates.
            let count = if max_weight == MAX_WEIGHT { max_count } else { 1.0 };
            return (count, signs | SamplingSigns::ABOVE_MAX_WEIGHT);
        }
        (self.applied.count.min(max_count), signs)
    }

    pub(super) fn weight(&self, max_weight: u32, trace: &TraceId) -> SamplingWeight {
        let (count, mut signs) = self.adjusted_count(max_weight, trace);
        let weight = rounded_weight(count, trace);
        if weight > 1 {
            signs |= self.applied.sign;
        }
        SamplingWeight { weight, signs }
    }
}

/// Returns the weight for an adjusted count, or `None` if the count is fractional and needs [`rounded_weight`].
fn exact_weight(count: f64) -> Option<u32> {
    let count = count.clamp(1.0, f64::from(MAX_WEIGHT));
    let nearest = count.round();
    ((count - nearest).abs() <= count * INTEGER_TOLERANCE).then_some(nearest as u32)
}

/// Returns the weight for an adjusted count. A fractional count is rounded up for a share of the traces that equals its
/// fraction, so the result is deterministic and sums have no bias.
pub(super) fn rounded_weight(count: f64, trace: &TraceId) -> u32 {
    exact_weight(count).unwrap_or_else(|| {
        let uniform = (xxh3_64_with_seed(&trace.0, ROUNDING_SEED) >> 32) as f64 / (1u64 << 32) as f64;
        count as u32 + u32::from(uniform < count.fract())
    })
}
