//! A call of a tool at work. It is one query: all its plans share a turn, a deadline and a budget of memory, and end with the client.

use super::arguments::Arguments;
use super::report::{Outcome, Refusal};
use super::tool::Tool;
use crate::findings::Reader;
use crate::findings::trace::TraceReader;
use crate::http::Params;
use crate::query::{PlainText, QueryRequest, QueryRunner, QuerySession};
use crate::tempo::metrics::{Intervals, Numbers, numbers};
use crate::tempo::traceql::ast::Query;
use common::contract::QueryError;
use common::ids::TenantId;
use common::query::{Answer, Filter, Plan, Shape};
use common::running::Caller;
use common::schedule::idle;
use common::time::{TimeRange, UnixNanos};
use serde_json::{Map, Value, json};
use std::sync::Arc;
use tokio::runtime::Handle;

const ESTIMATED: &str = "ESTIMATED: the time range includes downsampled data. Counts, rates and quantiles are \
     estimated from the retained traces, and most ordinary traces have been deleted.";

pub(super) struct Asker {
    pub(super) by: Caller,
    pub(super) tenant: TenantId,
    /// Those of the URL, which may allow partial answers
    pub(super) params: Params,
}

/// Its calls block: they belong on the threads that queries share.
pub(super) struct Inquiry {
    pub(super) tool: &'static Tool,
    pub(super) arguments: Arguments,
    pub(super) now: UnixNanos,
    pub(super) tenant: TenantId,
    pub(super) session: Arc<QuerySession>,
    runtime: Handle,
}

pub(super) async fn run(runner: &QueryRunner, asker: Asker, tool: &'static Tool, given: Map<String, Value>) -> Outcome {
    let arguments = Arguments::new(tool, given)?;
    let text = format!("mcp {} {}", tool.name, arguments.with(json!({})));
    let request = QueryRequest::new::<PlainText>(&asker.by, &text, tool.answers, &asker.params)?;
    let session = Arc::new(runner.begin(asker.tenant, None, request).await?);
    // The thread keeps the session when the client has gone.
    let _client = session.cancel_with_client();
    let inquiry = Inquiry {
        tool,
        arguments,
        now: UnixNanos::now(),
        tenant: asker.tenant,
        session: session.clone(),
        runtime: Handle::current(),
    };
    let mut outcome = session.work(move |_| (tool.run)(&inquiry)).await;
    if outcome.is_ok() {
        session.answered();
    }
    if let (Ok(report), true) = (&mut outcome, session.context().thinned().is_set()) {
        report.warn(ESTIMATED);
    }
    if let Some(warning) = session.partial().warning() {
        let (Ok(report) | Err(Refusal(report))) = &mut outcome;
        report.warn(&format!("PARTIAL RESULT: {warning}."));
    }
    outcome
}

impl Inquiry {
    /// Waits for work of its session, which ends by itself with the query.
    pub(super) fn wait<F: Future>(&self, work: F) -> F::Output {
        idle(|| self.runtime.block_on(work))
    }

    pub(super) fn ask(&self, range: TimeRange, filter: Filter, shape: Shape) -> Result<Answer, QueryError> {
        self.wait(self.session.whole(Plan {
            tenant: self.tenant,
            range,
            filter,
            shape,
        }))
    }

    /// What `find` finds among the spans that `filter` holds for.
    pub(super) fn find<T>(
        &self,
        filter: &Filter,
        find: impl FnOnce(&Reader<'_>) -> Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        find(&Reader {
            ask: &|plan| self.wait(self.session.whole(plan)),
            thinned: self.session.context().thinned(),
            tenant: self.tenant,
            filter: filter.clone(),
        })
    }

    pub(super) fn traces(&self) -> TraceReader<'_> {
        TraceReader {
            session: &self.session,
            tenant: self.tenant,
        }
    }

    /// The answer to a query of TraceQL metrics, with `most` series at most.
    pub(super) fn numbers(&self, query: Query, intervals: Intervals, most: usize) -> Result<Numbers, Refusal> {
        Ok(self.wait(numbers(self.session.clone(), self.tenant, query, intervals, most))?)
    }

    /// A refusal that proposes the same call with the members of the object `changes`.
    pub(super) fn mended(&self, refusal: Refusal, changes: Value) -> Refusal {
        refusal.next(self.tool, &self.arguments.with(changes))
    }
}
