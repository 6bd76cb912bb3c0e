//! The read interface between roles.

use super::{QueryContext, QueryError};
use crate::query::{QueryPlan, QueryResult};
use common_macros::boxed_async;
use futures::stream::{BoxStream, StreamExt};

/// A stream of the parts of a query result, as they become ready. Dropping it cancels the query. The parts can be
/// combined in any order with [`QueryResult::merge`].
pub type QueryResultStream = BoxStream<'static, Result<QueryResult, QueryError>>;

/// Executes query plans over the spans it holds, including all spans that were acknowledged before the call.
#[boxed_async]
pub trait SpanSource: Send + Sync + 'static {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError>;
}

/// Runs `plan` and merges all parts of its result.
pub async fn collect(
    source: &dyn SpanSource,
    plan: QueryPlan,
    context: QueryContext,
) -> Result<QueryResult, QueryError> {
    let mut merged = QueryResult::empty_for(&plan);
    let mut parts = source.query(plan.clone(), context.clone()).await?;
    while let Some(part) = parts.next().await {
        merged.merge(part?);
        merged.compact_if_needed(&context);
    }
    merged.finish(&plan);
    Ok(merged)
}
