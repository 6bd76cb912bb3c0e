//! Detection tests with twelve types of incidents, and simulations without an incident.

use super::with_reader;
use crate::testing::incidents::{IncidentScenario, SCENARIOS, rounds};
use crate::testing::simulation::{OperationRole, SimulatedSystem, SpanFault, last_hour, timestamp_at};
use crate::{AnomalyFinding, DetectionDepth, detect_anomalies};

/// Runs detection on this incident. Returns a description of the failure if the first finding is not its root
/// cause.
fn check_detection(scenario: &IncidentScenario, seed: u64) -> Option<String> {
    let (world, spans, began) = scenario.simulate(seed);
    let found = with_reader(&spans, |reader| {
        detect_anomalies(reader, last_hour(), DetectionDepth::Full)
    });
    let is_cause = |found: &AnomalyFinding| {
        let has_role = |role: &OperationRole| world.operations(*role).contains(&&found.operation);
        let values = found.correlations.iter().flat_map(|correlation| &correlation.values);
        let mut values = values.chain(found.subgroup.iter().map(|subgroup| &subgroup.value));
        scenario.roles.iter().any(has_role)
            && found.since.0.abs_diff(timestamp_at(began).0) < 6 * 60_000_000_000
            && found.until.is_none()
            && scenario
                .value
                .is_none_or(|value_of| values.any(|value| value.to_text() == value_of(&world)))
    };
    // In such a small system, accepting any of five findings would be too easy, so only the first one counts.
    let name = scenario.name;
    let began = timestamp_at(began);
    (!found.findings.first().is_some_and(is_cause)).then(|| format!("{name}, seed {seed}, at {began:?}: {found:?}"))
}

#[test]
fn root_cause_ranks_first_in_eleven_of_twelve_incidents() {
    let missed = rounds().map(|round| {
        let missed = (round..)
            .zip(&SCENARIOS)
            .filter_map(|(seed, incident)| check_detection(incident, seed));
        Vec::from_iter(missed.inspect(|missed| println!("{missed}\n")))
    });
    let missed: Vec<usize> = missed.map(|missed| missed.len()).collect();
    assert!(missed.iter().all(|missed| *missed <= 1), "{missed:?}");
}

#[test]
fn traffic_without_incidents_raises_no_alarm() {
    let seeds_per_round = common_testing::long_run::short_or_long(4, 12);
    for seed in rounds().flat_map(|round| round + 50..round + 50 + seeds_per_round) {
        let spans = SimulatedSystem::new(seed).simulate(&|_, _, _| SpanFault::default());
        let found = with_reader(&spans, |reader| {
            detect_anomalies(reader, last_hour(), DetectionDepth::Full)
        });
        assert!(
            found.findings.is_empty() && found.evaluated_operations >= 11,
            "seed {seed}: {found:?}"
        );
    }
}
