//! Runs random plans on random federations. Every unmarked result must equal that of one store, and every caveat or
//! error must have its cause in an injected fault or in the budget.

use super::comparison::assert_same_result;
use super::fixture::{EndpointFault, MemberStore, TENANT, TestEndpoint, request, wait_until_memory_is_released};
use super::layout::{MemberLayout, SpanDistribution, count_crossing_traces, distribute, random_traces};
use super::plans::random_plan;
use crate::open_engine;
use common_model::ids::TenantId;
use common_plan::contract::{CaveatReason, PlanHints, PlanOptions, QueryContext, QueryError, collect};
use common_plan::query::{QueryPlan, QueryShape};
use std::collections::BTreeMap;
use std::sync::Arc;
use tests::contract_suite::{Random, with_weights};
use tests::short_or_long;
use vtselect_runner::query::federation::{CrossingBudget, Federation, LOCAL_MEMBER, Member, UnionSource};
use vtstorage_engine::store::Engine;

const PLANS_PER_SEED: usize = 50;
const TENANTS: [TenantId; 3] = [TENANT, TenantId(2), TenantId(3)];
const MEMBER_NAMES: [&str; 4] = [LOCAL_MEMBER, "eu", "us", "asia"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BudgetSize {
    Default,
    /// Just enough to fetch each crossing trace once.
    Medium,
    Tiny,
}

impl BudgetSize {
    const ALL: [Self; 3] = [Self::Default, Self::Medium, Self::Tiny];

    fn to_budget(self, members: &[MemberLayout], random: &mut Random) -> CrossingBudget {
        match self {
            Self::Default => CrossingBudget::default(),
            Self::Medium => CrossingBudget {
                fetched_traces: count_crossing_traces(members),
                ..CrossingBudget::default()
            },
            Self::Tiny => CrossingBudget {
                listed_traces: random.below(30) as usize,
                fetched_traces: random.below(8) as usize,
            },
        }
    }

    fn may_be_exceeded_by(self, shape: &QueryShape) -> bool {
        match self {
            Self::Default => false,
            // A search fetches traces again when it raises its limit.
            Self::Medium => matches!(shape, QueryShape::Summaries(_)),
            Self::Tiny => shape.needs_whole_traces(),
        }
    }
}

struct RandomFederation {
    federation: Arc<Federation>,
    /// The mirrors of each member.
    endpoints: Vec<Vec<Arc<TestEndpoint>>>,
    tenants: usize,
    budget: BudgetSize,
    reference: MemberStore,
}

impl RandomFederation {
    /// Sometimes makes mirrors of one remote member fail. Returns its name if all of them do.
    fn inject_faults(&self, random: &mut Random) -> Option<&'static str> {
        for endpoint in self.endpoints.iter().flatten() {
            *endpoint.fault.lock() = None;
        }
        let index = random.below(self.endpoints.len() as u64) as usize;
        if MEMBER_NAMES[index] == LOCAL_MEMBER || random.chance(60) {
            return None;
        }
        let mirrors = &self.endpoints[index];
        let failing = 1 + random.below(mirrors.len() as u64) as usize;
        for mirror in &mirrors[..failing] {
            let truncation = EndpointFault::Truncation(random.below(3) as usize);
            let fault = *random.pick(&[EndpointFault::Rejection, truncation]);
            let late = random.below(5 * self.tenants as u64);
            *mirror.fault.lock() = Some((fault, *random.pick(&[0, late])));
        }
        (failing == mirrors.len()).then_some(MEMBER_NAMES[index])
    }

    async fn check(&self, plan: &QueryPlan, random: &mut Random) {
        let failing = self.inject_faults(random);
        let names_failure = |message: &str| failing.is_some_and(|name| message.contains(&format!("member {name}")));
        let may_exceed_budget = self.budget.may_be_exceeded_by(&plan.shape);
        let is_grouping = matches!(plan.shape, QueryShape::SpanGroups(_) | QueryShape::ServiceGraph(_));
        let mut request = request(&TENANTS[1..self.tenants]);
        request.allow_partial = *random.pick(&[None, Some(true), Some(false)]);
        let must_be_exact = request.allow_partial == Some(false);
        let options = PlanOptions {
            partial_allowed: request.allow_partial == Some(true),
            hints: random_hints(&plan.shape, random),
            ..PlanOptions::default()
        };

        let context = QueryContext::unlimited().with_options(options.clone());
        let source = UnionSource::new(self.federation.clone(), TENANT, &request);
        let outcome = collect(&source, plan.clone(), context.clone()).await;
        wait_until_memory_is_released(&context).await;
        let got = match outcome {
            Ok(result) => result,
            Err(QueryError::Unavailable(message)) if names_failure(&message) && !options.partial_allowed => return,
            Err(QueryError::Unavailable(_)) if may_exceed_budget && must_be_exact => return,
            // A grouping fails if not even a sample fits into the budget.
            Err(QueryError::Unavailable(_)) if may_exceed_budget && is_grouping && !options.partial_allowed => return,
            Err(error) => panic!("{error}: {plan:?}"),
        };

        let mut caveats = context.caveats().list();
        // The reference applies the same weights.
        caveats.retain(|caveat| caveat.reason != CaveatReason::Downsampled);
        for caveat in &caveats {
            let has_cause = match caveat.reason {
                CaveatReason::Partial => names_failure(&caveat.message) && options.partial_allowed,
                CaveatReason::IncompleteTrace => may_exceed_budget && !must_be_exact,
                CaveatReason::TraceSample => may_exceed_budget && is_grouping && !must_be_exact,
                _ => false,
            };
            assert!(has_cause, "{caveat:?}: {plan:?}");
        }
        if caveats.is_empty() {
            let context = QueryContext::unlimited().with_options(options);
            let expected = collect(&*self.reference.source, plan.clone(), context).await;
            assert_same_result(&got, &expected.unwrap(), plan);
        }
    }
}

fn random_hints(shape: &QueryShape, random: &mut Random) -> PlanHints {
    let is_list = matches!(shape, QueryShape::Summaries(_) | QueryShape::Ranking { .. });
    PlanHints {
        has_exclusive_traces: random.chance(50),
        matches_overlap: is_list && random.chance(50),
        ..PlanHints::default()
    }
}

/// Stores the spans of a member, and returns it without mirrors. Its tenants are its own, so members can share an engine.
async fn load_member(index: usize, layout: &MemberLayout, engine: Option<&Arc<Engine>>) -> (Member, MemberStore) {
    let store = engine.cloned().map_or_else(MemberStore::in_memory, MemberStore::new);
    let tenants = BTreeMap::from(TENANTS.map(|tenant| (tenant, TenantId((index * TENANTS.len()) as u64 + tenant.0))));
    for (position, tenant) in tenants.values().enumerate() {
        // The tenants that requests do not name have duplicates, which would show in counts.
        let spans = &layout.spans_by_tenant[position % layout.spans_by_tenant.len()];
        let (first, second) = spans.split_at(spans.len() / 2);
        store.write(*tenant, first).await;
        if let Some(engine) = engine {
            engine.force_flush().await.unwrap();
        }
        store.write(*tenant, second).await;
    }
    let member = Member {
        tenants: Some(tenants),
        window: layout.window,
        ..Member::new(MEMBER_NAMES[index], Vec::new())
    };
    (member, store)
}

async fn run_seed(seed: usize) {
    // These three periods are coprime, so all combinations occur.
    let distribution = SpanDistribution::ALL[seed % SpanDistribution::ALL.len()];
    let budget = BudgetSize::ALL[seed % BudgetSize::ALL.len()];
    let uses_engine = seed % 7 == 6;
    eprintln!("seed {seed}: {distribution:?}, budget {budget:?}, engine {uses_engine}");

    let random = &mut Random::new(seed as u64);
    // An engine itself does not look for children that start hours after the time range.
    let are_irregular = budget == BudgetSize::Default && !uses_engine && random.chance(50);
    let mut spans = random_traces(random, are_irregular);
    if random.chance(20) {
        spans = with_weights(spans);
    }
    let tenants = 1 + random.below(TENANTS.len() as u64) as usize;
    let layouts = distribute(&spans, distribution, tenants, random);

    let directory = tempfile::tempdir().unwrap();
    let engine = uses_engine.then(|| open_engine(directory.path(), &[]));
    let mut members = Vec::new();
    let mut endpoints = Vec::new();
    for (index, layout) in layouts.iter().enumerate() {
        let (mut member, store) = load_member(index, layout, engine.as_ref()).await;
        let mut mirrors = vec![Arc::new(store.endpoint())];
        if member.name != LOCAL_MEMBER && random.chance(50) {
            mirrors.push(Arc::new(store.endpoint()));
        }
        for mirror in &mirrors {
            member.mirrors.push(mirror.clone());
        }
        members.push(member);
        endpoints.push(mirrors);
    }
    let fixture = RandomFederation {
        federation: Arc::new(Federation::new(members, budget.to_budget(&layouts, random))),
        endpoints,
        tenants,
        budget,
        reference: MemberStore::with_spans(&spans).await,
    };
    for _ in 0..PLANS_PER_SEED {
        let plan = random_plan(random, &spans);
        fixture.check(&plan, random).await;
        // Lets the background check for overlap run, which must not find any.
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn unmarked_results_equal_those_of_one_store() {
    for seed in 0..short_or_long(SpanDistribution::ALL.len() * BudgetSize::ALL.len(), 200) {
        run_seed(seed).await;
    }
}
