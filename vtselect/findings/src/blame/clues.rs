//! Finds what the origins of one symptom have in common, and may share with those of other symptoms.

use super::origin::{Origin, OriginEvidence, describe_error};
use super::places::{PlaceLevel, PlaceSample};
use crate::Proportion;
use crate::details::dominant_value;
use crate::statistics::upper_median;
use crate::text::format_duration;
use common_model::span::SpanKind;
use common_plan::query::derived::{self, Outcome};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// One origin has everything in common with itself.
const MIN_ORIGINS: usize = 2;
/// The origins must be at a place more often than other requests are, with this evidence.
const MIN_PLACE_EVIDENCE: f64 = 3.0;
/// Delays count as equal if they differ by at most this fraction. Timeouts are that precise, and load is not.
const DELAY_TOLERANCE: f64 = 0.1;
/// Symptoms began together if their onsets are this close.
const MAX_ONSET_GAP: Duration = Duration::from_mins(5);
/// The limit for clues that unrelated incidents rarely have in common. A rollout can pause this long between services.
pub(crate) const MAX_SPREADING_GAP: Duration = Duration::from_mins(10);

/// Something that most origins of a symptom have in common.
#[derive(Clone, Debug)]
pub(crate) struct Clue {
    pub(crate) kind: ClueKind,
    /// Each suspect that has the clue, with the service whose span shows it
    pub(crate) witnesses: BTreeSet<(Arc<str>, Arc<str>)>,
}

/// The variants are ordered by how much they tell about the cause.
#[derive(Clone, PartialEq, PartialOrd, Debug)]
pub(crate) enum ClueKind {
    Place(PlaceLevel, Arc<str>),
    /// An error without its numbers, or the code of a refusal. `is_of_call` is true if only a caller recorded it
    Error {
        pattern: String,
        is_of_call: bool,
    },
    /// A fixed number of nanoseconds
    Delay(f64),
    /// The code of failures that have no message
    StatusCode(String),
    /// Time passes between calls and their answers
    SlowCalls,
    Backlog,
}

impl ClueKind {
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Error { pattern, .. }, Self::Error { pattern: other, .. }) => pattern == other,
            (Self::Delay(nanos), Self::Delay(other)) => is_same_delay(*nanos, *other),
            _ => self == other,
        }
    }

    /// Returns the number of suspects that must have the clue. Two unrelated incidents often have a vague one in common.
    pub(super) fn min_suspects(&self) -> usize {
        match self {
            Self::Place(..) | Self::Error { .. } | Self::Delay(_) => 2,
            Self::StatusCode(_) | Self::SlowCalls | Self::Backlog => 3,
        }
    }

    pub(super) fn max_onset_gap(&self) -> Duration {
        match self {
            // In contrast, the error of a call is the same for any peer that is down.
            Self::Place(..) | Self::Error { is_of_call: false, .. } => MAX_SPREADING_GAP,
            _ => MAX_ONSET_GAP,
        }
    }

    /// Completes "The services share …".
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Place(level, name) => format!("{} {name}", level.name()),
            Self::Error { .. } | Self::StatusCode(_) => "an error".to_owned(),
            Self::Delay(nanos) => format!("a delay of {}", format_duration(*nanos)),
            Self::SlowCalls => "a delay between caller and callee".to_owned(),
            Self::Backlog => "a backlog of messages".to_owned(),
        }
    }
}

/// Returns the clues of origins that all count as harm by `suspect`.
pub(crate) fn find_clues(suspect: &str, origins: &[&Origin<'_>], sample: &PlaceSample) -> Vec<Clue> {
    let Some(first) = origins.first().filter(|_| origins.len() >= MIN_ORIGINS) else {
        return Vec::new();
    };
    let is_dominant = |has: fn(OriginEvidence<'_>) -> bool| {
        dominant_value(origins, |origin| has(origin.evidence).then_some(())).is_some()
    };
    let places = PlaceLevel::ALL.map(|level| common_place(level, origins, sample));
    let others = [
        common_error(origins),
        common_delay(origins),
        is_dominant(|evidence| matches!(evidence, OriginEvidence::Delay { is_in_call: true, .. }))
            .then_some(ClueKind::SlowCalls),
        is_dominant(|evidence| matches!(evidence, OriginEvidence::Backlog)).then_some(ClueKind::Backlog),
    ];
    let witnesses = BTreeSet::from([(suspect.into(), first.span.service_name().into())]);
    let to_clue = |kind| Clue {
        kind,
        witnesses: witnesses.clone(),
    };
    places.into_iter().chain(others).flatten().map(to_clue).collect()
}

fn common_place(level: PlaceLevel, origins: &[&Origin<'_>], sample: &PlaceSample) -> Option<ClueKind> {
    let name = dominant_value(origins, |origin| level.of(origin.span))?;
    let is_there = |origin: &&Origin<'_>| Proportion::single(level.of(origin.span).as_ref() == Some(&name), 1.0);
    let there: Proportion = origins.iter().map(is_there).sum();
    let is_telling = there.evidence_above(sample.share(level, &name)) >= MIN_PLACE_EVIDENCE;
    is_telling.then(|| ClueKind::Place(level, name.into()))
}

fn common_error(origins: &[&Origin<'_>]) -> Option<ClueKind> {
    let (pattern, is_only_code, is_of_call) = dominant_value(origins, |origin| {
        let OriginEvidence::Error(span) = origin.evidence else {
            return None;
        };
        let error = describe_error(span)?;
        let is_only_code = Outcome::of(span) == Outcome::Failed && derived::status_code(span).as_ref() == Some(&error);
        Some((
            derived::error_pattern(&error),
            is_only_code,
            span.kind == SpanKind::CLIENT,
        ))
    })?;
    Some(if is_only_code {
        ClueKind::StatusCode(pattern)
    } else {
        ClueKind::Error { pattern, is_of_call }
    })
}

fn common_delay(origins: &[&Origin<'_>]) -> Option<ClueKind> {
    let delay_of = |origin: &Origin<'_>| match origin.evidence {
        OriginEvidence::Delay { nanos, .. } => Some(nanos),
        _ => None,
    };
    let median = upper_median(origins.iter().filter_map(|origin| delay_of(origin)), f64::total_cmp)?;
    dominant_value(origins, |origin| is_same_delay(delay_of(origin)?, median).then_some(()))?;
    Some(ClueKind::Delay(median))
}

fn is_same_delay(a: f64, b: f64) -> bool {
    (a - b).abs() <= DELAY_TOLERANCE * a.max(b)
}
