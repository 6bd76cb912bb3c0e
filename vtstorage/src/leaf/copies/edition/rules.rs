//! The traces that keep rules find: each rule is run as the search that it is, without a limit.

use super::{EditionOrder, days};
use crate::engine::store::View;
use crate::leaf::query::{Damage, Query};
use crate::leaf::stream::Part;
use crate::leaf::{Leaf, execute};
use common::cluster::{Extent, KeepRule};
use common::contract::{QueryContext, QueryError, WriteError};
use common::ids::{TenantId, TraceId};
use common::query::{Answer, Plan, Shape};
use futures::StreamExt as _;
use hashbrown::HashSet;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For one rule over some slots. One that needs more fails, and the day stays whole.
const MEMORY: usize = 2 << 30;
const TIME: Duration = Duration::from_secs(3_600);

pub(crate) type Traces = HashSet<(TenantId, TraceId)>;

impl Leaf<'_> {
    /// The traces in the extent that any rule finds in a view of the day.
    pub(super) async fn found_by(
        self,
        order: &EditionOrder<'_>,
        view: &View,
        extent: &Extent,
    ) -> Result<Traces, WriteError> {
        let tenants = view.blocks().flat_map(|block| block.summary.tenants.iter().copied());
        let tenants: BTreeSet<TenantId> = tenants.filter(|tenant| view.keeps(*tenant, order.day)).collect();
        let all: usize = view.blocks().map(|block| block.summary.traces as usize).sum();
        let mut found = Traces::new();
        for rule in &order.rules.keep {
            let search = search_of(rule, order.day, all + 1)?;
            for tenant in tenants.iter().copied().filter(|tenant| rule.is_for(*tenant)) {
                order.ensure_wanted()?;
                let plan = Plan {
                    tenant,
                    ..search.clone()
                };
                let begun = Instant::now();
                let searched = self.add_found(plan, view, extent, &mut found).await;
                let failed = |why| format!("cannot evaluate rule {:?} for tenant {tenant}: {why}", rule.name);
                searched.map_err(|why| WriteError::Unavailable(failed(why)))?;
                self.rest_after(begun).await?;
            }
        }
        Ok(found)
    }

    async fn add_found(self, plan: Plan, view: &View, extent: &Extent, all: &mut Traces) -> Result<(), QueryError> {
        let (context, damage) = (context_of_rule(), Damage::default());
        let _cancels = context.cancel_on_drop();
        let (index, pool) = (Arc::new(self.0.block_finder()), self.0.query_pool().clone());
        let query = Query::new(plan, context.clone(), view.clone(), index, pool)?;
        add_traces(query.restrict(extent.clone(), damage.clone()), all).await?;
        match damage.is_found() {
            true => Err(QueryError::Unavailable(
                "part of the partition cannot be read".to_owned(),
            )),
            false => Ok(()),
        }
    }
}

pub(super) fn context_of_rule() -> QueryContext {
    QueryContext::new(TIME, MEMORY)
}

/// Runs a rule's search.
pub(super) async fn add_traces(query: Query, all: &mut Traces) -> Result<(), QueryError> {
    let tenant = query.tenant();
    let mut parts = execute::start_in_background(query)?;
    while let Some(part) = parts.next().await {
        let Part::Answer(Answer::Summaries { found, .. }) = part? else {
            return Err(QueryError::unexpected());
        };
        all.extend(found.into_iter().map(|summary| (tenant, summary.trace_id)));
    }
    Ok(())
}

/// A rule's search over a day, for up to `limit` traces and as little as can be of each.
pub(super) fn search_of(rule: &KeepRule, day: u32, limit: usize) -> Result<Plan, WriteError> {
    let mut plan = rule.search().map_err(WriteError::Invalid)?;
    plan.range = days(day, day);
    if let Shape::Summaries(query) = &mut plan.shape {
        (query.limit, query.spans_per_set) = (limit, 0);
        query.columns.clear();
    }
    Ok(plan)
}
