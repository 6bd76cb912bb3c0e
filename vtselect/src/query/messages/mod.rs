//! Completes the service graph by the messages whose consumers link to their producers. The two lie in different traces, and so on
//! different nodes: stores only say which services have such links. Their spans are read here, and then those that they name.
//!
//! Every API gets its graph this way, so that all show the same one.

mod receipts;
mod sample;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource, collect};
use common::query::graph::{CallFunction, Connection, Edge, GraphQuery, may_have_links_of_messages};
use common::query::states::State;
use common::query::{Answer, Filter, Groups, Plan, Projection, RowOrder, RowPart, RowsQuery, ScanStats, Shape};
use common::span::Span;
use common::time::TimeRange;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use receipts::{Receipts, Senders, of_traces};
use sample::Sample;
pub(crate) use sample::ending_with_zeros;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Messages whose producers are asked for by one plan. It takes about 50 bytes for each.
const LOOKED_UP: usize = 1 << 14;

/// The spans that receive a message and that process it are taken for one call if they start at most so far apart.
const NEAR: Duration = Duration::from_secs(600);

/// A source whose service graphs have these messages, and no [`Connection::Linked`].
pub(super) struct WithMessages {
    source: Arc<dyn SpanSource>,
    most_links: u64,
}

impl WithMessages {
    pub(super) fn new(source: Arc<dyn SpanSource>, most_links: u64) -> Self {
        Self { source, most_links }
    }
}

#[async_trait]
impl SpanSource for WithMessages {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        let Shape::ServiceGraph(what) = &plan.shape else {
            return self.source.query(plan, context).await;
        };
        let (what, most_links) = (what.clone(), self.most_links);
        let reading = GraphReading {
            source: self.source.clone(),
            plan,
            context,
            stats: ScanStats::default(),
        };
        Ok(stream::once(reading.answer(what, most_links)).boxed())
    }
}

/// The plans of one graph.
struct GraphReading {
    source: Arc<dyn SpanSource>,
    plan: Plan,
    context: QueryContext,
    stats: ScanStats,
}

impl GraphReading {
    async fn answer(mut self, what: GraphQuery, most_links: u64) -> Result<Answer, QueryError> {
        let mut groups = self.graph(what.clone()).await?;
        let calls = Edge::all(&groups).filter(|edge| edge.connection != Connection::Linked);
        let calls: Vec<usize> = calls.map(|edge| edge.group).collect();
        if calls.len() < groups.len() {
            groups = groups.pick(&calls);
            let sample = Sample::new(self.links_by_service().await?, most_links);
            if !sample.is_whole() {
                self.context.mark_estimated();
            }
            self.add_messages(&what, &sample, &mut groups).await?;
        }
        let stats = self.stats;
        Ok(Answer::Groups { groups, stats })
    }

    /// The graph as the stores know it.
    async fn graph(&mut self, what: GraphQuery) -> Result<Groups, QueryError> {
        let plan = Plan {
            shape: Shape::ServiceGraph(what),
            ..self.plan.clone()
        };
        let Answer::Groups { groups, stats } = collect(&*self.source, plan, self.context.part()).await? else {
            return Err(QueryError::Storage("the storage response has no calls".to_owned()));
        };
        self.stats.add(&stats);
        Ok(groups)
    }

    async fn links_by_service(&mut self) -> Result<BTreeMap<String, u64>, QueryError> {
        let counted = GraphQuery {
            by: Vec::new(),
            functions: vec![CallFunction::Calls],
        };
        let groups = self.graph(counted).await?;
        let mut links = BTreeMap::new();
        for edge in Edge::all(&groups).filter(|edge| edge.connection == Connection::Linked) {
            if let [State::Count(count)] = groups.states_of(edge.group).as_slice() {
                *links.entry(edge.server.into_owned()).or_default() += count.get();
            }
        }
        Ok(links)
    }

    async fn add_messages(
        &mut self,
        what: &GraphQuery,
        sample: &Sample,
        groups: &mut Groups,
    ) -> Result<(), QueryError> {
        let mut receipts = Receipts::new(what, self.context.clone());
        let consumers = self
            .plan
            .filter
            .clone()
            .and(sample.filter())
            .and(may_have_links_of_messages());
        self.each_span(self.plan.range, consumers, |span| {
            receipts.add(span, sample.weight(span))
        })
        .await?;
        self.without_later_calls(&mut receipts).await?;
        // Who consumes at about the same time was sent to at about the same time: each plan reads few blocks.
        for receipts in receipts.by_time().chunks(LOOKED_UP) {
            let mut senders = Senders::new(what, receipts);
            // A message may wait in its queue for days.
            self.each_span(TimeRange::ALL, senders.filter(), |span| {
                senders.add(span);
                Ok(())
            })
            .await?;
            senders.add_calls(groups, self.context.thinned());
        }
        Ok(())
    }

    /// A message that is received before the end of the time range and processed after it is a call of the next range: so ranges that lie
    /// side by side add up.
    async fn without_later_calls(&mut self, receipts: &mut Receipts<'_>) -> Result<(), QueryError> {
        let end = self.plan.range.end;
        let later = TimeRange::new(end.saturating_add(Duration::from_nanos(1)), end.saturating_add(NEAR));
        for traces in receipts.traces_since(end.saturating_sub(NEAR)).chunks(LOOKED_UP) {
            let consumers = of_traces(traces.iter().copied()).and(may_have_links_of_messages());
            self.each_span(later, consumers, |span| {
                receipts.leave_to(span);
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    async fn each_span(
        &mut self,
        range: TimeRange,
        filter: Filter,
        mut visit: impl FnMut(&Span) -> Result<(), QueryError> + Send,
    ) -> Result<(), QueryError> {
        let plan = Plan {
            tenant: self.plan.tenant,
            range,
            filter,
            shape: Shape::Rows(RowsQuery {
                projection: Projection::Spans,
                order: RowOrder::Any,
                limit: None,
            }),
        };
        let mut answers = self.source.query(plan, self.context.part()).await?;
        while let Some(answer) = answers.try_next().await? {
            self.context.check()?;
            let Answer::Rows { parts, stats } = answer else {
                return Err(QueryError::Storage("the storage response has no rows".to_owned()));
            };
            self.stats.add(&stats);
            for part in &parts {
                if let RowPart::Spans(spans) = part {
                    spans.iter().try_for_each(&mut visit)?;
                }
            }
        }
        Ok(())
    }
}
