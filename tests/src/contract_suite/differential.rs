//! Differential test against the reference implementation. Both stores receive random requests with duplicate and
//! partial spans, and must return equal results for random plans.

use super::harness::{FlushMode, StoreHarness, TENANT, assert_same_spans};
use super::random::{SpanGenerator, random_plan, with_weights};
use super::store::StoreUnderTest;
use super::unreliable_sender::{PLACEHOLDER_NAME, UnreliableSender};
use common_memory_store::MemoryStore;
use common_model::span::dedup::MISSING_START_KEY;
use common_model::time::TimeRange;
use common_plan::query::{
    AggregateFunction, AggregateQuery, Column, FunctionKind, GroupKey, QueryPlan, QueryResult, QueryShape, RankedTrace,
    ServiceOperation, SpanField, SpanFilter,
};
use std::sync::Arc;

/// Requests per store.
const REQUESTS: u64 = 8;
/// Number of plans that run after each request.
const PLANS: u64 = 25;

/// Compares stores from `factory` with [`MemoryStore`] for `rounds` rounds, in every supported flush mode. The last
/// seed printed before a panic reproduces it in a single round.
pub async fn differential<F, Fut>(factory: F, seed: u64, rounds: u64)
where
    F: Fn() -> Fut,
    Fut: Future<Output = StoreUnderTest>,
{
    for round in 0..rounds {
        for mode in FlushMode::ALL {
            let store = factory().await;
            if mode != FlushMode::Head && !store.can_flush() {
                continue;
            }
            eprintln!("differential test: seed {}, mode {mode:?}", seed + round);
            run_round(StoreHarness::new(store, mode), seed + round).await;
        }
    }
}

/// Runs one round. Spans have weights if the seed is odd.
async fn run_round(harness: StoreHarness, seed: u64) {
    let mut generator = SpanGenerator::new(seed);
    let memory = Arc::new(MemoryStore::new());
    let reference = StoreHarness::new(StoreUnderTest::new(memory.clone(), memory), FlushMode::Head);
    let mut sender = UnreliableSender::new(generator.random.next_u64());
    for _ in 0..REQUESTS {
        let count = 1 + generator.random.below(60);
        let spans = generator.spans(count);
        let spans = sender.request(if seed % 2 == 1 { with_weights(spans) } else { spans });
        harness.write_as(TENANT, &spans).await;
        reference.write_as(TENANT, &spans).await;
        let plans: Vec<QueryPlan> = (0..PLANS).map(|_| random_plan(&mut generator.random)).collect();
        for plan in plans.into_iter().chain(count_plans()) {
            let expected = reference.query(plan.clone()).await;
            let got = harness.query(plan.clone()).await;
            assert_same_result(got, expected, &plan);
        }
    }
}

/// Returns plans that count all spans, for which stores have fast paths.
fn count_plans() -> [QueryPlan; 2] {
    let count = AggregateFunction {
        kind: FunctionKind::Count,
        columns: Vec::new(),
        condition: None,
    };
    let name = GroupKey {
        column: Column::Field(SpanField::Name),
        bucket: None,
    };
    [Vec::new(), vec![name]].map(|by| QueryPlan {
        tenant: TENANT,
        range: TimeRange::ALL,
        filter: SpanFilter::All,
        shape: QueryShape::Aggregate(AggregateQuery {
            by,
            functions: vec![count.clone()],
        }),
    })
}

/// Asserts that two results are equal, ignoring execution statistics.
fn assert_same_result(got: QueryResult, expected: QueryResult, plan: &QueryPlan) {
    match (got, expected) {
        (QueryResult::Traces { found: got, .. }, QueryResult::Traces { found: expected, .. }) => {
            let outline = |found: &[RankedTrace]| -> Vec<_> {
                found
                    .iter()
                    .map(|f| (f.rank, f.trace.trace_id, f.trace.spans.len()))
                    .collect()
            };
            assert_eq!(outline(&got), outline(&expected), "rank, trace, spans of {plan:#?}");
            for (got, expected) in got.iter().zip(&expected) {
                assert_same_spans(&got.trace.spans, &expected.trace.spans);
            }
        }
        (QueryResult::Columns { spans: got, .. }, QueryResult::Columns { spans: expected, .. }) => {
            assert_eq!(got, expected, "{plan:#?}");
        }
        (QueryResult::Groups { groups: got, .. }, QueryResult::Groups { groups: expected, .. }) => {
            assert_eq!(got, expected, "{plan:#?}");
        }
        // The catalog also lists names that occurred only in superseded records.
        (QueryResult::Operations(got), QueryResult::Operations(expected)) => {
            let is_from_partial_record =
                |operation: &ServiceOperation| operation.name.is_empty() || &*operation.name == PLACEHOLDER_NAME;
            assert!(
                got.is_superset(&expected) && got.difference(&expected).all(is_from_partial_record),
                "{got:?}: {plan:#?}"
            );
        }
        (QueryResult::AttributeNames(mut got), QueryResult::AttributeNames(mut expected)) => {
            for names in [&mut got, &mut expected] {
                names.retain(|(_, name)| &**name != MISSING_START_KEY);
            }
            assert_eq!(got, expected, "{plan:#?}");
        }
        (got, expected) => assert_eq!(got, expected, "{plan:#?}"),
    }
}
