//! Signs that the weights of a result do not match the real sampling, and the warning that they cause.

use super::source::RateSource;
use serde::{Deserialize, Serialize};
use std::ops::{BitOr, BitOrAssign};

/// The sources that cause a warning if a span records a larger count in them than its weight. Each has the bit of its
/// position, which nodes exchange and rollups store. So add new ones at the end, and raise the format of rollups.
const KNOWN_SOURCES: [&str; 19] = [
    "tracestate",
    "tracestate-p",
    "tracestate-elastic",
    "jaeger",
    // Honeycomb
    "one-in:SampleRate",
    "one-in:sampleRate",
    // Datadog
    "probability:_dd.agent_psr",
    "probability:_dd.rule_psr",
    "probability:_sample_rate",
    // Sentry
    "probability:sentry.sample_rate",
    // Azure Monitor
    "percent:microsoft.sample_rate",
    "percent:_MS.sampleRate",
    // Elastic
    "one-in:transaction.representative_count",
    // Custom samplers. The first name is the one that Tempo's manual suggests.
    "probability:X-SampleRatio",
    "probability:sampling.probability",
    "one-in:sampling.adjusted_count",
    "probability:SampleRate",
    "probability:sampleRate",
    "probability:sample_rate",
];
const FIRST_SOURCE_BIT: usize = 10;
const END_OF_SOURCE_BITS: usize = 29;
const _: () = assert!(FIRST_SOURCE_BIT + KNOWN_SOURCES.len() <= END_OF_SOURCE_BITS);

/// Returns the sources that are watched even if they are not applied, each with its sign.
pub(super) fn known_sources() -> impl Iterator<Item = (RateSource, SamplingSigns)> {
    named_signs().filter_map(|(name, sign)| Some((name.parse().ok()?, sign)))
}

fn named_signs() -> impl Iterator<Item = (&'static str, SamplingSigns)> {
    let names = KNOWN_SOURCES.into_iter().enumerate();
    names.map(|(index, name)| (name, SamplingSigns(1 << (FIRST_SOURCE_BIT + index))))
}

/// A set of observations about counted spans. That of a result is the union over its spans, so it does not depend on
/// how they are spread over blocks, rollups and nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug, Serialize, Deserialize)]
pub struct SamplingSigns(pub u32);

impl SamplingSigns {
    pub const NONE: Self = Self(0);
    pub const INCONSISTENT_THRESHOLD: Self = Self(1);
    pub const ABOVE_MAX_WEIGHT: Self = Self(1 << 1);
    /// A span counts once, because no root span [confirms](super::TraceStateWeights) its weight. Rollups never store this.
    pub const UNCONFIRMED_WEIGHT: Self = Self(1 << 2);
    pub const UNWEIGHTED_CHILD: Self = Self(1 << 3);
    /// A span with a weight above 1 counts once, because the query does not extrapolate. Rollups never store this.
    pub const NOT_EXTRAPOLATED: Self = Self(1 << END_OF_SOURCE_BITS);
    /// The attribute of an applied source has a value that is no rate in the source's unit.
    pub const INVALID_RATE: Self = Self(1 << (END_OF_SOURCE_BITS + 1));
    pub const SOLARWINDS_RATE: Self = Self(1 << (END_OF_SOURCE_BITS + 2));
    /// These say where the rate of a weighted span came from. They are kept apart, so that an application that samples
    /// whole traces does not hide another one that records its rate only on roots.
    const WEIGHTED_BY_TRACE_STATE: Self = Self(1 << 4);
    const WEIGHTED_BY_ATTRIBUTE: Self = Self(1 << 5);
    const WEIGHTED_BY_JAEGER: Self = Self(1 << 6);
    const WEIGHTED_MASK: u32 = 0b111 << 4;
    /// Each of the three signs above has a counterpart this many bits higher, which says that the span has a parent.
    const WEIGHTED_CHILD_SHIFT: u32 = 3;
    const CHILD_WEIGHTED_BY_TRACE_STATE: Self = Self(Self::WEIGHTED_BY_TRACE_STATE.0 << Self::WEIGHTED_CHILD_SHIFT);

    /// Returns the sign of a span to which `source` gives a weight above 1.
    pub(super) fn weighted_by(source: &RateSource) -> Self {
        match source {
            RateSource::Threshold | RateSource::UncheckedThreshold | RateSource::PowerOfTwo | RateSource::Elastic => {
                Self::WEIGHTED_BY_TRACE_STATE
            }
            RateSource::OneIn(_) | RateSource::Probability(_) | RateSource::Percent(_) => Self::WEIGHTED_BY_ATTRIBUTE,
            RateSource::Jaeger => Self::WEIGHTED_BY_JAEGER,
        }
    }

    /// Adds the sign for the position in its trace to the signs of one span. Together, these reveal a rate that only
    /// roots record.
    #[must_use]
    pub fn with_position(self, is_root: bool) -> Self {
        let weighted = self.0 & Self::WEIGHTED_MASK;
        if is_root {
            self
        } else if weighted == 0 {
            self | Self::UNWEIGHTED_CHILD
        } else {
            self | Self(weighted << Self::WEIGHTED_CHILD_SHIFT)
        }
    }

    pub fn has_trace_state_weight(self) -> bool {
        self.contains(Self::WEIGHTED_BY_TRACE_STATE)
    }

    /// True if the trace state has given a weight to a span with a parent.
    pub fn has_inherited_weight(self) -> bool {
        self.contains(Self::CHILD_WEIGHTED_BY_TRACE_STATE)
    }

    /// Returns the signs of one span after it has lost the weight from its trace state.
    pub(super) fn unconfirmed(self) -> Self {
        let weighted = Self::WEIGHTED_BY_TRACE_STATE | Self::CHILD_WEIGHTED_BY_TRACE_STATE;
        (Self(self.0 & !weighted.0) | Self::UNCONFIRMED_WEIGHT).with_position(!self.has_inherited_weight())
    }

    /// True if some kind of source has given weights, but so far to no span with a parent.
    pub fn has_weights_only_on_roots(self) -> bool {
        self.0 & Self::WEIGHTED_MASK & !(self.0 >> Self::WEIGHTED_CHILD_SHIFT) != 0
    }

    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the warning for a result with these signs. It is ASCII, and contains nothing from the spans.
    pub fn warning(self) -> Option<String> {
        let unapplied = named_signs().filter(|(_, sign)| self.contains(*sign));
        let unapplied: Vec<&str> = unapplied.map(|(name, _)| name).collect();
        let mut causes = Vec::new();
        if !unapplied.is_empty() {
            causes.push(format!(
                "some spans record a sampling rate that --search.samplingSources does not apply ({})",
                unapplied.join(", ")
            ));
        }
        let only_roots_are_weighted = self.has_weights_only_on_roots() && self.contains(Self::UNWEIGHTED_CHILD);
        for (applies, cause) in [
            (
                self.contains(Self::NOT_EXTRAPOLATED),
                "sampled spans count once (use extrapolate=1 in LogsQL or with(extrapolate=true) in TraceQL to count \
                 them by their sampling rate, and 0 or false to count stored spans without this warning)",
            ),
            (
                only_roots_are_weighted,
                "only root spans record a sampling rate, and the other spans count once (record it on every span, or \
                 remove its source from --search.samplingSources)",
            ),
            (
                self.contains(Self::UNCONFIRMED_WEIGHT),
                "some spans count once because no root span has the sampling rate in their trace state, so an outside \
                 caller may have set it (to trust callers, use tracestate-unchecked in --search.samplingSources)",
            ),
            (
                self.contains(Self::INCONSISTENT_THRESHOLD),
                "some spans count once because their sampling threshold contradicts the randomness of their trace \
                 (see --search.samplingSources)",
            ),
            (
                self.contains(Self::ABOVE_MAX_WEIGHT),
                "some sampling rates are not applied because they exceed --search.maxSamplingWeight",
            ),
            (
                self.contains(Self::INVALID_RATE),
                "some spans count once because their sampling rate is invalid for its source (check one-in, \
                 probability or percent in --search.samplingSources)",
            ),
            (
                self.contains(Self::SOLARWINDS_RATE),
                "some spans count once because their SampleRate is that of SolarWinds, which is not applied",
            ),
        ] {
            if applies {
                causes.push(cause.to_owned());
            }
        }
        (!causes.is_empty()).then(|| format!("numbers may differ from the real traffic: {}", causes.join("; ")))
    }
}

impl BitOr for SamplingSigns {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitOrAssign for SamplingSigns {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}
