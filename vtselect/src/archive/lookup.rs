//! Runs the plans that open a trace on the live storage and on the archive at the same time.
//!
//! Traces and rows come from both, and their consumers remove duplicate spans. Groups cannot be deduplicated, so those
//! of the archive are used only if the live storage has none. `members` relies on the duplicates.

use super::deployment::{Archive, READ_FAILURE};
use common_macros::boxed_async;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource as _};
use common_plan::query::{QueryPlan, QueryResult, QueryShape};
use futures::future::{Either, ready, select};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use std::time::Duration;
use vtselect_runner::query::federation::{MemberCall, MemberEndpoint, required_traces};

/// How long a silent archive may delay spans that the live storage has returned.
const MAX_LIVE_DELAY: Duration = Duration::from_millis(800);

pub(super) struct LiveWithArchive {
    pub(super) live: Arc<dyn MemberEndpoint>,
    pub(super) archive: Arc<Archive>,
}

#[boxed_async]
impl MemberEndpoint for LiveWithArchive {
    async fn query(
        &self,
        plan: QueryPlan,
        context: QueryContext,
        call: MemberCall,
    ) -> Result<QueryResultStream, QueryError> {
        if !call.is_lookup || required_traces(&plan).is_none() || has_archive_failed(&context) {
            return self.live.query(plan, context, call).await;
        }
        let is_merged = matches!(plan.shape, QueryShape::TracesById(_) | QueryShape::Rows(_));
        let live = self.live.query(plan.clone(), context.child(), call).and_then(peek);
        let archived = self.archive.query(plan, context.child()).and_then(peek);
        let (live, archived) = match select(live.boxed(), archived.boxed()).await {
            Either::Left((live, archived)) => (live?, archived),
            Either::Right((archived, live)) => (live.await?, ready(archived).boxed()),
        };
        if live.has_data && !is_merged {
            return Ok(live.parts);
        }
        let archived = if live.has_data && context.is_partial_allowed() {
            let too_late = QueryError::Unavailable(format!("{READ_FAILURE}: it did not respond in time"));
            let response = tokio::time::timeout(MAX_LIVE_DELAY, archived).await;
            response.unwrap_or(Err(too_late))
        } else {
            archived.await
        };
        let archived = match archived {
            Ok(archived) => archived.parts,
            Err(error) => {
                tolerate(error, &context)?;
                return Ok(live.parts);
            }
        };
        let archived = archived.filter_map(move |part| {
            ready(match part {
                Err(error) => tolerate(error, &context).err().map(Err),
                part => Some(part),
            })
        });
        Ok(stream::select(live.parts, archived).boxed())
    }

    fn deployment_id(&self) -> Option<String> {
        self.live.deployment_id()
    }
}

/// A whole response, of which enough has arrived to know whether it is empty.
struct PeekedResponse {
    has_data: bool,
    parts: QueryResultStream,
}

async fn peek(parts: QueryResultStream) -> Result<PeekedResponse, QueryError> {
    let mut parts = parts.fuse();
    let mut received: Vec<Result<QueryResult, QueryError>> = Vec::new();
    let mut has_data = false;
    while !has_data && let Some(part) = parts.try_next().await? {
        has_data = !is_empty(&part);
        received.push(Ok(part));
    }
    let parts = stream::iter(received).chain(parts).boxed();
    Ok(PeekedResponse { has_data, parts })
}

fn is_empty(part: &QueryResult) -> bool {
    match part {
        QueryResult::Traces { found, .. } => found.is_empty(),
        QueryResult::Rows { parts, .. } => parts.iter().all(|rows| rows.is_empty()),
        QueryResult::Groups { groups, .. } => groups.is_empty(),
        QueryResult::Columns { spans, .. } => spans.is_empty(),
        QueryResult::Summaries { found, .. } => found.is_empty(),
        _ => false,
    }
}

/// Marks the result as partial, if that is allowed. No API reports a partial result as "not found".
fn tolerate(error: QueryError, context: &QueryContext) -> Result<(), QueryError> {
    match error {
        QueryError::Unavailable(cause) if context.is_partial_allowed() => {
            context.caveats().mark_partial_with_cause(&cause);
            Ok(())
        }
        error => Err(error),
    }
}

/// True if the response already reports the failure, so that its later plans need not wait for the archive again.
fn has_archive_failed(context: &QueryContext) -> bool {
    let causes = context.caveats().recorded_causes();
    causes.split("; ").any(|cause| cause.starts_with(READ_FAILURE))
}
