//! Runs a history, and compares results after each step.

use super::comparison::differences;
use super::deployment::{Deployment, FIRST_DAY};
use super::history::{History, Step};
use super::node::Node;
use super::plans;
use super::traffic::Traffic;
use common_cluster::NodeId;
use common_memory_store::{evaluate_plan, spans_within_horizon};
use common_model::date::Date;
use common_model::span::Span;
use common_model::span::dedup::deduplicate;
use common_model::time::TimeRange;
use common_plan::contract::{QueryContext, collect};
use common_plan::query::graph::ServiceGraphQuery;
use common_plan::query::traces::TraceHorizon;
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;
use tests::contract_suite::Random;

const MAX_PRINTED_DIFFERENCES: usize = 5;

/// The days before the first trace, for the clocks that are behind.
const MARGIN_DAYS: u32 = 5;

struct Run {
    deployment: Deployment,
    traffic: Traffic,
    /// Chooses the plans and the sizes of requests.
    random: Random,
    /// All spans that have arrived, also those in the trash.
    stored: Vec<Span>,
    /// Those of `stored` that are not in the trash.
    visible: Vec<Span>,
    /// The results of the reference implementation since `visible` last changed. Most steps do not change it.
    expected: Vec<(QueryPlan, QueryResult)>,
}

/// # Panics
/// If a step fails or a result is wrong, after printing the history up to that step.
pub fn run(history: &History) {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().unwrap();
    let mut begun = Vec::new();
    let steps = async {
        let mut run = Run::new(history);
        for step in &history.steps {
            begun.push(format!("{:3} {step:?}", begun.len() + 1));
            run.apply(*step).await;
            run.compare_sample().await;
        }
        for plan in plans::all(&mut run.random, &run.stored) {
            run.compare(&plan, None).await;
        }
    };
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| runtime.block_on(steps))) {
        eprintln!(
            "seed {} failed in or after the last of these steps, which began {} s before midnight with {:?}:\n{}",
            history.seed,
            history.secs_before_midnight,
            history.settings,
            begun.join("\n")
        );
        resume_unwind(panic);
    }
}

impl Run {
    fn new(history: &History) -> Self {
        // The history has used the sequence of the seed itself.
        let mut random = Random::new(!history.seed);
        let midnight = FIRST_DAY.saturating_add(MARGIN_DAYS).start();
        let start = midnight.saturating_sub(Duration::from_secs(history.secs_before_midnight));
        Self {
            deployment: Deployment::start(history.settings),
            traffic: Traffic::new(random.next_u64(), start),
            random,
            stored: Vec::new(),
            visible: Vec::new(),
            expected: Vec::new(),
        }
    }

    async fn apply(&mut self, step: Step) {
        let deployment = &mut self.deployment;
        match step {
            Step::Traffic(burst) => self.traffic.add_burst(&burst),
            Step::Wait { secs } => self.traffic.wait(secs),
            Step::Retry { percent } => self.traffic.retry(&self.stored, percent),
            Step::Update { percent } => self.traffic.update(&self.stored, percent),
            Step::Flush => deployment.flush().await,
            Step::Merge => deployment.merge().await,
            Step::RecordNeighbors => deployment.record_neighbors(),
            Step::BuildRollups => deployment.build_rollups().await,
            Step::ExpectRollups => self.expect_rollups().await,
            Step::CompareRecent => self.compare_recent().await,
            Step::Restart { node } => deployment.restart(deployment.nth_node(node)),
            Step::Trash { earlier_days } => {
                let day = self.traffic.now().day().saturating_sub(earlier_days);
                self.retain_from(day).await;
            }
            Step::Restore => self.retain_from(FIRST_DAY).await,
            Step::Cluster(step) => deployment.run_cluster_step(step).await,
        }
        if let Step::Traffic(_) | Step::Wait { .. } | Step::Retry { .. } | Step::Update { .. } = step {
            self.deliver().await;
        }
        self.deployment.nodes.values().for_each(Node::wait_for_merges);
    }

    async fn deliver(&mut self) {
        let arrivals = self.traffic.take_arrivals(self.deployment.first_day);
        for request in arrivals.chunks(*self.random.pick(&[40, 1_000])) {
            self.deployment.write(request).await;
        }
        if !arrivals.is_empty() {
            self.stored.extend(arrivals);
            self.stored = deduplicate(std::mem::take(&mut self.stored));
            self.update_visible();
        }
    }

    async fn retain_from(&mut self, day: Date) {
        self.deployment.retain_from(day).await;
        self.update_visible();
    }

    fn update_visible(&mut self) {
        let is_visible = |span: &&Span| span.start.day() >= self.deployment.first_day;
        self.visible = self.stored.iter().filter(is_visible).cloned().collect();
        self.expected.clear();
    }

    async fn expect_rollups(&mut self) {
        for plan in [plans::spans_by_service(), plans::graph(ServiceGraphQuery::summary())] {
            assert!(self.compare(&plan, None).await > 0, "no rollup serves {plan:?}");
        }
    }

    async fn compare_recent(&mut self) {
        let now = self.traffic.now();
        let range = TimeRange::new(now.saturating_sub(Duration::from_mins(5)), now);
        let mut plans = plans::all(&mut self.random, &self.stored);
        plans.push(plans::below_failures());
        for plan in plans {
            self.compare(&QueryPlan { range, ..plan }, None).await;
        }
    }

    /// Compares the whole service graph, which depends on the most, and one other result.
    async fn compare_sample(&mut self) {
        self.compare(&plans::graph(ServiceGraphQuery::details()), None).await;
        let plans = plans::all(&mut self.random, &self.stored);
        let plan = self.random.pick(&plans);
        let stale = self.deployment.dispensable_node(&mut self.random);
        let stale = stale.filter(|_| self.random.chance(30));
        self.compare(plan, stale).await;
    }

    /// Returns the number of spans or calls that came from rollups.
    async fn compare(&mut self, plan: &QueryPlan, stale: Option<NodeId>) -> u64 {
        let context = QueryContext::unlimited();
        let actual = collect(&*self.deployment.source(stale), plan.clone(), context.clone()).await;
        let actual = actual.unwrap_or_else(|error| panic!("{error}: {plan:?}, stale node: {stale:?}"));
        let rollup_rows = context.rollup_rows().read();
        let differences = differences(&actual, self.expected(plan));
        assert!(
            differences.is_empty(),
            "{} differences with {rollup_rows} rows from rollups in {plan:?}, stale node: {stale:?}, caveats: {:?}\n{}",
            differences.len(),
            context.caveats().messages(),
            differences[..differences.len().min(MAX_PRINTED_DIFFERENCES)].join("\n")
        );
        rollup_rows
    }

    fn expected(&mut self, plan: &QueryPlan) -> &QueryResult {
        let known = self.expected.iter().position(|(known, _)| known == plan);
        let index = known.unwrap_or(self.expected.len());
        if known.is_none() {
            let result = self.evaluate(plan);
            self.expected.push((plan.clone(), result));
        }
        &self.expected[index].1
    }

    /// Returns the result of a `MemoryStore` with the visible spans and with the limits of the deployment.
    fn evaluate(&self, plan: &QueryPlan) -> QueryResult {
        let evaluate = |spans: &[Span]| evaluate_plan(plan, spans, &QueryContext::unlimited()).unwrap();
        let hours = self.deployment.settings.max_trace_hours;
        if hours > 0 && matches!(plan.shape, QueryShape::Summaries(_) | QueryShape::SpanGroups(_)) {
            let horizon = TraceHorizon::new(plan.range, Duration::from_hours(hours));
            return evaluate(&spans_within_horizon(&self.visible, horizon));
        }
        evaluate(&self.visible)
    }
}
