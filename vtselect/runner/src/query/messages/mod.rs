//! Adds messaging edges to the service graph for consumers that link to their producers. The two spans are in different
//! traces and therefore on different nodes, so stores only report which services have such links. This module reads the
//! consumer spans and then the spans that they link to.
//!
//! Every API gets its service graph through this module, so all of them show the same graph. It also takes the steps
//! that need the calls of all stores: it names the databases, and assigns calls to environments.

mod receipts;
mod sample;
#[cfg(test)]
mod tests;

use common_macros::boxed_async;
use common_model::span::Span;
use common_model::time::TimeRange;
use common_plan::contract::{Estimate, QueryCaveats, QueryContext, QueryError, QueryResultStream, SpanSource, collect};
use common_plan::query::graph::{
    CallEnvironments, CallFunction, CallGroup, ConnectionType, ServiceGraphQuery, message_link_filter, name_databases,
};
use common_plan::query::states::State;
use common_plan::query::{
    AggregateFunction, AggregateGroups, AggregateQuery, Column, QueryPlan, QueryResult, QueryShape, ResultRowBatch,
    RowOrder, RowProjection, RowsQuery, ScanStats, SpanField, SpanFilter,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use receipts::{MessageReceiptSet, MessageSenders, trace_id_filter};
use sample::LinkSample;
pub use sample::trailing_zero_bits_regex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of messages whose producers are looked up by one plan. Each adds about 50 bytes to the plan.
const LOOKUP_BATCH_SIZE: usize = 1 << 14;

/// A query follows one link for this many bytes of its memory limit. That leaves about half for the spans that it reads.
const BYTES_PER_LINK: usize = 1_024;

/// This many links of a service are enough to divide them among its producers, but not among time steps too.
const LINKS_PER_ESTIMATE: u64 = 1_024;

/// The spans that receive and process a message count as one call if they start at most this far apart.
const MAX_RECEIVE_TO_PROCESS_GAP: Duration = Duration::from_secs(600);

/// Wraps a source and replaces the [`ConnectionType::Linked`] edges of its service graphs with messaging edges.
pub(super) struct MessageLinkSource {
    source: Arc<dyn SpanSource>,
    max_links: u64,
}

impl MessageLinkSource {
    pub(super) fn new(source: Arc<dyn SpanSource>, max_links: u64) -> Self {
        Self { source, max_links }
    }
}

#[boxed_async]
impl SpanSource for MessageLinkSource {
    async fn query(&self, mut plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        let environments = CallEnvironments::take_from(&mut plan)?;
        let QueryShape::ServiceGraph(graph_query) = &plan.shape else {
            return self.source.query(plan, context).await;
        };
        let graph_query = graph_query.clone();
        let max_links = self.max_links.min((context.memory_limit() / BYTES_PER_LINK) as u64);
        let resolver = MessageLinkResolver {
            source: self.source.clone(),
            plan,
            context,
            environments,
            stats: ScanStats::default(),
        };
        Ok(stream::once(resolver.resolve(graph_query, max_links)).boxed())
    }
}

/// Runs the plans that are needed for one service graph.
struct MessageLinkResolver {
    source: Arc<dyn SpanSource>,
    plan: QueryPlan,
    context: QueryContext,
    environments: Option<CallEnvironments>,
    stats: ScanStats,
}

impl MessageLinkResolver {
    async fn resolve(mut self, graph_query: ServiceGraphQuery, max_links: u64) -> Result<QueryResult, QueryError> {
        let mut groups = self.query_calls(graph_query.clone()).await?;
        let calls = CallGroup::all(&groups).filter(|edge| edge.connection != ConnectionType::Linked);
        let calls: Vec<usize> = calls.map(|edge| edge.group).collect();
        if calls.len() < groups.len() {
            groups = groups.select(&calls);
            let has_time_steps = graph_query.by.iter().any(|by| by.key.is_time());
            let max_sampled = if has_time_steps { u64::MAX } else { LINKS_PER_ESTIMATE };
            let sample = LinkSample::new(self.links_by_service().await?, max_links, max_sampled);
            if !sample.includes_all() {
                self.context.caveats().add_estimate_if(Estimate::SampledLinks, true);
            }
            self.add_messages(&graph_query, sample, &mut groups).await?;
        }
        groups = name_databases(groups);
        if let Some(environments) = &self.environments {
            groups = environments.apply(groups);
        }
        let stats = self.stats;
        Ok(QueryResult::Groups { groups, stats })
    }

    /// Like [`Self::query_graph`], but the calls of other environments leave no caveats about sampling.
    async fn query_calls(&mut self, graph_query: ServiceGraphQuery) -> Result<AggregateGroups, QueryError> {
        if self.environments.is_none() {
            return self.query_graph(graph_query, self.context.child()).await;
        }
        let attempt = self.context.auxiliary();
        let groups = self.query_graph(graph_query, attempt.clone()).await?;
        let caveats = attempt.caveats();
        if (caveats.has_estimate(Estimate::Sampled) || caveats.sampling_signs().warning().is_some())
            && let Some(environments) = &self.environments
            && let Some(filter) = environments.selected_spans(&groups)
            && let Some(of_selected) = self.caveats_of_count(filter).await
        {
            caveats.limit_sampling_to(&of_selected);
        }
        self.context.caveats().include(caveats);
        Ok(groups)
    }

    /// Returns the caveats of counting the plan's spans that match `filter`, or `None` if some cannot be read.
    async fn caveats_of_count(&self, filter: SpanFilter) -> Option<QueryCaveats> {
        let count = QueryPlan {
            tenant: self.plan.tenant,
            range: self.plan.range,
            filter: self.plan.filter.clone().and(filter),
            shape: QueryShape::Aggregate(AggregateQuery {
                by: Vec::new(),
                functions: vec![AggregateFunction::count(None)],
            }),
        };
        let probe = self.context.scoped().auxiliary();
        collect(&*self.source, count, probe.clone()).await.ok()?;
        let caveats = probe.caveats();
        caveats.missing_data_cause().is_none().then(|| caveats.clone())
    }

    /// Returns the graph as the stores compute it, with links unresolved.
    async fn query_graph(
        &mut self,
        graph_query: ServiceGraphQuery,
        context: QueryContext,
    ) -> Result<AggregateGroups, QueryError> {
        let plan = QueryPlan {
            shape: QueryShape::ServiceGraph(graph_query),
            ..self.plan.clone()
        };
        let QueryResult::Groups { groups, stats } = collect(&*self.source, plan, context).await? else {
            return Err(QueryError::Storage("the storage response has no calls".to_owned()));
        };
        self.stats.add(&stats);
        Ok(groups)
    }

    async fn links_by_service(&mut self) -> Result<BTreeMap<String, u64>, QueryError> {
        let count_query = ServiceGraphQuery {
            by: Vec::new(),
            functions: vec![CallFunction::Calls],
        };
        let groups = self.query_graph(count_query, self.context.child()).await?;
        let mut links = BTreeMap::new();
        for edge in CallGroup::all(&groups).filter(|edge| edge.connection == ConnectionType::Linked) {
            if let [State::Count(count)] = groups.group_states(edge.group).as_slice() {
                *links.entry(edge.server.into_owned()).or_default() += count.get();
            }
        }
        Ok(links)
    }

    async fn add_messages(
        &mut self,
        graph_query: &ServiceGraphQuery,
        mut sample: LinkSample,
        groups: &mut AggregateGroups,
    ) -> Result<(), QueryError> {
        let context = self.context.clone();
        let mut receipts = loop {
            let mut receipts = MessageReceiptSet::new(graph_query, context.clone());
            let consumers = self.plan.filter.clone().and(sample.filter()).and(message_link_filter());
            self.for_each_span(self.plan.range, consumers, |span| {
                sample.record(span, &context);
                receipts.add(span)
            })
            .await?;
            if !sample.widen() {
                break receipts;
            }
        };
        self.exclude_later_calls(&mut receipts).await?;
        // Messages consumed at about the same time were also sent at about the same time, so each plan reads few
        // blocks.
        for receipts in receipts.take_sorted_by_time(&sample).chunks(LOOKUP_BATCH_SIZE) {
            let mut senders = MessageSenders::new(graph_query, receipts);
            // A message may wait in its queue for days.
            self.for_each_span(TimeRange::ALL, senders.filter(), |span| {
                senders.add(span, &context);
                Ok(())
            })
            .await?;
            senders.add_calls(groups, &self.context);
        }
        Ok(())
    }

    /// Removes messages that are received before the end of the time range but processed after it. They count as calls
    /// of the next range, so that adjacent ranges add up. The same holds if the plan selects spans by their end, and
    /// leaves the processing span to a later plan.
    async fn exclude_later_calls(&mut self, receipts: &mut MessageReceiptSet<'_>) -> Result<(), QueryError> {
        let end = self.plan.range.end;
        let since = end.saturating_sub(MAX_RECEIVE_TO_PROCESS_GAP);
        let later = TimeRange::new(
            end.saturating_add(Duration::from_nanos(1)),
            end.saturating_add(MAX_RECEIVE_TO_PROCESS_GAP),
        );
        let mut searches = vec![(later, SpanFilter::All)];
        if self.selects_by_end() {
            searches.push((
                TimeRange::new(since.max(self.plan.range.start), end),
                !self.plan.filter.clone(),
            ));
        }
        for traces in receipts.traces_since(since).chunks(LOOKUP_BATCH_SIZE) {
            let consumers = trace_id_filter(traces.iter().copied()).and(message_link_filter());
            for (range, filter) in &searches {
                self.for_each_span(*range, consumers.clone().and(filter.clone()), |span| {
                    receipts.remove_consumed_by(span);
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    fn selects_by_end(&mut self) -> bool {
        let mut found = false;
        self.plan
            .for_each_column_mut(&mut |column| found |= *column == Column::Field(SpanField::End));
        found
    }

    async fn for_each_span(
        &mut self,
        range: TimeRange,
        filter: SpanFilter,
        mut visit: impl FnMut(&Span) -> Result<(), QueryError> + Send,
    ) -> Result<(), QueryError> {
        let plan = QueryPlan {
            tenant: self.plan.tenant,
            range,
            filter,
            shape: QueryShape::Rows(RowsQuery {
                projection: RowProjection::Spans,
                order: RowOrder::Any,
                limit: None,
            }),
        };
        let mut results = self.source.query(plan, self.context.child()).await?;
        while let Some(result) = results.try_next().await? {
            self.context.check()?;
            let QueryResult::Rows { parts, stats } = result else {
                return Err(QueryError::Storage("the storage response has no rows".to_owned()));
            };
            self.stats.add(&stats);
            for part in &parts {
                if let ResultRowBatch::Spans(spans) = part {
                    spans.iter().try_for_each(&mut visit)?;
                }
            }
        }
        Ok(())
    }
}
