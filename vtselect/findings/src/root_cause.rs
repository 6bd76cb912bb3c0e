//! Root cause analysis: separates root causes from impacted callers, which are slow or fail only because of what they
//! call. Names and onset times are not enough to decide this, so a few affected traces of each candidate are inspected.
//! Failures are followed by `blame`, as in alerts and in the trace view.

use super::details::{add_example_details, dominant_value};
use super::detector::AnomalyCandidate;
use super::example_traces::ExampleTraces;
use super::{AnomalySymptom, CallCountIncrease, SpanOperation};
use common_model::span::{Span, SpanKind};
use common_plan::contract::QueryError;
use common_plan::query::derived::{self, Outcome};
use common_plan::schedule::maybe_yield;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A candidate is an impacted caller if other candidates explain this fraction of the spans that its change added.
const MIN_EXPLAINED_FRACTION: f64 = 0.6;
/// Descendants explain a slow span if they account for this fraction of its excess duration.
const MIN_EXCESS_TIME_FRACTION: f64 = 0.5;
/// An impacted caller is attributed to every root cause that explains this fraction of its spans.
const MIN_ATTRIBUTED_FRACTION: f64 = 0.2;
/// Timeouts are rarely shorter, so a slowdown does not explain a span that fails sooner.
const MIN_TIMEOUT_NANOS: u64 = 100_000_000;

/// Returns the root causes, each with its impacted callers.
pub(super) fn find_root_causes(
    mut candidates: Vec<AnomalyCandidate>,
    traces: &ExampleTraces<'_>,
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    candidates.retain(|candidate| !relays_unwanted_requests(candidate, traces));
    discard_repeated_failures(&mut candidates, traces);
    candidates
        .iter_mut()
        .for_each(|candidate| add_example_details(candidate, traces));
    let mut blames = Vec::with_capacity(candidates.len());
    for candidate in &candidates {
        maybe_yield()?;
        blames.push(assign_blame(candidate, &candidates, traces));
    }
    let mut causes: Vec<AnomalyCandidate> = Vec::new();
    for (index, candidate) in candidates.iter().enumerate() {
        if is_root_cause(index, &blames) {
            let with_blames = candidates.iter().zip(&blames);
            let impacted_callers = with_blames.filter_map(|(caller, blamed)| Some((caller, *blamed.get(&index)?)));
            causes.push(attach_impacted_callers(candidate.clone(), impacted_callers));
        }
    }
    Ok(fold_repeated_calls(causes))
}

/// True if a candidate's calls only relay the requests of a scanner or a misbehaving client. By convention, a call fails
/// if it is refused, but that is no more harm than the refusal itself.
fn relays_unwanted_requests(candidate: &AnomalyCandidate, traces: &ExampleTraces<'_>) -> bool {
    let relays_refusal = |call: &Span| {
        let mut callers = std::iter::successors(traces.parent_of(call), |span| traces.parent_of(span));
        let request = callers.find(|span| span.kind == SpanKind::SERVER)?;
        let is_refused = |span: &Span| Outcome::of(span) == Outcome::Refused;
        (call.kind == SpanKind::CLIENT
            && is_refused(request)
            && derived::status_code(call) == derived::status_code(request))
        .then_some(())
    };
    candidate.is_additional_traffic && dominant_value(&traces.examples(candidate), relays_refusal).is_some()
}

/// Discards the failures of spans that only repeat those of their parents, so that the parents are examined instead.
fn discard_repeated_failures(candidates: &mut Vec<AnomalyCandidate>, traces: &ExampleTraces<'_>) {
    let is_failing = |candidate: &AnomalyCandidate| candidate.finding.symptom == AnomalySymptom::Failing;
    let repeats_parent = |candidate: &mut AnomalyCandidate| {
        let examples = traces.examples(candidate);
        let repeating = examples.iter().filter(|span| traces.repeats_failure_of_parent(span));
        is_failing(candidate) && 2 * repeating.count() > examples.len()
    };
    let mut repeating: Vec<AnomalyCandidate> = candidates.extract_if(.., repeats_parent).collect();
    // The parents may have too many other failures to show the change.
    repeating.retain(|child| {
        !candidates.iter().any(|parent| {
            is_failing(parent)
                && parent.finding.operation.service == child.finding.operation.service
                && parent.overlaps(child)
        })
    });
    candidates.extend(repeating);
}

/// True if a candidate's spans are slow, or time out, because of the time that they lose in `service` or in the hops
/// into and out of it.
pub(super) fn service_explains(service: &str, candidate: &AnomalyCandidate, traces: &ExampleTraces<'_>) -> bool {
    let baseline = match candidate.finding.symptom {
        AnomalySymptom::Slower => candidate.finding.baseline,
        // A failure has its own cause, unless a call timed out.
        AnomalySymptom::Failing if candidate.finding.operation.kind == SpanKind::CLIENT => 0.0,
        _ => return false,
    };
    let examples = traces.examples(candidate);
    let explained = examples.iter().filter(|span| {
        let waited_for = traces.blocking_descendants(span).into_iter().chain([**span]);
        let time: f64 = waited_for.map(|span| traces.time_attributed_to(service, span)).sum();
        (candidate.finding.symptom == AnomalySymptom::Slower || may_have_timed_out(span))
            && time > MIN_EXCESS_TIME_FRACTION * (span.duration_nanos() as f64 - baseline).max(0.0)
    });
    explained.count() as f64 > MIN_EXPLAINED_FRACTION * candidate.added_share() * examples.len() as f64
}

pub(super) fn may_have_timed_out(span: &Span) -> bool {
    span.duration_nanos() >= MIN_TIMEOUT_NANOS
}

/// Adds the impacted callers to `cause`. Each comes with the fraction of its spans that the cause explains.
fn attach_impacted_callers<'s>(
    mut cause: AnomalyCandidate,
    impacted_callers: impl Iterator<Item = (&'s AnomalyCandidate, f64)>,
) -> AnomalyCandidate {
    // A request passes through several services, but through one operation of each. The service with the largest sum is
    // thus the one at which the requests enter, and none of them is counted twice.
    let mut impact_by_service: BTreeMap<Arc<str>, f64> = BTreeMap::new();
    let mut add_impact = |candidate: &AnomalyCandidate, fraction: f64| {
        let operation = &candidate.finding.operation;
        if operation.is_request() {
            *impact_by_service.entry(operation.service.clone()).or_default() += candidate.impact * fraction;
        }
    };
    add_impact(&cause, 1.0);
    for (caller, fraction) in impacted_callers.filter(|(_, fraction)| *fraction >= MIN_ATTRIBUTED_FRACTION) {
        cause.finding.is_confirmed |= caller.finding.is_confirmed && fraction >= MIN_EXPLAINED_FRACTION;
        add_impact(caller, fraction);
        cause.finding.add_impacted_caller(&caller.finding.operation);
    }
    // The impact of a call that fails and is retried is the slowdown of its request.
    let request_impact = impact_by_service.into_values().reduce(f64::max);
    cause.impact = request_impact.unwrap_or(cause.impact);
    cause.affects_requests = request_impact.is_some();
    cause
}

/// Maps the index of another candidate to the fraction of an impacted caller's examples that it explains. Empty if the
/// candidate is not an impacted caller.
type BlameByCandidate = BTreeMap<usize, f64>;

/// True if the candidate at `index` is a root cause. Services may call each other, so a candidate that only blames
/// candidates that blame others in turn remains a root cause. Otherwise an anomaly could go unreported.
fn is_root_cause(index: usize, blames: &[BlameByCandidate]) -> bool {
    let blames_nobody = |index: usize| blames.get(index).is_none_or(BlameByCandidate::is_empty);
    let mut blamed = blames.get(index).into_iter().flatten();
    !blamed.any(|(other, fraction)| *fraction >= MIN_ATTRIBUTED_FRACTION && blames_nobody(*other))
}

fn assign_blame(
    candidate: &AnomalyCandidate,
    all: &[AnomalyCandidate],
    traces: &ExampleTraces<'_>,
) -> BlameByCandidate {
    let examples = traces.examples(candidate);
    let mut blames = BlameByCandidate::new();
    let mut explained = 0.0;
    let example_weight = 1.0 / examples.len().max(1) as f64;
    for span in examples {
        let descendants = traces.blocking_descendants(span);
        let causes = if candidate.finding.symptom.is_rejection() {
            traces.causes_of_failure(span)
        } else {
            Vec::new()
        };
        let others = all.iter().enumerate().filter(|(_, other)| other.overlaps(candidate));
        let blamed: Vec<usize> = others
            .filter(|(_, other)| explains(other, candidate, span, &descendants, &causes))
            .map(|(index, _)| index)
            .collect();
        explained += if blamed.is_empty() { 0.0 } else { example_weight };
        for index in blamed {
            *blames.entry(index).or_default() += example_weight;
        }
    }
    if explained < MIN_EXPLAINED_FRACTION * candidate.added_share() {
        blames.clear();
    }
    blames
}

/// True if `span` is affected by `candidate` because the span itself or its descendants are affected by `other`.
/// `causes` are the descendants to which its failure can be followed.
fn explains(
    other: &AnomalyCandidate,
    candidate: &AnomalyCandidate,
    span: &Span,
    descendants: &[&Span],
    causes: &[&Span],
) -> bool {
    let finding = &candidate.finding;
    let other_finding = &other.finding;
    let is_affected = |span: &Span| {
        other_finding.operation.matches(span)
            && match other_finding.symptom {
                AnomalySymptom::Failing => derived::is_failed(span),
                AnomalySymptom::Refused => Outcome::of(span) == Outcome::Refused,
                AnomalySymptom::Slower => span.duration_nanos() > other_finding.threshold,
                _ => false,
            }
    };
    if finding.operation.intersects(&other_finding.operation) {
        // Calls that time out are both failed and slow.
        return (finding.symptom, other_finding.symptom) == (AnomalySymptom::Slower, AnomalySymptom::Failing)
            && is_affected(span);
    }
    let affected = descendants.iter().filter(|span| is_affected(span));
    let time = affected.map(|span| span.duration_nanos() as f64).sum::<f64>();
    let duration = span.duration_nanos() as f64;
    match (finding.symptom, other_finding.symptom) {
        (own, other) if own.is_rejection() && other.is_rejection() => causes.iter().any(|cause| is_affected(cause)),
        (AnomalySymptom::Failing, _) => may_have_timed_out(span) && time > MIN_EXCESS_TIME_FRACTION * duration,
        (AnomalySymptom::Slower, _) => time > MIN_EXCESS_TIME_FRACTION * (duration - finding.baseline).max(0.0),
        _ => false,
    }
}

/// Folds each repeated-calls anomaly into the root cause that it belongs to: the same calls failing, or their caller
/// being slow.
fn fold_repeated_calls(causes: Vec<AnomalyCandidate>) -> Vec<AnomalyCandidate> {
    let owner = |calls: &AnomalyCandidate| {
        let find_cause = |operation: Option<&SpanOperation>, symptom| {
            causes.iter().position(|cause| {
                (Some(&cause.finding.operation), cause.finding.symptom) == (operation, symptom) && cause.overlaps(calls)
            })
        };
        let owner = find_cause(Some(&calls.finding.operation), AnomalySymptom::Failing)
            .or(find_cause(calls.caller.as_ref(), AnomalySymptom::Slower));
        owner.filter(|_| calls.finding.symptom == AnomalySymptom::Repeated)
    };
    let owners: Vec<Option<usize>> = causes.iter().map(owner).collect();
    let mut causes: Vec<Option<AnomalyCandidate>> = causes.into_iter().map(Some).collect();
    for (index, owner) in owners.into_iter().enumerate() {
        let Some([calls, Some(owner)]) = owner.and_then(|owner| causes.get_disjoint_mut([index, owner]).ok()) else {
            continue;
        };
        if let Some(AnomalyCandidate { finding, .. }) = calls.take_if(|_| owner.finding.repeated_calls.is_none()) {
            owner.finding.is_confirmed |= finding.is_confirmed;
            owner.finding.statement = owner.finding.statement.take().or(finding.statement);
            owner.finding.repeated_calls = Some(CallCountIncrease {
                operation: finding.operation,
                current: finding.current,
                baseline: finding.baseline,
            });
        }
    }
    causes.into_iter().flatten().collect()
}
