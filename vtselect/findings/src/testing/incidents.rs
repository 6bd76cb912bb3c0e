//! Twelve types of incidents, injected into simulated systems.

use super::simulation::{
    CallTreeNode, END, MINUTE, OperationRole, SimulatedSystem, SimulationRng, SpanFault, SpanPlacement, last_hour,
};
use crate::SpanOperation;
use common_model::span::Span;
use common_model::time::TimeRange;

/// Simulated traffic with an injected incident, for tests of the APIs that report findings.
pub struct InjectedIncident {
    pub name: String,
    pub spans: Vec<Span>,
    pub range: TimeRange,
    /// The operations in which the incident originates, and the value that explains it
    pub causes: Vec<SpanOperation>,
    pub value: Option<String>,
}

/// A type of incident.
pub struct IncidentScenario {
    pub name: &'static str,
    /// The operations in which it originates
    pub roles: &'static [OperationRole],
    /// Its effect on their spans, given the milliseconds since it began
    fault: fn(SpanPlacement, f64, &mut SimulationRng) -> SpanFault,
    /// The value that explains it
    pub value: Option<fn(&SimulatedSystem) -> &str>,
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

pub const SCENARIOS: [IncidentScenario; 12] = [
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
    pub fn simulate(&self, seed: u64) -> (SimulatedSystem, Vec<Span>, f64) {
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
}

/// Returns the first seed of each round of twelve simulations.
pub fn rounds() -> impl Iterator<Item = u64> {
    (1..=common_testing::long_run::short_or_long(1, 5)).map(|round| round * 100)
}

/// Returns the same simulations as the detection tests use, grouped by round.
pub fn injected_incidents() -> impl Iterator<Item = impl Iterator<Item = InjectedIncident>> {
    rounds().map(|round| (round..).zip(&SCENARIOS).map(|(seed, incident)| incident.inject(seed)))
}
