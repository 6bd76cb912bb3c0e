//! What storage answers for each function of a query over time, and the series that this makes.

use super::super::error::ApiError;
use super::super::session::TempoSession;
use super::super::traceql::ast::{Function, Metrics};
use super::differences::Differences;
use super::exemplars::Exemplars;
use super::function::{FunctionCall, KeyPart, OverTime};
use super::groups::Hold;
use super::request::Request;
use super::series::Series;
use super::value_counts::ValueCounts;
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::{Answer, Column, FieldValues, Groups, Plan, ScanStats, Shape};
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What storage has answered for one function.
pub(super) enum FunctionAnswer {
    Numbers {
        of: Arc<OverTime>,
        groups: Groups,
        /// Those of the groups' keys
        parts: Vec<KeyPart>,
        exemplars: Option<(Exemplars, Vec<Answer>)>,
    },
    Differences {
        of: Arc<Differences>,
        counts: ValueCounts,
        /// The same of the roots of their traces, unless these are too many
        roots: Option<Groups>,
        /// Fields that were not counted
        left_out: BTreeSet<Column>,
    },
}

impl FunctionAnswer {
    /// Asks for all functions of a query at once. They come in its order.
    pub(super) async fn ask_all(
        asking: &TempoSession,
        tenant: TenantId,
        metrics: &Metrics,
        request: &Request,
    ) -> Result<(Vec<Self>, ScanStats), ApiError> {
        let mut functions = Vec::new();
        functions_of(metrics, &mut functions);
        let answers = functions
            .into_iter()
            .map(|call| Self::ask(asking, tenant, call, request));
        let (mut all, mut stats) = (Vec::new(), ScanStats::default());
        for (answer, more) in try_join_all(answers).await? {
            stats.add(&more);
            all.push(answer);
        }
        Ok((all, stats))
    }

    async fn ask(
        asking: &TempoSession,
        tenant: TenantId,
        call: FunctionCall<'_>,
        request: &Request,
    ) -> Result<(Self, ScanStats), ApiError> {
        let (stages, function, _) = call;
        if let Function::Compare(selection, numbers) = function {
            let of = Arc::new(Differences::new(stages, selection, numbers, request)?);
            let questions = Questions::new(asking);
            return match of.needs_traces() {
                true => questions.in_traces(tenant, of).await,
                false => questions.in_columns(tenant, of).await,
            };
        }
        let of = Arc::new(OverTime::new(call, request)?.ok_or_else(ApiError::unexpected)?);
        let (plan, parts) = of.plan(tenant);
        let exemplars = Exemplars::new(&of, stages, request.max_exemplars);
        let plans = exemplars.iter().flat_map(|exemplars| exemplars.plans(tenant));
        let examples = try_join_all(plans.map(|plan| asking.ask(plan)));
        let (answer, examples) = match plan.shape {
            // These take much memory: one after the other.
            Shape::SpanGroups(_) => (asking.ask(plan).await?, examples.await?),
            _ => tokio::try_join!(asking.ask(plan), examples)?,
        };
        let (groups, stats) = groups_of(answer)?;
        let answer = Self::Numbers {
            of,
            groups,
            parts,
            exemplars: exemplars.map(|exemplars| (exemplars, examples)),
        };
        Ok((answer, stats))
    }

    /// The series, of which `most` are wanted, and whether some were left out.
    ///
    /// # Errors
    /// Those of `hold`, and once the query is cancelled or late.
    pub(super) fn series(self, most: usize, hold: Hold<'_>) -> Result<(Vec<Series>, bool), QueryError> {
        match self {
            Self::Numbers {
                of,
                groups,
                parts,
                exemplars,
            } => {
                let (mut series, is_cut) = of.series(groups, &parts, most, hold)?;
                if let Some((exemplars, answers)) = exemplars {
                    exemplars.add_to(&mut series, &answers);
                }
                Ok((series, is_cut))
            }
            Self::Differences {
                of,
                counts,
                roots,
                left_out,
            } => Ok((of.series(counts, roots.as_ref(), &left_out, hold)?, false)),
        }
    }
}

/// The questions of a `compare()`, which follow from each other.
struct Questions<'a> {
    asking: &'a TempoSession,
    stats: ScanStats,
}

impl<'a> Questions<'a> {
    fn new(asking: &'a TempoSession) -> Self {
        let stats = ScanStats::default();
        Self { asking, stats }
    }

    async fn ask(&mut self, plan: Plan) -> Result<Groups, QueryError> {
        let Answer::Groups { groups, stats } = self.asking.ask(plan).await? else {
            return Err(QueryError::unexpected());
        };
        self.stats.add(&stats);
        Ok(groups)
    }

    async fn counts(
        &self,
        of: &Arc<Differences>,
        values: Groups,
        rare: BTreeSet<Column>,
    ) -> Result<(ValueCounts, Vec<FieldValues>), QueryError> {
        self.hold(&values)?;
        let of = of.clone();
        self.asking.work(move || Ok(of.counts(&values, rare))).await
    }

    async fn with_courses(&self, mut counts: ValueCounts, courses: Groups) -> Result<ValueCounts, QueryError> {
        self.hold(&courses)?;
        let add = move || {
            counts.add_courses(&courses);
            Ok(counts)
        };
        self.asking.work(add).await
    }

    /// What is known of groups is about as large as they are.
    fn hold(&self, groups: &Groups) -> Result<(), QueryError> {
        self.asking.hold(groups.own_bytes(), "the values that are compared")
    }

    /// Where columns of single spans tell all. Most values are in no series: so intervals are counted of the most frequent only.
    async fn in_columns(
        mut self,
        tenant: TenantId,
        of: Arc<Differences>,
    ) -> Result<(FunctionAnswer, ScanStats), ApiError> {
        let values = match of.is_over_time() {
            true => match self.ask(of.plan_over_time(tenant)).await {
                // A storage node of an earlier release has to be asked twice.
                Err(QueryError::Invalid(_)) => self.ask(of.plan(tenant)).await?,
                values => values?,
            },
            false => self.ask(of.plan(tenant)).await?,
        };
        let (mut counts, missing) = self.counts(&of, values, BTreeSet::new()).await?;
        if !missing.is_empty() {
            let courses = self.ask(of.plan_of_courses(tenant, missing)).await?;
            counts = self.with_courses(counts, courses).await?;
        }
        self.with_roots(tenant, of, counts, BTreeSet::new()).await
    }

    /// Where spans are counted in whole traces, which are read for the values of the fields that single spans tell.
    async fn in_traces(
        mut self,
        tenant: TenantId,
        of: Arc<Differences>,
    ) -> Result<(FunctionAnswer, ScanStats), ApiError> {
        let all_fields = self.ask(of.plan_of_fields(tenant)).await?;
        let rare = of.rare_attributes(&all_fields);
        let (fields, left_out) = Differences::fields_of(&all_fields, &rare);
        drop(all_fields);
        let values = match fields.is_empty() {
            true => Groups::default(),
            false => self.in_these_traces(&of, of.plan_of_traces(tenant, fields)).await?,
        };
        let (mut counts, missing) = self.counts(&of, values, rare).await?;
        if !missing.is_empty() {
            let plan = of.plan_of_traces_over_time(tenant, missing);
            let courses = self.in_these_traces(&of, plan).await?;
            counts = self.with_courses(counts, courses).await?;
        }
        self.with_roots(tenant, of, counts, left_out).await
    }

    /// Asks for the roots, too. If they have too many different names for the memory, the other fields are given all the same.
    async fn with_roots(
        mut self,
        tenant: TenantId,
        of: Arc<Differences>,
        counts: ValueCounts,
        left_out: BTreeSet<Column>,
    ) -> Result<(FunctionAnswer, ScanStats), ApiError> {
        let query = self.asking.context();
        let before = query.memory_used();
        let roots = match self.ask(of.plan_of_roots(tenant)).await {
            Err(QueryError::OverBudget { .. }) => {
                // A plan that fails gives nothing back.
                query.release(query.memory_used().saturating_sub(before));
                None
            }
            groups => {
                let (groups, of) = (groups?, of.clone());
                Some(self.asking.work(move || of.of_traces(groups)).await?)
            }
        };
        let answer = FunctionAnswer::Differences {
            of,
            counts,
            roots,
            left_out,
        };
        Ok((answer, self.stats))
    }

    async fn in_these_traces(&mut self, of: &Arc<Differences>, plan: Plan) -> Result<Groups, ApiError> {
        let (groups, of) = (self.ask(plan).await?, of.clone());
        Ok(self.asking.work(move || of.of_traces(groups)).await?)
    }
}

fn groups_of(answer: Answer) -> Result<(Groups, ScanStats), ApiError> {
    match answer {
        Answer::Groups { groups, stats } => Ok((groups, stats)),
        _ => Err(ApiError::unexpected()),
    }
}

/// All functions over time, from the left.
fn functions_of<'m>(metrics: &'m Metrics, found: &mut Vec<FunctionCall<'m>>) {
    match metrics {
        Metrics::Of { stages, function, by } => found.push((stages, function, by)),
        Metrics::Ranked { of, .. } | Metrics::Where(of, ..) => functions_of(of, found),
        Metrics::Math(_, sides) => {
            functions_of(&sides.0, found);
            functions_of(&sides.1, found);
        }
        Metrics::Number(_) => {}
    }
}
