//! The engine as a source of answers.

use super::aggregate::usage::cpu::named_by;
use super::query::{Damage, Query, TraceIndex, leave_out};
use super::stream::{Part, PartStream};
use super::{Leaf, OlderDays, execute};
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use crate::engine::store::{BlockFinder, Engine, NamedValues, Sight, View};
use async_trait::async_trait;
use common::cluster::{Extent, NodeAnswers, NodePart};
use common::contract::{AnswerStream, QueryContext, QueryError, SpanSource};
use common::ids::TenantId;
use common::otlp::SharedResources;
use common::query::{Plan, Shape};
use common::time::TimeRange;
use futures::stream::{self, StreamExt};
use std::sync::Arc;

impl TraceIndex for BlockFinder {
    fn blocks_of_traces(
        &self,
        view: &View,
        tenant: TenantId,
        hashes: &[u64],
    ) -> Result<Vec<Vec<Arc<StoredBlock>>>, StorageError> {
        Self::blocks_of_traces(self, view, tenant, hashes)
    }

    fn resources(&self) -> Arc<SharedResources> {
        Self::resources(self)
    }

    fn unreadable(&self, block: &StoredBlock, why: &StorageError) {
        Self::unreadable(self, block, why);
    }
}

/// When spans may start that an answer is made of.
fn range_of(plan: &Plan) -> TimeRange {
    match plan.shape {
        Shape::Catalogue(_) => TimeRange::ALL,
        // Traces are read whole, and callers are looked for: they may have begun earlier, and go on later.
        Shape::TracesById(_) | Shape::Search { .. } | Shape::Summaries(_) | Shape::SpanGroups(_) => TimeRange::ALL,
        Shape::Calls | Shape::ServiceGraph(_) => TimeRange::ALL,
        Shape::Ranking { .. } | Shape::Rows(_) | Shape::Columns | Shape::Aggregate(_) => plan.range,
        Shape::Usage(_) => plan.range,
        Shape::Differences(_) | Shape::DifferencesOf(..) | Shape::DifferencesOverTime(..) => plan.range,
    }
}

/// What a plan sees, and whether some of that cannot be read. The bin counts only for who looks for what is to be erased: its days
/// may be brought back, and so may the whole edition of a thinned one.
fn seen_by(engine: &Engine, plan: &Plan, context: &QueryContext, extent: Option<&Extent>) -> (View, bool) {
    if context.is_for_erasure() {
        return engine.view_for(Sight::Fullest, range_of(plan), extent);
    }
    engine.note_query();
    engine.view_of(plan.tenant, range_of(plan), extent)
}

fn query_of(engine: &Engine, plan: Plan, context: QueryContext, view: View) -> Result<Query, QueryError> {
    let index = Arc::new(engine.block_finder());
    // An erasure must not miss spans to save time.
    let max_trace_duration = index.max_trace_duration().filter(|_| !context.is_for_erasure());
    let mut query = Query::new(plan, context, view, index, engine.query_pool().clone())?;
    query.max_trace_duration = max_trace_duration;
    query.meter = Some(engine.meter());
    Ok(query)
}

/// Has the plan's tenant pay for the CPU time of the query. Nothing is kept of what an erasure looks for.
fn charge(engine: &Engine, plan: &Plan, context: &QueryContext) {
    let named = match context.is_for_erasure() {
        true => NamedValues::default(),
        false => named_by(&plan.candidates()),
    };
    context.usage().charge_to(engine.meter().payer(plan.tenant, named));
}

impl Leaf<'_> {
    /// As [`SpanSource::query`], about what is in the extent only. The last part says `in_sync` unless something that
    /// may be in the extent could not be read, now or at the start; whether the node misses something else is for the
    /// caller to know. After an error there is no end.
    ///
    /// A [`common::query::Shape::Search`] finds traces by their spans in the extent and gives all spans of them that are
    /// stored here; the extent of a [`common::query::Shape::Catalogue`] is of no meaning.
    pub fn query_within(self, plan: Plan, extent: Extent, context: QueryContext) -> Result<NodeAnswers, QueryError> {
        self.prepare_within(plan, extent, context)?.start_for_node()
    }

    /// The first half of [`Self::query_within`].
    pub(crate) fn prepare_within(
        self,
        mut plan: Plan,
        extent: Extent,
        context: QueryContext,
    ) -> Result<Prepared, QueryError> {
        let damage = Damage::default();
        if !context.is_for_erasure() {
            plan.range = self.0.kept_of(plan.tenant, plan.range);
        }
        // The catalogue is not cut by slots.
        let asked = Some(&extent).filter(|_| !matches!(plan.shape, Shape::Catalogue(_)));
        let (view, lacks) = seen_by(self.0, &plan, &context, asked);
        if lacks {
            damage.found();
        }
        // Who asks for nothing only wants to know whether this node is there.
        if !extent.ranges.is_empty() || matches!(plan.shape, Shape::Usage(_)) {
            charge(self.0, &plan, &context);
        }
        let query = query_of(self.0, plan, context, view)?.restrict(extent, damage.clone());
        Ok(Prepared { query, damage })
    }

    /// The first half of [`SpanSource::query`].
    pub(crate) fn prepare(self, plan: Plan, context: QueryContext) -> Result<Prepared, QueryError> {
        let (view, lacks) = seen_by(self.0, &plan, &context, None);
        if lacks {
            leave_out(&context)?;
        }
        charge(self.0, &plan, &context);
        Ok(Prepared {
            query: query_of(self.0, plan, context, view)?.or_partial(),
            damage: Damage::default(),
        })
    }
}

/// A query that has its view of the store, and has not begun.
pub(crate) struct Prepared {
    query: Query,
    damage: Damage,
}

impl Prepared {
    /// It sees these days, too.
    pub(crate) fn and(mut self, older: OlderDays) -> Self {
        older.add_to(&mut self.query);
        self
    }

    pub(crate) fn start(self) -> Result<AnswerStream, QueryError> {
        execute::answers(self.query)
    }

    pub(crate) fn start_for_node(self) -> Result<NodeAnswers, QueryError> {
        Ok(with_end(execute::start(self.query)?, self.damage))
    }
}

/// The answer with its end, unless it fails.
fn with_end(answer: PartStream, damage: Damage) -> NodeAnswers {
    let parts = stream::unfold(Some(answer), move |answer| {
        let damage = damage.clone();
        async move {
            let mut answer = answer?;
            Some(match answer.next().await {
                Some(Ok(Part::Answer(part))) => (Ok(NodePart::Part(part)), Some(answer)),
                Some(Ok(Part::Encoded(part))) => (Ok(NodePart::Encoded(part)), Some(answer)),
                Some(Err(e)) => (Err(e), None),
                None => {
                    let in_sync = !damage.is_found();
                    (Ok(NodePart::End { in_sync }), None)
                }
            })
        }
    });
    parts.boxed()
}

#[async_trait]
impl SpanSource for Engine {
    async fn query(&self, plan: Plan, context: QueryContext) -> Result<AnswerStream, QueryError> {
        Leaf(self).prepare(plan, context)?.start()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::store::testing::{all_spans, message, open, spans, write};
    use common::cluster::{ExtentRange, SlotSet};
    use common::ids::Epoch;
    use common::query::Answer;

    fn extent(epochs: (u32, u32)) -> Extent {
        let range = ExtentRange {
            epochs: (Epoch(epochs.0), Epoch(epochs.1)),
            slots: SlotSet::all(16),
        };
        Extent {
            slots: 16,
            ranges: vec![range],
        }
    }

    async fn ask(engine: &Engine, extent: Extent) -> (usize, bool) {
        let answers = Leaf(engine)
            .query_within(all_spans(), extent, QueryContext::unlimited())
            .unwrap();
        let parts = answers.map(Result::unwrap).collect::<Vec<_>>().await;
        let Some((NodePart::End { in_sync }, parts)) = parts.split_last() else {
            panic!("no end: {parts:?}")
        };
        let found = parts.iter().map(|part| match part {
            NodePart::Part(Answer::Rows { parts, .. }) => parts.iter().map(|part| part.len()).sum::<usize>(),
            other => panic!("{other:?}"),
        });
        (found.sum(), *in_sync)
    }

    #[tokio::test]
    async fn the_flag_limits_how_far_queries_look_for_the_spans_of_a_trace() {
        for (flag, hours) in [("6h", Some(6)), ("0", None)] {
            let dir = tempfile::tempdir().unwrap();
            let engine = open(dir.path(), &[&format!("--storage.maxTraceDuration={flag}")]);
            let prepared = Leaf(&engine).prepare(all_spans(), QueryContext::unlimited()).unwrap();
            let limit = prepared.query.max_trace_duration;
            assert_eq!(limit.map(|limit| limit.as_secs() / 3_600), hours);
        }
    }

    #[tokio::test]
    async fn an_answer_ends_and_says_whether_it_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), &[]);
        write(&engine, message("shop", spans(0, 50, 3))).await.unwrap();
        engine.force_flush().await.unwrap();
        write(&engine, message("shop", spans(50, 20, 3))).await.unwrap();
        assert_eq!(ask(&engine, extent((0, 3))).await, (70, true));
        assert_eq!(ask(&engine, extent((1, 3))).await, (0, true));
        let late = QueryContext::new(std::time::Duration::ZERO, usize::MAX);
        assert!(Leaf(&engine).query_within(all_spans(), extent((0, 3)), late).is_err());
        let small = QueryContext::new(std::time::Duration::from_secs(60), 100);
        let answers = Leaf(&engine).query_within(all_spans(), extent((0, 3)), small).unwrap();
        let parts = answers.collect::<Vec<_>>().await;
        assert!(
            matches!(parts.last(), Some(Err(QueryError::OverBudget { .. }))),
            "{parts:?}"
        );
    }
}
