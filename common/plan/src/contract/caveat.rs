//! The reasons why a result may differ from what its reader expects.

/// One such reason, with an explanation that is safe to show to the client of the query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caveat {
    pub reason: CaveatReason,
    pub message: String,
}

/// The kinds of caveats, most serious first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CaveatReason {
    /// Some data could not be read. A retry may return more.
    Partial,
    /// A trace was too large to return or evaluate in full.
    TruncatedTrace,
    /// A limit has cut the result, or the work behind it.
    LimitReached,
    /// The result omits data for a reason that a retry would not change.
    OmittedData,
    /// Some spans may count more than once.
    DoubleCounting,
    /// Spans or calls may count twice, by a heuristic or after a failover. Clients see it as [`Self::DoubleCounting`],
    /// but it fails no query, because the result is usually exact.
    SuspectedDuplicates,
    /// The result depends on parts of traces that are not stored, or were not searched for.
    IncompleteTrace,
    /// Numbers are estimated from a sample of the stored traces. The message states their error.
    TraceSample,
    /// Matching spans ended in the time range, but do not count because they started earlier.
    LongSpans,
    /// A part of the request cannot match or take effect.
    NoEffect,
    /// The query may not mean what its author expects.
    Interpretation,
    /// See [`Estimate::Downsampled`].
    Downsampled,
    /// See [`Estimate::Sampled`].
    Sampled,
    /// The weights of the counted spans may not match the sampling of their senders.
    SamplingWeights,
}

impl CaveatReason {
    /// One reason for each name.
    const ALL: [Self; 13] = [
        Self::Partial,
        Self::TruncatedTrace,
        Self::LimitReached,
        Self::OmittedData,
        Self::DoubleCounting,
        Self::IncompleteTrace,
        Self::TraceSample,
        Self::LongSpans,
        Self::NoEffect,
        Self::Interpretation,
        Self::Downsampled,
        Self::Sampled,
        Self::SamplingWeights,
    ];

    /// Clients and other nodes match these names, so they must not change.
    pub fn name(self) -> &'static str {
        match self {
            Self::Partial => "partial",
            Self::TruncatedTrace => "truncated_trace",
            Self::LimitReached => "limit_reached",
            Self::OmittedData => "omitted_data",
            Self::DoubleCounting | Self::SuspectedDuplicates => "double_counting",
            Self::IncompleteTrace => "incomplete_trace",
            Self::TraceSample => "trace_sample",
            Self::LongSpans => "long_spans",
            Self::NoEffect => "no_effect",
            Self::Interpretation => "interpretation",
            Self::Downsampled => "downsampled",
            Self::Sampled => "sampled",
            Self::SamplingWeights => "sampling_weights",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.name() == name)
    }
}

/// A caveat that says why numbers are estimates. It has a fixed message, so it is cheap to add for every span.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Estimate {
    /// Spans of a downsampled partition were counted.
    Downsampled,
    /// Spans were counted by the sampling rate that their senders recorded.
    Sampled,
    /// Only a sample of the links between messages was followed.
    SampledLinks,
}

impl Estimate {
    pub(super) const ALL: [Self; 3] = [Self::Downsampled, Self::Sampled, Self::SampledLinks];

    pub(super) fn bit(self) -> u32 {
        1 << self as u32
    }

    pub(super) fn to_caveat(self) -> Caveat {
        let (reason, message) = match self {
            Self::Downsampled => (
                CaveatReason::Downsampled,
                "the time range includes downsampled data: numbers are estimated from the retained traces",
            ),
            Self::Sampled => (
                CaveatReason::Sampled,
                "some spans were sampled: numbers are estimated from their sampling rates",
            ),
            Self::SampledLinks => (
                CaveatReason::LimitReached,
                "the number of message links exceeds --search.maxLinks: values for the busiest services are estimated. \
                 A small --search.maxMemoryPerQuery lowers that limit",
            ),
        };
        let message = message.to_owned();
        Caveat { reason, message }
    }
}
