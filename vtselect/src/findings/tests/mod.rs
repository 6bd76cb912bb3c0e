//! Findings about made-up days, as the store that defines what is right answers for them.

pub(super) mod incidents;
mod thinned;
mod world;

use super::reader::longer_than;
use super::{Depth, ErrorsQuery, Reader, Symptom, errors, new_versions, standing_out, trace_differences};
use common::contract::{QueryContext, QueryError};
use common::ids::TenantId;
use common::memory::answer;
use common::query::{Filter, Plan, Shape};
use common::span::Span;
use common::time::TimeRange;
use std::time::Duration;
use world::{END, Harm, MINUTE, Node, Place, Random, Role, World, moment};

fn last_hour() -> TimeRange {
    TimeRange::new(moment(END - 60.0 * MINUTE), moment(END))
}

fn with_reader<T>(spans: &[Span], find: impl FnOnce(&Reader<'_>) -> Result<T, QueryError>) -> T {
    let context = QueryContext::new(Duration::from_secs(3600), 1 << 30);
    let reader = Reader {
        ask: &|plan: Plan| answer(&plan, spans, &context),
        thinned: context.thinned(),
        tenant: TenantId::default(),
        filter: Filter::All,
    };
    find(&reader).unwrap()
}

/// A day on which spans of a role are harmed from so many minutes before the end to so many.
fn day(world: &World, role: Role, (from, to): (f64, f64), harm: impl Fn(Place, &mut Random) -> Harm) -> Vec<Span> {
    let time = END - from * MINUTE..END - to * MINUTE;
    world.day(
        &|node: &Node, place, random| match node.role == role && time.contains(&place.at) {
            true => harm(place, random),
            false => Harm::default(),
        },
    )
}

fn held(longer: f64) -> Harm {
    Harm {
        longer,
        ..Harm::default()
    }
}

fn minutes_before_end(at: common::time::UnixNanos) -> f64 {
    (moment(END).0 - at.0) as f64 / 1e6 / MINUTE
}

#[test]
fn three_minutes_are_named_with_their_numbers_and_their_victims() {
    let world = World::new(1);
    let spans = day(&world, Role::Pool, (3.0, 0.0), |_, _| held(700.0));
    let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::First));
    let sure: Vec<_> = found.findings.iter().filter(|found| found.is_sure).collect();
    let [found] = sure.as_slice() else { panic!("{found:?}") };
    assert_eq!(found.operation, *world.operations(Role::Pool)[0]);
    assert!((700e6..702e6).contains(&found.now) && found.usual < 1e6, "{found:?}");
    assert!((2.0..4.0).contains(&minutes_before_end(found.since)), "{found:?}");
    assert!(found.victims.contains(world.operations(Role::Back)[0]), "{found:?}");
}

#[test]
fn what_is_over_has_an_end_and_is_not_told_for_a_later_range() {
    let spans = day(&World::new(2), Role::Partner, (40.0, 20.0), |_, _| held(900.0));
    let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::First));
    let until = found.findings[0].until.map(minutes_before_end);
    assert!(until.is_some_and(|until| (19.0..21.0).contains(&until)), "{found:?}");
    let later = TimeRange::new(moment(END - 15.0 * MINUTE), moment(END));
    let found = with_reader(&spans, |reader| standing_out(reader, later, Depth::First));
    assert_eq!(found.findings, []);
}

#[test]
fn a_customer_is_named_who_is_lost_in_the_tail_of_an_operation() {
    let mut world = World::new(3);
    world.per_minute = 30.0;
    // One request in six was always slow, whoever made it.
    let spans = day(&world, Role::Back, (90.0, 0.0), |place, random| {
        let is_slow = random.is(0.16) || place.customer == 4 && place.at > END - 25.0 * MINUTE;
        held(if is_slow { random.between(300.0, 900.0) } else { 0.0 })
    });
    let [first, full] = [Depth::First, Depth::Full]
        .map(|depth| with_reader(&spans, |reader| standing_out(reader, last_hour(), depth)).findings);
    assert_eq!(first, []);
    let within = full.first().and_then(|found| found.within.as_ref());
    assert_eq!(
        within.map(|of| of.value.to_text()).as_deref(),
        Some(&*world.customers.1[4]),
        "{full:?}"
    );
    assert_eq!(full[0].operation, *world.operations(Role::Back)[0]);
}

#[test]
fn a_new_version_is_not_blamed_for_the_region_that_was_always_slow() {
    let spans = day(&World::new(8), Role::Back, (90.0, 0.0), |place, _| Harm {
        is_new: place.region == 1 && place.at > END - 25.0 * MINUTE,
        ..held(if place.region == 1 { 600.0 } else { 0.0 })
    });
    let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::Full));
    assert_eq!(found.findings, []);
}

#[test]
fn a_single_span_beyond_all_others_is_told_only_beside_sure_trouble() {
    let world = World::new(9);
    let pool = world.operations(Role::Pool)[0];
    let find = |waits: f64| {
        let harm = Harm {
            waits,
            ..Harm::default()
        };
        let mut spans = day(&world, Role::Consume, (3.0, 0.0), |_, _| harm);
        let last = spans.iter_mut().rfind(|span| pool.has(span)).unwrap();
        last.end = last.start.saturating_add(Duration::from_secs(60));
        let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::Full)).findings;
        found.into_iter().find(|found| found.operation == *pool)
    };
    assert_eq!(find(0.0), None);
    assert_eq!(
        find(5_000.0).map(|found| (found.is_sure, found.now)),
        Some((false, 60e9))
    );
}

#[test]
fn retries_are_a_part_of_the_calls_that_fail() {
    let world = World::new(4);
    let spans = day(&world, Role::Partner, (20.0, 0.0), |_, random| Harm {
        retries: if random.is(0.5) { 2 } else { 0 },
        ..Harm::default()
    });
    let found = with_reader(&spans, |reader| standing_out(reader, last_hour(), Depth::Full)).findings;
    let repeats = found[0].repeats.as_ref().map(|repeats| (repeats.now, repeats.usual));
    assert_eq!(
        (found[0].symptom, repeats),
        (Symptom::Failing, Some((3.0, 1.0))),
        "{found:?}"
    );
    assert!(found[0].peer.is_some() && found[0].message.is_some(), "{found:?}");
}

#[test]
fn what_could_not_be_looked_at_is_said() {
    let mut spans = World::new(5).day(&|_, _, _| Harm::default());
    spans.retain(|span| span.start > moment(END - 3.0 * MINUTE));
    let context = QueryContext::new(Duration::from_secs(3600), 1 << 30);
    let of_earlier_release = |plan: Plan| match plan.shape {
        Shape::ServiceGraph(_) => Err(QueryError::Invalid("unknown function".into())),
        _ => answer(&plan, &spans, &context),
    };
    let reader = Reader {
        ask: &of_earlier_release,
        thinned: context.thinned(),
        tenant: TenantId::default(),
        filter: Filter::All,
    };
    let found = standing_out(&reader, last_hour(), Depth::Full).unwrap();
    assert!(
        found.judged == 0 && found.unknown >= 11 && found.lacks_waits,
        "{found:?}"
    );
}

#[test]
fn a_new_version_is_marked_and_read_from_the_slow_requests_at_the_edge() {
    let world = World::new(6);
    let spans = day(&world, Role::Back, (20.0, 0.0), |_, random| match random.is(0.3) {
        true => Harm {
            is_new: true,
            ..held(2000.0)
        },
        false => Harm::default(),
    });
    let back = &*world.operations(Role::Back)[0].service;
    let new = with_reader(&spans, |reader| new_versions(reader, last_hour()));
    let new = new.iter().find(|new| new.version == *world.versions[2]).unwrap();
    assert!(
        new.service == back && (17.0..20.0).contains(&minutes_before_end(new.at)),
        "{new:?}"
    );
    let slow = Filter::without_parent().and(longer_than(2_000_000_000));
    let found = with_reader(&spans, |reader| trace_differences(reader, last_hour(), &slow));
    let first = &found.values[0];
    assert_eq!(
        (&*first.service, &*first.value.value.to_text()),
        (back, &*world.versions[2])
    );
}

#[test]
fn errors_that_differ_in_numbers_are_one_kind_with_a_real_example_and_may_be_new() {
    let world = World::new(7);
    let mut spans = day(&world, Role::Partner, (10.0, 0.0), |_, _| Harm {
        retries: 1,
        ..Harm::default()
    });
    let partner = world.operations(Role::Partner)[0];
    let is_planted = |span: &&mut Span| partner.has(span) && span.start > moment(END - 10.0 * MINUTE);
    for span in spans.iter_mut().filter(is_planted) {
        span.status_message = span.status_message.replace("gave up", "refused").into();
    }
    let query = ErrorsQuery {
        range: last_hour(),
        step: 120_000_000_000,
        pattern: |message| message.replace(char::is_numeric, ""),
    };
    let found = with_reader(&spans, |reader| errors(reader, &query));
    let (first, others) = found.kinds.split_first().unwrap();
    assert!(first.operation == *partner && first.is_new && first.varies, "{first:?}");
    assert_eq!(first.steps.iter().sum::<u64>(), first.spans);
    let example = spans.iter().find(|span| span.span_id == first.example.unwrap().span);
    assert_eq!(*example.unwrap().status_message, first.message);
    assert!(
        !others.is_empty() && others.iter().all(|kind| !kind.is_new),
        "{others:?}"
    );
    assert!(
        found.succeeded.part() > 0.5 && found.succeeded.part() < 1.0,
        "{:?}",
        found.succeeded
    );
}
