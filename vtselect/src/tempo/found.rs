//! A search in TraceQL for those who want what it finds, and not Tempo's answer.

use super::error::ApiError;
use super::links;
use super::plan::Search;
use super::request::traceql;
use super::session::TempoSession;
use super::traceql::ast::Query;
use crate::query::{Failure, PlainText, QuerySession};
use common::ids::TenantId;
use common::query::traces::{Stage, SummariesQuery, TraceSummary};
use common::query::{Answer, Filter, Plan, Shape};
use common::tenancy::OtherTenants;
use common::time::TimeRange;
use std::sync::Arc;

/// The filter and the stages of a search that a store can answer by itself.
pub(crate) fn conditions(text: &str) -> Result<(Filter, Vec<Stage>), Failure<PlainText>> {
    let search = traceql(text).and_then(|query| Ok(Search::new(&query)?));
    let search = search.map_err(ApiError::in_form::<PlainText>)?;
    Ok((search.filter, search.stages))
}

/// The condition on single spans that `text` is.
pub(crate) fn span_filter(text: &str) -> Result<Filter, Failure<PlainText>> {
    match conditions(text)? {
        (filter, stages) if stages.is_empty() => Ok(filter),
        _ => Err(Failure::bad_request(
            "expected one span-level condition, such as { status = error }, and no trace-level conditions",
        )),
    }
}

/// The traces that `text` finds. `wanted` says how many, and what of them; its stages are those of the text.
pub(crate) async fn found(
    session: QuerySession,
    (tenant, range): (TenantId, TimeRange),
    text: &str,
    wanted: SummariesQuery,
) -> Result<Vec<TraceSummary>, Failure<PlainText>> {
    let (session, query) = (Arc::new(session), traceql(text).map_err(ApiError::in_form)?);
    let found = summaries(session.clone(), (tenant, range), query, wanted).await?;
    session.answered();
    Ok(found)
}

/// The same of a query that has been read, as a part of a request that goes on.
pub(crate) async fn summaries(
    session: Arc<QuerySession>,
    (tenant, range): (TenantId, TimeRange),
    query: Query,
    wanted: SummariesQuery,
) -> Result<Vec<TraceSummary>, Failure<PlainText>> {
    let asking = TempoSession::new(session, OtherTenants::default());
    let searched = async {
        let search = Search::new(&links::resolved(&asking, tenant, range, query).await?)?;
        let plan = Plan {
            tenant,
            range,
            filter: search.filter,
            shape: Shape::Summaries(SummariesQuery {
                stages: search.stages,
                ..wanted
            }),
        };
        match asking.ask(plan).await? {
            Answer::Summaries { found, .. } => Ok(found),
            _ => Err(ApiError::unexpected()),
        }
    };
    searched.await.map_err(ApiError::in_form)
}
