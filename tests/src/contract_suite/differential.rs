//! A store against the reference implementation: random requests with repeated and parted spans, random plans, equal answers.

use super::bench::{Bench, Mode, TENANT, assert_same_spans};
use super::mixture::{Mixture, UNROUTED};
use super::random::{World, random_plan, with_weights};
use super::store::Store;
use common::memory::MemoryStore;
use common::query::{
    AggregateQuery, Answer, Column, Filter, FoundTrace, Function, FunctionKind, GroupKey, Operation, Plan, Shape,
    SpanField,
};
use common::span::repeats::NO_START;
use common::time::TimeRange;
use std::sync::Arc;

/// Requests per store.
const REQUESTS: u64 = 8;
/// Plans asked after each request.
const PLANS: u64 = 25;

/// Compares a store of `factory` with [`MemoryStore`], in every mode it offers, `rounds` times; the first panic tells
/// the seed that repeats it with one round.
pub async fn differential<F, Fut>(factory: F, seed: u64, rounds: u64)
where
    F: Fn() -> Fut,
    Fut: Future<Output = Store>,
{
    for round in 0..rounds {
        for mode in Mode::ALL {
            let store = factory().await;
            if mode != Mode::Head && !store.settles() {
                continue;
            }
            eprintln!("differential test: seed {}, mode {mode:?}", seed + round);
            one_round(Bench::new(store, mode), seed + round).await;
        }
    }
}

/// With an odd seed, spans have weights.
async fn one_round(bench: Bench, seed: u64) {
    let mut world = World::new(seed);
    let memory = Arc::new(MemoryStore::new());
    let reference = Bench::new(Store::new(memory.clone(), memory), Mode::Head);
    let mut mixture = Mixture::new(world.random.bits());
    for _ in 0..REQUESTS {
        let count = 1 + world.random.below(60);
        let spans = world.spans(count);
        let spans = mixture.request(if seed % 2 == 1 { with_weights(spans) } else { spans });
        bench.write_as(TENANT, &spans).await;
        reference.write_as(TENANT, &spans).await;
        let plans: Vec<Plan> = (0..PLANS).map(|_| random_plan(&mut world.random)).collect();
        for plan in plans.into_iter().chain(counts()) {
            let expected = reference.ask(plan.clone()).await;
            let got = bench.ask(plan.clone()).await;
            assert_same_answer(got, expected, &plan);
        }
    }
}

/// Counts of all spans, which stores find in shorter ways than others.
fn counts() -> [Plan; 2] {
    let count = Function {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    let name = GroupKey {
        column: Column::Field(SpanField::Name),
        bucket: None,
    };
    [Vec::new(), vec![name]].map(|by| Plan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: Filter::All,
        shape: Shape::Aggregate(AggregateQuery {
            by,
            functions: vec![count.clone()],
        }),
    })
}

/// Equality of answers but for what it took to find them.
fn assert_same_answer(got: Answer, expected: Answer, plan: &Plan) {
    match (got, expected) {
        (Answer::Traces { found: got, .. }, Answer::Traces { found: expected, .. }) => {
            let heads = |found: &[FoundTrace]| -> Vec<_> {
                found
                    .iter()
                    .map(|f| (f.rank, f.trace.trace_id, f.trace.spans.len()))
                    .collect()
            };
            assert_eq!(heads(&got), heads(&expected), "rank, trace, spans of {plan:#?}");
            for (got, expected) in got.iter().zip(&expected) {
                assert_same_spans(&got.trace.spans, &expected.trace.spans);
            }
        }
        (Answer::Calls { edges: got, .. }, Answer::Calls { edges: expected, .. }) => {
            assert_eq!(got, expected, "{plan:#?}");
        }
        (Answer::Columns { spans: got, .. }, Answer::Columns { spans: expected, .. }) => {
            assert_eq!(got, expected, "{plan:#?}");
        }
        (Answer::Groups { groups: got, .. }, Answer::Groups { groups: expected, .. }) => {
            assert_eq!(got, expected, "{plan:#?}");
        }
        // A catalogue also knows what only a superseded record had.
        (Answer::Operations(got), Answer::Operations(expected)) => {
            let is_of_a_part = |of: &Operation| of.name.is_empty() || &*of.name == UNROUTED;
            assert!(
                got.is_superset(&expected) && got.difference(&expected).all(is_of_a_part),
                "{got:?}: {plan:#?}"
            );
        }
        (Answer::AttributeNames(mut got), Answer::AttributeNames(mut expected)) => {
            for names in [&mut got, &mut expected] {
                names.retain(|(_, name)| &**name != NO_START);
            }
            assert_eq!(got, expected, "{plan:#?}");
        }
        (got, expected) => assert_eq!(got, expected, "{plan:#?}"),
    }
}
