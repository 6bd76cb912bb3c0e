//! Groups of spans by conditions on whole traces. Nodes that have all of a slot group its spans; where there is none, as it may be while
//! spans are moved, the traces that come into question are read and judged here.

use super::reading::{Asker, ExtentReading};
use super::search::{Candidates, candidates};
use common::cluster::Extent;
use common::contract::QueryError;
use common::query::traces::{SpanGrouping, SpanGroupsQuery};
use common::query::{Answer, Order, Plan};
use std::sync::Arc;

/// Answers a plan for such groups.
pub(super) async fn answer(asker: Asker, plan: Plan, query: SpanGroupsQuery, extent: Extent) -> Result<(), QueryError> {
    let Some(spread) = asker.spread(&extent)? else {
        return ExtentReading::run(asker, Arc::new(plan), extent).await;
    };
    judge(&asker, &plan, query, spread.clone()).await?;
    ExtentReading::run(asker, Arc::new(plan), extent.without(&spread)).await
}

/// Reads all traces that come into question.
async fn judge(asker: &Asker, plan: &Plan, query: SpanGroupsQuery, extent: Extent) -> Result<(), QueryError> {
    let grouping = SpanGrouping::new(&plan.filter, &query)?;
    let read = candidates(asker, plan, usize::MAX, Order::Newest, extent).await?;
    let Candidates { found, stats, reserved } = read;
    let (range, thinned) = (plan.range, asker.out.context.thinned().clone());
    let group = move || {
        let mut groups = query.empty_groups();
        found
            .iter()
            .for_each(|found| grouping.add_trace(&found.trace, range, &mut groups, &thinned));
        groups
    };
    let groups = tokio::task::spawn_blocking(group)
        .await
        .map_err(|error| QueryError::Storage(error.to_string()))?;
    drop(reserved);
    asker.out.send(Ok(Answer::Groups { groups, stats }), None).await
}
