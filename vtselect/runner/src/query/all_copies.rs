//! Reads every copy of the data, for the search of an erasure. An ordinary query reads each span once, from any of its
//! copies. But copies can differ, and an erasure that misses a span in one of them leaves it there, from where a repair
//! may spread it.
//!
//! The copies only add to the result of the ordinary read. Nothing counts twice, because a filter such as "traces with
//! more than 100 spans" would then erase too much.

use super::cluster::sent_rows::{retain_rows, row_hashes};
use super::split_traces::{TRACES_PER_BATCH, run_blocking};
use common_macros::boxed_async;
use common_model::ids::TraceId;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream, SpanSource, collect};
use common_plan::query::parts::PartQuery;
use common_plan::query::traces::{CompiledTraceQuery, SearchRange, SummariesQuery, TraceSummary};
use common_plan::query::{AggregateGroups, QueryPlan, QueryResult, QueryShape};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use hashbrown::HashSet;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Approximate memory used to remember one row or group.
const BYTES_PER_HASH: usize = 16;

/// Completes the results of a source with those of further copies of its data.
pub struct AllCopiesSource {
    /// Reads each span once, and evaluates whole traces.
    pub primary: Arc<dyn SpanSource>,
    /// These may repeat spans, and may have only fragments of traces.
    pub copies: Vec<Arc<dyn SpanSource>>,
}

#[boxed_async]
impl SpanSource for AllCopiesSource {
    async fn query(&self, plan: QueryPlan, context: QueryContext) -> Result<QueryResultStream, QueryError> {
        if let QueryShape::Summaries(query) = &plan.shape {
            let result = self.find_summaries(&plan, query, &context).await?;
            return Ok(stream::iter([Ok(result)]).boxed());
        }
        let primary = self.primary.query(plan.clone(), context.child()).await?;
        Ok(match plan.shape {
            // The consumer joins the parts that belong to the same trace.
            QueryShape::TracesById(_) | QueryShape::Ranking { .. } | QueryShape::Part(PartQuery::Stored(_)) => {
                primary.chain(self.read_copies(&plan, &context)).boxed()
            }
            QueryShape::Rows(_) | QueryShape::Aggregate(_) => {
                append_unseen(primary, self.read_copies(&plan, &context), &context)
            }
            // The other shapes select no spans.
            _ => primary,
        })
    }
}

impl AllCopiesSource {
    /// The queries start when the stream is first polled.
    fn read_copies(&self, plan: &QueryPlan, context: &QueryContext) -> QueryResultStream {
        let read = |copy: &Arc<dyn SpanSource>| {
            let copy = copy.clone();
            let plan = plan.clone();
            let context = context.child();
            let response = async move { copy.query(plan, context).await };
            response.try_flatten_stream().boxed()
        };
        stream::select_all(self.copies.iter().map(read)).boxed()
    }

    /// A fragment can match although its whole trace does not. So if a copy disagrees with the primary source about a
    /// trace, that trace is evaluated again with the spans of all copies.
    async fn find_summaries(
        &self,
        plan: &QueryPlan,
        query: &SummariesQuery,
        context: &QueryContext,
    ) -> Result<QueryResult, QueryError> {
        let result = collect(&*self.primary, plan.clone(), context.child()).await?;
        let QueryResult::Summaries { found, stats } = result else {
            return Err(QueryError::unexpected());
        };
        if found.len() >= query.limit {
            // The caller must already assume that there are further matches.
            return Ok(QueryResult::Summaries { found, stats });
        }
        let mut matches: BTreeMap<TraceId, TraceSummary> =
            found.into_iter().map(|summary| (summary.trace_id, summary)).collect();

        let mut disputed = BTreeSet::new();
        let mut parts = self.read_copies(plan, context);
        while let Some(part) = parts.try_next().await? {
            let found = part.into_summaries()?;
            let differs = |summary: &&TraceSummary| matches.get(&summary.trace_id) != Some(*summary);
            disputed.extend(found.iter().filter(differs).map(|summary| summary.trace_id));
        }
        matches.retain(|id, _| !disputed.contains(id));

        let mut found: Vec<TraceSummary> = matches.into_values().collect();
        for ids in Vec::from_iter(disputed).chunks(TRACES_PER_BATCH) {
            found.extend(self.evaluate_whole_traces(plan, query, ids, context).await?);
        }
        let mut result = QueryResult::Summaries { found, stats };
        result.finish(plan);
        Ok(result)
    }

    async fn evaluate_whole_traces(
        &self,
        plan: &QueryPlan,
        query: &SummariesQuery,
        ids: &[TraceId],
        context: &QueryContext,
    ) -> Result<Vec<TraceSummary>, QueryError> {
        let lookup = QueryPlan::traces_by_id(plan.tenant, ids.to_vec());
        let found = collect(self, lookup, context.scoped()).await?.into_traces()?;
        let program = CompiledTraceQuery::with_summaries(&plan.filter, query)?;
        let range = SearchRange::for_plan(plan, context);
        run_blocking(move || {
            let traces = found.iter();
            traces
                .filter_map(|found| program.summarize_trace(&found.trace, range))
                .collect()
        })
        .await
    }
}

/// Returns all of `primary`, followed by those rows and groups of `copies` that have not occurred yet.
fn append_unseen(primary: QueryResultStream, copies: QueryResultStream, context: &QueryContext) -> QueryResultStream {
    let mut seen = SeenResults {
        hashes: HashSet::new(),
        context: context.scoped(),
    };
    let primary = primary.map(|part| (part, PartOrigin::Primary));
    let copies = copies.map(|part| (part, PartOrigin::Copy));
    let parts = primary.chain(copies);
    parts.map(move |(part, origin)| seen.filter(part?, origin)).boxed()
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PartOrigin {
    Primary,
    Copy,
}

/// The rows or group keys that a result has had so far.
struct SeenResults {
    hashes: HashSet<u64>,
    context: QueryContext,
}

impl SeenResults {
    fn filter(&mut self, mut part: QueryResult, origin: PartOrigin) -> Result<QueryResult, QueryError> {
        match &mut part {
            QueryResult::Rows { parts, .. } => {
                for rows in parts {
                    let is_new = self.insert(row_hashes(rows))?;
                    if origin == PartOrigin::Copy {
                        retain_rows(rows, &is_new);
                    }
                }
            }
            QueryResult::Groups { groups, .. } => {
                let is_new = self.insert(key_hashes(groups))?;
                if origin == PartOrigin::Copy {
                    let new_groups: Vec<usize> = (0..groups.len()).filter(|group| is_new[*group]).collect();
                    *groups = groups.select(&new_groups);
                }
            }
            _ => return Err(QueryError::unexpected()),
        }
        Ok(part)
    }

    /// Returns for each hash whether it is new.
    fn insert(&mut self, hashes: Vec<u64>) -> Result<Vec<bool>, QueryError> {
        let before = self.hashes.len();
        let is_new = hashes.into_iter().map(|hash| self.hashes.insert(hash)).collect();
        let bytes = (self.hashes.len() - before) * BYTES_PER_HASH;
        self.context.reserve(bytes, "comparing the copies of the data")?;
        Ok(is_new)
    }
}

fn key_hashes(groups: &AggregateGroups) -> Vec<u64> {
    let hash_key = |group| {
        let mut key = Vec::new();
        groups.key(group).for_each(|value| value.write(&mut key));
        xxh3_64(&key)
    };
    (0..groups.len()).map(hash_key).collect()
}
