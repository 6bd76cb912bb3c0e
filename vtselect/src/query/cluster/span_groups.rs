//! Groups of spans by conditions on whole traces. Nodes that have all of a slot group its spans; where there is none, as it may be while
//! spans are moved, the traces that come into question are read and judged here.

use super::candidates::CandidateReader;
use super::reading::{Asker, ExtentReading};
use common::cluster::Extent;
use common::contract::QueryError;
use common::query::traces::{SpanGrouping, SpanGroupsQuery};
use common::query::{Answer, Order, Plan, ScanStats};
use std::sync::Arc;

/// Answers a plan for such groups.
pub(super) async fn answer(asker: Asker, plan: Plan, query: SpanGroupsQuery, extent: Extent) -> Result<(), QueryError> {
    let Some(spread) = asker.spread(&extent)? else {
        return ExtentReading::run(asker, Arc::new(plan), extent).await;
    };
    judge(&asker, &plan, query, spread.clone()).await?;
    ExtentReading::run(asker, Arc::new(plan), extent.without(&spread)).await
}

/// Reads all candidates, and sends the groups of each batch as a part of the answer.
async fn judge(asker: &Asker, plan: &Plan, query: SpanGroupsQuery, extent: Extent) -> Result<(), QueryError> {
    let grouping = Arc::new(SpanGrouping::new(&plan.filter, &query)?);
    let mut candidates = CandidateReader::open(asker, plan, usize::MAX, Order::Newest, extent).await?;
    while let Some(batch) = candidates.next_batch().await? {
        let grouping = grouping.clone();
        let range = plan.range;
        let thinned = asker.out.context.thinned().clone();
        let mut groups = query.empty_groups();
        let group = move || {
            for found in batch.traces() {
                grouping.add_trace(&found.trace, range, &mut groups, &thinned);
            }
            groups
        };
        let groups = tokio::task::spawn_blocking(group)
            .await
            .map_err(|error| QueryError::Storage(error.to_string()))?;
        let stats = ScanStats::default();
        asker.out.send(Ok(Answer::Groups { groups, stats }), None).await?;
    }
    let groups = query.empty_groups();
    let stats = candidates.stats;
    asker.out.send(Ok(Answer::Groups { groups, stats }), None).await
}
