//! Twelve kinds of incidents, and as many days without any.

use super::world::{END, Harm, MINUTE, Node, Place, Random, Role, World, moment};
use super::{last_hour, with_reader};
use crate::findings::{Depth, Finding, Operation, standing_out};
use common::span::Span;
use common::time::TimeRange;

/// A day with an incident, for the tests of those who tell findings.
pub(crate) struct Planted {
    pub(crate) name: String,
    pub(crate) spans: Vec<Span>,
    pub(crate) shown: TimeRange,
    /// The operations that it begins in, and the value that explains it
    pub(crate) causes: Vec<Operation>,
    pub(crate) value: Option<String>,
}

/// A kind of incident.
struct Incident {
    name: &'static str,
    /// The operations that it begins in
    roles: &'static [Role],
    /// What it does to their spans, so many milliseconds after it began
    harm: fn(Place, f64, &mut Random) -> Harm,
    /// The value that explains it
    value: Option<fn(&World) -> &str>,
}

fn slower(when: bool, times_longer: f64) -> Harm {
    let times_longer = if when { times_longer } else { 0.0 };
    Harm {
        times_longer,
        ..Harm::default()
    }
}

fn held(when: bool, longer: f64) -> Harm {
    let longer = if when { longer } else { 0.0 };
    Harm {
        longer,
        ..Harm::default()
    }
}

fn failing(fails: bool) -> Harm {
    Harm {
        fails,
        ..Harm::default()
    }
}

const INCIDENTS: [Incident; 12] = [
    Incident {
        name: "one version",
        roles: &[Role::Back],
        harm: |_, _, random| {
            let is_new = random.is(0.4);
            Harm {
                is_new,
                ..failing(is_new && random.is(0.6))
            }
        },
        value: Some(|world| &world.versions[2]),
    },
    Incident {
        name: "one host",
        roles: &[Role::Middle],
        harm: |place, _, _| slower(place.host == 1, 40.0),
        value: Some(|world| &world.hosts.1[1]),
    },
    Incident {
        name: "one customer",
        roles: &[Role::Back],
        harm: |place, _, random| held(place.customer == 2, random.between(400.0, 900.0)),
        value: Some(|world| &world.customers.1[2]),
    },
    Incident {
        name: "a full pool",
        roles: &[Role::Pool],
        harm: |_, _, random| held(random.is(0.6), random.between(20.0, 900.0)),
        value: None,
    },
    Incident {
        name: "a slow database",
        roles: &[Role::Query, Role::Update],
        harm: |_, _, _| slower(true, 4.0),
        value: None,
    },
    Incident {
        name: "a lock",
        roles: &[Role::Update],
        harm: |_, _, random| held(random.is(0.2), random.between(500.0, 3000.0)),
        value: None,
    },
    Incident {
        name: "a lost index",
        roles: &[Role::Query],
        harm: |_, _, _| slower(true, 40.0),
        value: None,
    },
    Incident {
        name: "a retry storm",
        roles: &[Role::Partner],
        harm: |_, _, random| Harm {
            retries: random.below(5),
            ..Harm::default()
        },
        value: None,
    },
    Incident {
        name: "a queue",
        roles: &[Role::Consume],
        harm: |_, since, _| Harm {
            waits: since / 30.0,
            ..Harm::default()
        },
        value: None,
    },
    Incident {
        name: "an expired certificate",
        roles: &[Role::Partner],
        harm: |_, _, _| Harm {
            times_longer: -0.9,
            ..failing(true)
        },
        value: None,
    },
    Incident {
        name: "a slow partner",
        roles: &[Role::Partner],
        harm: |_, _, _| slower(true, 5.0),
        value: None,
    },
    Incident {
        name: "a configuration by region",
        roles: &[Role::Middle],
        harm: |place, _, random| failing(place.region == 0 && random.is(0.7)),
        value: Some(|world| &world.regions.1[0]),
    },
];

impl Incident {
    /// A day with it, and when it began.
    fn day(&self, seed: u64) -> (World, Vec<Span>, f64) {
        let world = World::new(seed);
        let began = END - Random(!seed).between(12.0, 55.0) * MINUTE;
        let trouble = |node: &Node, place: Place, random: &mut Random| match self.roles.contains(&node.role)
            && place.at > began
        {
            true => (self.harm)(place, place.at - began, random),
            false => Harm::default(),
        };
        let spans = world.day(&trouble);
        (world, spans, began)
    }

    fn planted(&self, seed: u64) -> Planted {
        let (world, spans, _) = self.day(seed);
        Planted {
            name: format!("{}, seed {seed}", self.name),
            spans,
            shown: last_hour(),
            causes: Vec::from_iter(self.roles.iter().flat_map(|role| world.operations(*role)).cloned()),
            value: self.value.map(|of| of(&world).to_owned()),
        }
    }

    /// What is wrong with the findings of a day with it.
    fn miss(&self, seed: u64) -> Option<String> {
        let (world, spans, began) = self.day(seed);
        let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::Full));
        let is_cause = |found: &Finding| {
            let is_of = |role: &Role| world.operations(*role).contains(&&found.operation);
            let values = found.values.iter().flat_map(|telling| &telling.values);
            let mut values = values.chain(found.within.iter().map(|within| &within.value));
            self.roles.iter().any(is_of)
                && found.since.0.abs_diff(moment(began).0) < 6 * 60_000_000_000
                && found.until.is_none()
                && self
                    .value
                    .is_none_or(|of| values.any(|value| value.to_text() == of(&world)))
        };
        // Five findings are more than such a small system has: only the first one counts.
        let (name, began) = (self.name, moment(began));
        (!found.findings.first().is_some_and(is_cause)).then(|| format!("{name}, seed {seed}, at {began:?}: {found:?}"))
    }
}

/// Seeds of twelve days each.
fn rounds() -> impl Iterator<Item = u64> {
    (1..=common::effort::effort(1, 5)).map(|round| round * 100)
}

/// The same days, round by round.
pub(crate) fn planted() -> impl Iterator<Item = impl Iterator<Item = Planted>> {
    rounds().map(|round| (round..).zip(&INCIDENTS).map(|(seed, incident)| incident.planted(seed)))
}

#[test]
fn the_cause_comes_first_in_eleven_of_twelve_incidents() {
    let missed = rounds().map(|round| {
        let missed = (round..)
            .zip(&INCIDENTS)
            .filter_map(|(seed, incident)| incident.miss(seed));
        Vec::from_iter(missed.inspect(|missed| println!("{missed}\n")))
    });
    let missed: Vec<usize> = missed.map(|missed| missed.len()).collect();
    assert!(missed.iter().all(|missed| *missed <= 1), "{missed:?}");
}

#[test]
fn quiet_days_raise_no_alarm() {
    for seed in rounds().flat_map(|round| round + 50..round + 62) {
        let spans = World::new(seed).day(&|_, _, _| Harm::default());
        let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::Full));
        assert!(
            found.findings.is_empty() && found.judged >= 11,
            "seed {seed}: {found:?}"
        );
    }
}
