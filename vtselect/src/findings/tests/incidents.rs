//! Detection tests with twelve types of incidents, and as many simulations without an incident.

use super::simulation::{
    CallTreeNode, END, MINUTE, OperationRole, SimulatedSystem, SimulationRng, SpanFault, SpanPlacement, timestamp_at,
};
use super::{last_hour, with_reader};
use crate::findings::{AnomalyFinding, DetectionDepth, SpanOperation, detect_anomalies};
use common::span::Span;
use common::time::TimeRange;

/// Simulated traffic with an injected incident, for tests of the APIs that report findings.
pub(crate) struct InjectedIncident {
    pub(crate) name: String,
    pub(crate) spans: Vec<Span>,
    pub(crate) range: TimeRange,
    /// The operations in which the incident originates, and the value that explains it
    pub(crate) causes: Vec<SpanOperation>,
    pub(crate) value: Option<String>,
}

/// A type of incident.
struct IncidentScenario {
    name: &'static str,
    /// The operations in which it originates
    roles: &'static [OperationRole],
    /// Its effect on their spans, given the milliseconds since it began
    fault: fn(SpanPlacement, f64, &mut SimulationRng) -> SpanFault,
    /// The value that explains it
    value: Option<fn(&SimulatedSystem) -> &str>,
}

fn slowdown_if(condition: bool, extra_factor: f64) -> SpanFault {
    let extra_factor = if condition { extra_factor } else { 0.0 };
    SpanFault {
        extra_factor,
        ..SpanFault::default()
    }
}

fn delay_if(condition: bool, extra_millis: f64) -> SpanFault {
    let extra_millis = if condition { extra_millis } else { 0.0 };
    SpanFault {
        extra_millis,
        ..SpanFault::default()
    }
}

fn failure_if(fails: bool) -> SpanFault {
    SpanFault {
        fails,
        ..SpanFault::default()
    }
}

const SCENARIOS: [IncidentScenario; 12] = [
    IncidentScenario {
        name: "one version",
        roles: &[OperationRole::Backend],
        fault: |_, _, random| {
            let is_new = random.chance(0.4);
            SpanFault {
                is_new_version: is_new,
                ..failure_if(is_new && random.chance(0.6))
            }
        },
        value: Some(|world| &world.versions[2]),
    },
    IncidentScenario {
        name: "one host",
        roles: &[OperationRole::Middle],
        fault: |placement, _, _| slowdown_if(placement.host == 1, 40.0),
        value: Some(|world| &world.hosts.1[1]),
    },
    IncidentScenario {
        name: "one customer",
        roles: &[OperationRole::Backend],
        fault: |placement, _, random| delay_if(placement.customer == 2, random.between(400.0, 900.0)),
        value: Some(|world| &world.customers.1[2]),
    },
    IncidentScenario {
        name: "a full pool",
        roles: &[OperationRole::Pool],
        fault: |_, _, random| delay_if(random.chance(0.6), random.between(20.0, 900.0)),
        value: None,
    },
    IncidentScenario {
        name: "a slow database",
        roles: &[OperationRole::Query, OperationRole::Update],
        fault: |_, _, _| slowdown_if(true, 4.0),
        value: None,
    },
    IncidentScenario {
        name: "a lock",
        roles: &[OperationRole::Update],
        fault: |_, _, random| delay_if(random.chance(0.2), random.between(500.0, 3000.0)),
        value: None,
    },
    IncidentScenario {
        name: "a lost index",
        roles: &[OperationRole::Query],
        fault: |_, _, _| slowdown_if(true, 40.0),
        value: None,
    },
    IncidentScenario {
        name: "a retry storm",
        roles: &[OperationRole::Partner],
        fault: |_, _, random| SpanFault {
            retries: random.below(5),
            ..SpanFault::default()
        },
        value: None,
    },
    IncidentScenario {
        name: "a queue",
        roles: &[OperationRole::Consume],
        fault: |_, since, _| SpanFault {
            queue_wait: since / 30.0,
            ..SpanFault::default()
        },
        value: None,
    },
    IncidentScenario {
        name: "an expired certificate",
        roles: &[OperationRole::Partner],
        fault: |_, _, _| SpanFault {
            extra_factor: -0.9,
            ..failure_if(true)
        },
        value: None,
    },
    IncidentScenario {
        name: "a slow partner",
        roles: &[OperationRole::Partner],
        fault: |_, _, _| slowdown_if(true, 5.0),
        value: None,
    },
    IncidentScenario {
        name: "a configuration by region",
        roles: &[OperationRole::Middle],
        fault: |placement, _, random| failure_if(placement.region == 0 && random.chance(0.7)),
        value: Some(|world| &world.regions.1[0]),
    },
];

impl IncidentScenario {
    /// Simulates traffic with this incident. Also returns when it began.
    fn simulate(&self, seed: u64) -> (SimulatedSystem, Vec<Span>, f64) {
        let world = SimulatedSystem::new(seed);
        let began = END - SimulationRng(!seed).between(12.0, 55.0) * MINUTE;
        let inject_fault = |node: &CallTreeNode, placement: SpanPlacement, random: &mut SimulationRng| {
            if self.roles.contains(&node.role) && placement.time > began {
                (self.fault)(placement, placement.time - began, random)
            } else {
                SpanFault::default()
            }
        };
        let spans = world.simulate(&inject_fault);
        (world, spans, began)
    }

    fn inject(&self, seed: u64) -> InjectedIncident {
        let (world, spans, _) = self.simulate(seed);
        InjectedIncident {
            name: format!("{}, seed {seed}", self.name),
            spans,
            range: last_hour(),
            causes: Vec::from_iter(self.roles.iter().flat_map(|role| world.operations(*role)).cloned()),
            value: self.value.map(|value_of| value_of(&world).to_owned()),
        }
    }

    /// Runs detection on this incident. Returns a description of the failure if the first finding is not its root
    /// cause.
    fn check_detection(&self, seed: u64) -> Option<String> {
        let (world, spans, began) = self.simulate(seed);
        let found = with_reader(&spans, |reader| {
            detect_anomalies(reader, last_hour(), DetectionDepth::Full)
        });
        let is_cause = |found: &AnomalyFinding| {
            let has_role = |role: &OperationRole| world.operations(*role).contains(&&found.operation);
            let values = found.correlations.iter().flat_map(|correlation| &correlation.values);
            let mut values = values.chain(found.subgroup.iter().map(|subgroup| &subgroup.value));
            self.roles.iter().any(has_role)
                && found.since.0.abs_diff(timestamp_at(began).0) < 6 * 60_000_000_000
                && found.until.is_none()
                && self
                    .value
                    .is_none_or(|value_of| values.any(|value| value.to_text() == value_of(&world)))
        };
        // In such a small system, accepting any of five findings would be too easy, so only the first one counts.
        let name = self.name;
        let began = timestamp_at(began);
        (!found.findings.first().is_some_and(is_cause)).then(|| format!("{name}, seed {seed}, at {began:?}: {found:?}"))
    }
}

/// Returns the first seed of each round of twelve simulations.
fn rounds() -> impl Iterator<Item = u64> {
    (1..=common::effort::effort(1, 5)).map(|round| round * 100)
}

/// Returns the same simulations as the tests here use, grouped by round.
pub(crate) fn injected_incidents() -> impl Iterator<Item = impl Iterator<Item = InjectedIncident>> {
    rounds().map(|round| (round..).zip(&SCENARIOS).map(|(seed, incident)| incident.inject(seed)))
}

#[test]
fn root_cause_ranks_first_in_eleven_of_twelve_incidents() {
    let missed = rounds().map(|round| {
        let missed = (round..)
            .zip(&SCENARIOS)
            .filter_map(|(seed, incident)| incident.check_detection(seed));
        Vec::from_iter(missed.inspect(|missed| println!("{missed}\n")))
    });
    let missed: Vec<usize> = missed.map(|missed| missed.len()).collect();
    assert!(missed.iter().all(|missed| *missed <= 1), "{missed:?}");
}

#[test]
fn traffic_without_incidents_raises_no_alarm() {
    for seed in rounds().flat_map(|round| round + 50..round + 62) {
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
