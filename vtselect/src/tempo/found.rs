//! A search in TraceQL for those who want what it finds, and not Tempo's answer.

use super::error::ApiError;
use super::links;
use super::plan::Search;
use super::request::traceql;
use super::session::TempoSession;
use crate::query::{Failure, PlainText, QuerySession};
use common::ids::TenantId;
use common::query::traces::{SummariesQuery, TraceSummary};
use common::query::{Answer, Plan, Shape};
use common::tenancy::OtherTenants;
use common::time::TimeRange;

/// The traces that `text` finds. `wanted` says how many, and what of them; its stages are those of the text.
pub(crate) async fn found(
    session: QuerySession,
    (tenant, range): (TenantId, TimeRange),
    text: &str,
    wanted: SummariesQuery,
) -> Result<Vec<TraceSummary>, Failure<PlainText>> {
    let asking = TempoSession::new(session, OtherTenants::default());
    let searched = async {
        let search = Search::new(&links::resolved(&asking, tenant, range, traceql(text)?).await?)?;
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
    let found = searched.await.map_err(ApiError::in_form)?;
    asking.end();
    Ok(found)
}
