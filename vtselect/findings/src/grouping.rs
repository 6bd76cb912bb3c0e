//! Groups the anomalies that began together and share a cause into one finding, and ranks the findings.

use super::AnomalySymptom;
use super::blame::{Clue, ClueKind, Origin, PlaceLevel, PlaceSample, find_clues, find_shared_causes};
use super::detector::AnomalyCandidate;
use super::example_traces::ExampleTraces;
use super::root_cause::service_explains;
use super::statistics::lower_median;
use super::time_steps::NANOS_PER_MINUTE;
use common_plan::contract::QueryError;
use common_plan::schedule::maybe_yield;

/// Onsets count as the same if they differ by this much, or by this fraction of the duration. The sample of traces is
/// sparser in older data.
const MAX_ONSET_DIFFERENCE_NANOS: u64 = 5 * NANOS_PER_MINUTE;
const MAX_ONSET_DIFFERENCE_FRACTION: f64 = 0.25;
/// An unconfirmed anomaly is only offered as the best guess if it affects this fraction of the spans.
const MIN_BEST_GUESS_FRACTION: f64 = 2.0 / 3.0;
/// Slowdowns that add this much time, and this many times as much as the median one on their host, have a cause of their
/// own. Waiting for a core takes tens of milliseconds.
const MIN_OWN_CAUSE_NANOS: f64 = 250e6;
const MIN_OWN_CAUSE_FACTOR: f64 = 5.0;
/// An impact that reaches this fraction of the highest counts as about equal to it.
const COMPARABLE_IMPACT_FRACTION: f64 = 0.5;

/// An anomaly that was found in the call graph.
pub(super) struct ServiceAnomaly {
    pub(super) candidate: AnomalyCandidate,
    /// True if its spans match the query's filter. Otherwise it is only reported as the cause of another anomaly
    pub(super) is_in_scope: bool,
}

/// Returns one candidate per incident, most important first. `causes` are the root causes among the operations.
pub(super) fn group_into_incidents(
    mut causes: Vec<AnomalyCandidate>,
    anomalies: Vec<ServiceAnomaly>,
    traces: &ExampleTraces<'_>,
    places: &PlaceSample,
) -> Result<Vec<AnomalyCandidate>, QueryError> {
    let mut members = Vec::new();
    let mut guesses = Vec::new();
    let mut explained = Vec::new();
    for mut anomaly in anomalies {
        maybe_yield()?;
        let service = &mut anomaly.candidate;
        let symptoms: Vec<AnomalyCandidate> = causes
            .extract_if(.., |cause| is_symptom_of(cause, service, traces))
            .collect();
        service.finding.is_confirmed |= symptoms.iter().any(|symptom| symptom.finding.is_confirmed);
        let is_needed = !symptoms.is_empty() || anomaly.is_in_scope && service.finding.is_confirmed;
        for mut symptom in symptoms {
            symptom.finding.suspect = service.finding.suspect.clone();
            explained.push(symptom);
        }
        if is_needed {
            members.push(anomaly.candidate);
        } else if anomaly.is_in_scope {
            guesses.push(anomaly.candidate);
        }
    }
    members.extend(explained.into_iter().chain(causes));
    if members.iter().all(|member| member.change.has_ended) {
        let mut guesses = guesses.into_iter();
        members.extend(guesses.find(|guess| guess.finding.affected.fraction() >= MIN_BEST_GUESS_FRACTION));
    }
    blame_backlogs(&mut members);
    rank(&mut members);
    let groups = group_related(members, share_cause);
    let mut incidents: Vec<AnomalyCandidate> = groups.into_iter().filter_map(merge_group).collect();
    rank(&mut incidents);
    let mut incidents = merge_by_host(incidents);
    rank(&mut incidents);
    Ok(merge_shared_causes(incidents, traces, places))
}

/// Merges each set of ongoing incidents with a shared cause, at the rank of its first one. `incidents` are ranked.
fn merge_shared_causes(
    incidents: Vec<AnomalyCandidate>,
    traces: &ExampleTraces<'_>,
    places: &PlaceSample,
) -> Vec<AnomalyCandidate> {
    let clues = Vec::from_iter(incidents.iter().map(|incident| clues_of(incident, traces, places)));
    let onsets = incidents.iter().map(|incident| incident.finding.since);
    let symptoms = Vec::from_iter(onsets.zip(clues.iter().map(Vec::as_slice)));
    let mut incidents = Vec::from_iter(incidents.into_iter().map(Some));
    for shared in find_shared_causes(&symptoms) {
        let mut members = Vec::from_iter(shared.members.iter().filter_map(|index| incidents[*index].take()));
        let (Some(&rank), Some(leading)) = (shared.members.first(), find_leading(&members)) else {
            continue;
        };
        let mut merged = members.remove(leading);
        members.into_iter().for_each(|other| merged.add_evidence(other));
        merged.shared = Some(shared);
        incidents[rank] = Some(merged);
    }
    incidents.into_iter().flatten().collect()
}

/// Returns the index of the member that gives a shared incident its suspect. Among services that suffer alike, the
/// ranking changes by chance, while an alert keeps its suspect. So the name decides. `members` are ranked.
fn find_leading(members: &[AnomalyCandidate]) -> Option<usize> {
    let first = members.first()?;
    let is_comparable = |member: &AnomalyCandidate| {
        member.affects_requests == first.affects_requests && member.impact >= COMPARABLE_IMPACT_FRACTION * first.impact
    };
    let comparable = (0..members.len()).filter(|index| *index == 0 || is_comparable(&members[*index]));
    comparable.min_by_key(|index| &members[*index].finding.suspect)
}

fn clues_of(incident: &AnomalyCandidate, traces: &ExampleTraces<'_>, places: &PlaceSample) -> Vec<Clue> {
    let finding = &incident.finding;
    if incident.change.has_ended || !finding.is_confirmed {
        return Vec::new();
    }
    let examples = traces.examples(incident).into_iter();
    let origins = Vec::from_iter(examples.map(|span| Origin::find(span, finding.symptom, traces)));
    let mut clues = find_clues(&finding.suspect, &Vec::from_iter(&origins), places);
    // For these, `merge_by_host` has decided.
    clues.retain(|clue| !(is_only_slow(incident) && matches!(clue.kind, ClueKind::Place(PlaceLevel::Host, _))));
    clues
}

/// Messages pile up when their consumer is slow or fails, so the cause of that is also the cause of the backlog.
fn blame_backlogs(members: &mut [AnomalyCandidate]) {
    for index in 0..members.len() {
        let backlog = &members[index];
        let is_cause = |other: &&AnomalyCandidate| {
            let callers = &other.finding.impacted_callers;
            callers.contains(&backlog.finding.operation) && began_together(other, backlog)
        };
        if backlog.finding.symptom == AnomalySymptom::Waiting
            && let Some(cause) = members.iter().find(is_cause)
        {
            members[index].finding.suspect = cause.finding.suspect.clone();
        }
    }
}

/// Merges the slowdowns that several services on one host began to have together, and suspects the host. `incidents`
/// are ranked.
fn merge_by_host(incidents: Vec<AnomalyCandidate>) -> Vec<AnomalyCandidate> {
    let added_time = |incident: &AnomalyCandidate| incident.finding.current - incident.finding.baseline;
    let is_on_same_host = |a: &AnomalyCandidate, b: &AnomalyCandidate| {
        is_only_slow(a) && is_only_slow(b) && a.host.is_some() && a.host == b.host && began_together(a, b)
    };
    let mut merged = Vec::new();
    for mut group in group_related(incidents, is_on_same_host) {
        group.sort_by(|a, b| added_time(a).total_cmp(&added_time(b)));
        let median = lower_median(group.iter().map(added_time)).unwrap_or_default();
        let own_cause_nanos = MIN_OWN_CAUSE_NANOS.max(MIN_OWN_CAUSE_FACTOR * median);
        merged.extend(group.extract_if(.., |incident| added_time(incident) >= own_cause_nanos));
        merged.extend(blame_host(group));
    }
    merged
}

/// Merges slowdowns on one host, unless all are in one service.
fn blame_host(mut group: Vec<AnomalyCandidate>) -> Vec<AnomalyCandidate> {
    let service = |incident: &AnomalyCandidate| incident.finding.operation.service.clone();
    if group.iter().all(|incident| service(incident) == service(&group[0])) {
        return group;
    }
    rank(&mut group);
    let mut first = group.remove(0);
    group.into_iter().for_each(|other| first.absorb(other));
    first.finding.suspect = first.host.as_deref().unwrap_or_default().into();
    vec![first]
}

/// A busy host does not make a service fail, or make more calls.
fn is_only_slow(incident: &AnomalyCandidate) -> bool {
    let mut symptoms = std::iter::once(&incident.finding).chain(&incident.finding.evidence);
    symptoms.all(|finding| {
        (finding.symptom.is_slowdown() || finding.symptom == AnomalySymptom::Waiting)
            && finding.repeated_calls.is_none()
    })
}

/// Puts each member into the first group that has a related one.
fn group_related(
    members: Vec<AnomalyCandidate>,
    are_related: impl Fn(&AnomalyCandidate, &AnomalyCandidate) -> bool,
) -> Vec<Vec<AnomalyCandidate>> {
    let mut groups: Vec<Vec<AnomalyCandidate>> = Vec::new();
    for member in members {
        let is_related = |group: &&mut Vec<AnomalyCandidate>| group.iter().any(|other| are_related(other, &member));
        match groups.iter_mut().find(is_related) {
            Some(group) => group.push(member),
            None => groups.push(vec![member]),
        }
    }
    groups
}

/// Ongoing anomalies come first, then confirmed ones, then those that a request waits for.
fn rank(candidates: &mut [AnomalyCandidate]) {
    let priority = |c: &AnomalyCandidate| (c.change.has_ended, !c.finding.is_confirmed, !c.affects_requests);
    candidates.sort_by(|a, b| priority(a).cmp(&priority(b)).then(b.impact.total_cmp(&a.impact)));
}

fn began_together(a: &AnomalyCandidate, b: &AnomalyCandidate) -> bool {
    let [a_length, b_length] = [a, b].map(|candidate| candidate.during.end.0.saturating_sub(candidate.during.start.0));
    let relative = (a_length.max(b_length) as f64 * MAX_ONSET_DIFFERENCE_FRACTION) as u64;
    a.overlaps(b) && a.during.start.0.abs_diff(b.during.start.0) <= MAX_ONSET_DIFFERENCE_NANOS.max(relative)
}

fn is_symptom_of(cause: &AnomalyCandidate, service: &AnomalyCandidate, traces: &ExampleTraces<'_>) -> bool {
    let finding = &service.finding;
    // A service that lacks CPU or network capacity is also slow to call its database.
    let is_in_slow_service = cause.finding.operation.service == finding.operation.service
        && std::iter::once(finding)
            .chain(&finding.evidence)
            .any(|finding| finding.symptom == AnomalySymptom::SlowOutbound);
    finding.symptom != AnomalySymptom::MissingCalls
        && began_together(cause, service)
        && (is_in_slow_service || service_explains(&finding.operation.service, cause, traces))
}

/// True if both have the same suspect, or are confined to the same host, version or other value.
fn share_cause(a: &AnomalyCandidate, b: &AnomalyCandidate) -> bool {
    let has_same_subgroup = a.finding.subgroup.is_some() && a.finding.subgroup == b.finding.subgroup;
    (a.finding.suspect == b.finding.suspect || has_same_subgroup) && began_together(a, b)
}

/// Picks the member that best describes the incident, and adds the others as its evidence. `group` is ranked.
fn merge_group(mut group: Vec<AnomalyCandidate>) -> Option<AnomalyCandidate> {
    group.sort_by_key(|member| {
        let finding = &member.finding;
        let vagueness = match finding.symptom {
            // The durations of client spans would not tell where the time is lost.
            AnomalySymptom::Failing
            | AnomalySymptom::Refused
            | AnomalySymptom::SlowInbound
            | AnomalySymptom::SlowOutbound => 0,
            AnomalySymptom::Slower | AnomalySymptom::Repeated => 1,
            AnomalySymptom::Waiting | AnomalySymptom::Unconsumed => 2,
            AnomalySymptom::SlowSelfTime | AnomalySymptom::MissingCalls => 3,
            AnomalySymptom::Unreported | AnomalySymptom::NoSpans => 4,
        };
        // A service that is down is also silent, but the failures of its callers say more.
        let is_elsewhere =
            finding.operation.service != finding.suspect || finding.symptom == AnomalySymptom::Unreported;
        (is_elsewhere, member.change.has_ended, !finding.is_confirmed, vagueness)
    });
    let mut members = group.into_iter();
    let mut incident = members.next()?;
    members.for_each(|member| incident.absorb(member));
    if incident.finding.symptom == AnomalySymptom::Slower {
        // This repeats what the slow operation shows.
        let evidence = &mut incident.finding.evidence;
        evidence.retain(|other| other.symptom != AnomalySymptom::SlowSelfTime);
    }
    Some(incident)
}
