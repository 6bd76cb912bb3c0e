//! One request's queries: the query itself and those inside of it.

use common::contract::QueryContext;
use common::ids::TenantId;
use common::query::{Answer, Groups, Plan, RowPart, ScanStats};
use common::schedule::idle;
use common::span::Span;
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Instant;
use tokio::runtime::Handle;

use super::super::ast::{Filter, Pipe, Query};
use super::super::exec::filters::{RowFilter, with_values};
use super::super::exec::pipes::of_counts;
use super::super::exec::{Account, ExecContext, ExecError, Flow, Out, Pipeline, Rows, Subqueries, subquery_values};
use super::super::fields::{StreamTexts, add_genai_fields, span_rows};
use super::super::plan::{Grouping, Layout, Planned, Source, at_time_offset, plan};
use super::super::value::SECOND;
use super::{PlanRun, Report};
use crate::query::QuerySession;

/// What the queries of a request share.
#[derive(Debug, Clone)]
pub struct RequestContext {
    pub tenant: TenantId,
    /// The moment they are evaluated at, unix nanoseconds
    pub now: i64,
    /// What rates are divided by; without it the length of each query's time range
    pub rate_seconds: Option<f64>,
}

/// Runs the queries of one request. Cheap to clone.
#[derive(Clone)]
pub struct Engine(Arc<EngineInner>);

struct EngineInner {
    session: QuerySession,
    runtime: Handle,
    request: RequestContext,
    report: Mutex<Report>,
}

impl Engine {
    /// An engine that waits for storage on `runtime`.
    pub fn new(session: QuerySession, runtime: Handle, request: RequestContext) -> Self {
        let report = Mutex::default();
        Self(Arc::new(EngineInner {
            session,
            runtime,
            request,
            report,
        }))
    }

    /// The limits of the request.
    pub fn limits(&self) -> &QueryContext {
        self.0.session.context()
    }

    /// For those who ask storage themselves, within [`Self::wait`].
    pub fn session(&self) -> &QuerySession {
        &self.0.session
    }

    /// Notes that the request has its answer.
    pub fn answered(&self) {
        self.0.session.answered();
    }

    /// What all plans took so far.
    pub fn report(&self) -> Report {
        Report {
            hides_scans: self.0.session.hides_scans(),
            ..self.0.report.lock().clone()
        }
    }

    /// The texts of the tenant's streams.
    pub fn streams(&self) -> StreamTexts {
        StreamTexts::new(self.tenant())
    }

    pub(super) fn tenant(&self) -> TenantId {
        self.0.request.tenant
    }

    /// Runs a query, and gives its rows to `out` until there are no more or `out` has enough. Blocks.
    pub fn run(&self, query: &Query, out: &mut Out<'_>) -> Result<(), ExecError> {
        self.execute(query, out, Taker::OfRows)
    }

    /// As [`Self::run`]; where the rows are spans as they are stored, they are given to `whole` instead.
    pub fn run_to_spans(&self, query: &Query, out: &mut Out<'_>, whole: &mut OutSpans<'_>) -> Result<(), ExecError> {
        self.execute(query, out, Taker::OfSpans(whole))
    }

    fn execute(&self, query: &Query, out: &mut Out<'_>, taker: Taker<'_, '_>) -> Result<(), ExecError> {
        let earlier = at_time_offset(query);
        let query = earlier.as_ref().unwrap_or(query);
        let context = self.context(query);
        let filter = with_values(&query.filter, &mut |subquery| subquery_values(subquery, &context))?;
        let filter = self.with_labels(filter)?;
        let mut planned = plan(query, &filter, self.0.request.tenant)?;
        if planned.counts_rows() {
            self.limits().set_counts_rows();
        }
        if planned.counts_rows() || matches!(taker, Taker::Pipes) {
            planned.add_weights();
        }
        let mut pipeline = Pipeline::new(planned.pipes, &context)?;
        let input = Input {
            engine: self,
            context: &context,
            planned: &planned,
        };
        match taker {
            Taker::OfSpans(whole) if planned.is_of_whole_spans() => input.spans(whole),
            _ => {
                input.push_through(&mut pipeline, out)?;
                pipeline.finish(out)
            }
        }
    }

    pub(super) fn context(&self, query: &Query) -> ExecContext {
        let own = || query.time_range().length().map(|length| length as f64 / SECOND as f64);
        ExecContext {
            query: self.limits().clone(),
            now: self.0.request.now,
            rate_seconds: self.0.request.rate_seconds.or_else(own).unwrap_or(1.0),
            subqueries: Arc::new(self.clone()),
        }
    }

    /// The whole answer to a plan for groups, and the account of the memory that it takes.
    pub(super) fn groups(&self, plan: Plan, run: Explain) -> Result<(Groups, Account), ExecError> {
        let mut account = Account::beside_pipes(self.limits(), "the list of groups");
        let mut whole = Answer::empty_for(&plan);
        let mut accounted = 0;
        self.each_part(plan, run, &mut |part| {
            // Nodes mostly return the same groups, so the merged result is measured, not the sum of its parts.
            account.shrink(accounted);
            whole.merge(part);
            whole.compact_if_needed(self.limits());
            if let Answer::Groups { groups, .. } = &whole {
                accounted = groups.memory_bytes();
                account.grow(accounted)?;
            }
            Ok(Flow::More)
        })?;
        match whole {
            Answer::Groups { groups, .. } => Ok((groups, account)),
            _ => Ok((Groups::default(), account)),
        }
    }

    /// Gives the parts of the answer to `take` until there are no more or it has enough.
    pub(super) fn each_part(
        &self,
        plan: Plan,
        run: Explain,
        take: &mut dyn FnMut(Answer) -> Result<Flow, ExecError>,
    ) -> Result<(), ExecError> {
        let started = Instant::now();
        let mut stats = ScanStats::default();
        let mut parts = self.wait(self.0.session.parts(plan.clone()))??;
        while let Some(part) = self.wait(parts.next())? {
            let part = part?;
            add_stats(&mut stats, &part);
            if take(part)? == Flow::Enough {
                break;
            }
        }
        self.0.report.lock().runs.push(PlanRun {
            plan,
            residual: run.residual,
            pipes: run.pipes,
            stats,
            took: started.elapsed(),
        });
        Ok(())
    }

    /// Waits for storage until the query ends. Other queries have the thread's place meanwhile.
    pub fn wait<F: Future>(&self, work: F) -> Result<F::Output, ExecError> {
        let limits = self.limits();
        let done = async {
            tokio::select! {
                biased;
                done = work => Ok(done),
                ended = limits.ended() => Err(ended),
            }
        };
        idle(|| self.0.runtime.block_on(done)).map_err(|ended| {
            limits.cancel();
            ended.into()
        })
    }
}

impl Subqueries for Engine {
    fn run(&self, query: &Query, out: &mut Out<'_>) -> Result<(), ExecError> {
        Engine::run(self, query, out)
    }

    fn run_with_weights(&self, query: &Query, out: &mut Out<'_>) -> Result<(), ExecError> {
        self.execute(query, out, Taker::Pipes)
    }
}

/// Who takes the rows of a query.
enum Taker<'t, 'o> {
    /// One who counts nothing
    OfRows,
    /// One who takes whole spans where the rows are such
    OfSpans(&'t mut OutSpans<'o>),
    /// Those of another query, which may count them
    Pipes,
}

/// Takes whole spans.
pub type OutSpans<'a> = dyn FnMut(Vec<Span>) -> Result<Flow, ExecError> + 'a;

/// What a report says of a plan besides the plan.
#[derive(Debug, Clone, Default)]
pub(super) struct Explain {
    pub residual: Option<String>,
    pub pipes: Vec<String>,
}

/// Where the rows of a query come from.
struct Input<'a> {
    engine: &'a Engine,
    context: &'a ExecContext,
    planned: &'a Planned<'a>,
}

impl Input<'_> {
    fn push_through(&self, pipeline: &mut Pipeline, out: &mut Out<'_>) -> Result<(), ExecError> {
        let plan = self.planned.plan.clone();
        let mut push = |rows: Rows| {
            self.context.query.thinned().set_if(rows.stand_for_more());
            pipeline.push(rows, out)
        };
        match &self.planned.source {
            Source::Rows(layout) => self.rows(layout, &mut push),
            Source::Stats(grouping) => self.stats(plan, grouping, &mut push),
            Source::Counts(grouping, pipe) => self.counts(plan, grouping, pipe, &mut push),
            Source::FieldNames(pipe) => self.engine.field_names(plan, pipe, &mut push),
            Source::Facets(pipe) => self.engine.facets(plan, pipe, self.context, &mut push),
        }
    }

    fn explain(&self) -> Explain {
        Explain {
            residual: self.planned.residual.as_ref().map(Filter::to_string),
            pipes: self.planned.pipes.iter().map(Pipe::to_string).collect(),
        }
    }

    fn streams(&self) -> StreamTexts {
        self.engine.streams()
    }

    /// Gives the rows to `out` as they are.
    fn spans(&self, out: &mut OutSpans<'_>) -> Result<(), ExecError> {
        self.each_row_part(&mut |part| match part {
            RowPart::Spans(spans) => out(spans),
            RowPart::Columns(_) => Ok(Flow::More),
        })
    }

    fn each_row_part(&self, take: &mut dyn FnMut(RowPart) -> Result<Flow, ExecError>) -> Result<(), ExecError> {
        let plan = self.planned.plan.clone();
        self.engine.each_part(plan, self.explain(), &mut |answer| {
            if let Answer::Rows { parts, .. } = answer {
                for part in parts {
                    if take(part)? == Flow::Enough {
                        return Ok(Flow::Enough);
                    }
                }
            }
            Ok(Flow::More)
        })
    }

    fn rows(&self, layout: &Layout, push: &mut Out<'_>) -> Result<(), ExecError> {
        let residual = self.planned.residual.as_ref().map(RowFilter::new).transpose()?;
        let mut streams = self.streams();
        let reads_genai_fields = self.planned.reads_genai_fields();
        self.each_row_part(&mut |part| {
            let mut account = Account::beside_pipes(&self.context.query, "a block of rows");
            let weights = layout.weights(&part);
            let mut rows = match part {
                RowPart::Spans(spans) if reads_genai_fields => {
                    let mut rows = span_rows(&spans, &mut streams);
                    add_genai_fields(&mut rows, &spans, &self.engine.session().prices());
                    rows
                }
                part => layout.rows(part, &mut streams),
            };
            rows.set_weights(weights);
            account.grow(rows.memory_bytes())?;
            if let Some(residual) = &residual {
                let keep = residual.matches(&rows);
                if keep.contains(&false) {
                    rows.retain(&keep);
                }
            }
            push(rows)
        })
    }

    fn stats(&self, plan: Plan, grouping: &Grouping, push: &mut Out<'_>) -> Result<(), ExecError> {
        let (groups, _account) = self.engine.groups(plan, self.explain())?;
        let seconds = self.context.rate_seconds;
        let groups = match self.planned.pipes.first() {
            Some(Pipe::Sort(sort)) => grouping.first_of(groups, sort, seconds, &self.context.query)?,
            _ => groups,
        };
        grouping.rows(groups, seconds, &mut self.streams(), &mut |rows: Rows| {
            Ok(push(rows)? == Flow::More)
        })
    }

    fn counts(&self, plan: Plan, grouping: &Grouping, pipe: &Pipe, push: &mut Out<'_>) -> Result<(), ExecError> {
        // The hint holds for the whole request, and `push` may run subqueries. So it must not outlast this plan.
        let limits = self.engine.limits();
        limits.set_enough_groups(self.planned.enough_groups().unwrap_or(0));
        let found = self.engine.groups(plan, self.explain());
        limits.set_enough_groups(0);
        let (groups, _account) = found?;
        let mut streams = self.streams();
        of_counts(pipe, &mut grouping.counted(groups, &mut streams), self.context, push)
    }
}

fn add_stats(all: &mut ScanStats, part: &Answer) {
    match part {
        Answer::Traces { stats, .. }
        | Answer::Calls { stats, .. }
        | Answer::Rows { stats, .. }
        | Answer::Groups { stats, .. }
        | Answer::Columns { stats, .. }
        | Answer::Summaries { stats, .. } => all.add(stats),
        Answer::Services(_) | Answer::Operations(_) | Answer::AttributeNames(_) => {}
    }
}
