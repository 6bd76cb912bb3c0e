//! Finds the traces that satisfy a condition on their root directly, if they are few. Block statistics rule out most
//! blocks for a rare root, whereas a trace table of all candidates would read each of them.

use crate::leaf::filter::RowFilter;
use crate::leaf::fragments::FoundTraces;
use crate::leaf::query::LeafQuery;
use crate::leaf::rows::ScanSource;
use crate::leaf::scan;
use common_model::ids::TraceId;
use common_model::time::TimeRange;
use common_plan::contract::QueryError;
use common_plan::query::traces::{SpanSelector, SpanSetStage};
use common_plan::query::{Predicate, SpanExpr, SpanFilter};
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use vtstorage_disk::error::StorageError;

/// A root is rare if at most this many traces have it.
const MAX_TRACES: usize = 1 << 12;

/// The table of a block's traces costs about as much as searching this many blocks for a root. That applies once per
/// partition of the range, because the traces are looked up in the others.
const SEARCHES_PER_TABLE: usize = 3;

/// A filter for the root of every matching trace.
pub(super) struct RootSearch(Arc<RowFilter>);

impl RootSearch {
    /// Returns `None` if the query has no condition on the root. Fails on an invalid regular expression.
    pub(super) fn new(filter: &SpanFilter, stages: &[SpanSetStage]) -> Result<Option<Self>, QueryError> {
        let stage_filters = stages.iter().filter_map(|stage| match stage {
            SpanSetStage::Select(SpanSelector::Spans(filter)) => Some(root_filter(filter)),
            _ => None,
        });
        match stage_filters.fold(root_filter(filter), SpanFilter::and) {
            SpanFilter::All => Ok(None),
            root => Ok(Some(Self(
                RowFilter::compile(&root.and(SpanFilter::without_parent()))?.into(),
            ))),
        }
    }

    /// Returns all traces with such a root, whenever they started. Returns `None` unless that is cheaper than evaluating
    /// the candidates.
    pub(super) fn find_traces(&self, query: &Arc<LeafQuery>) -> Result<Option<Vec<FoundTraces>>, StorageError> {
        // Only candidates reveal that a root is in unread partitions, and only they leave out hidden rows.
        if query.distant_search.unread.is_some() || !query.hidden.is_empty() {
            return Ok(None);
        }
        let partitions = query.view.partitions_within(query.plan.range).count();
        let max_blocks = query.blocks_near(Duration::ZERO).len() * partitions * SEARCHES_PER_TABLE;
        let blocks = query.view.blocks_newest_first(query.tenant(), TimeRange::ALL);
        let blocks: Vec<_> = blocks.take(max_blocks + 1).cloned().map(ScanSource::Block).collect();
        if blocks.len() > max_blocks {
            return Ok(None);
        }
        let sources = query.heads().cloned().map(ScanSource::Head).chain(blocks).collect();
        let found: Arc<Mutex<Vec<TraceId>>> = Arc::default();
        let shared = (self.0.clone(), found.clone());
        scan::for_each(query, sources, move |query, reader| {
            let (filter, found) = &shared;
            let roots = filter.select(reader.source(), query.tenant(), &[])?;
            let Some(roots) = roots.filter(|roots| !roots.is_empty()) else {
                return Ok(ControlFlow::Continue(()));
            };
            let traces = reader.source().trace_runs(query.tenant(), &roots)?;
            let mut found = found.lock();
            found.extend(traces.into_iter().map(|(trace, _)| trace).take(MAX_TRACES + 1));
            Ok(if found.len() > MAX_TRACES {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        let found = found.lock();
        Ok((found.len() <= MAX_TRACES).then(|| FoundTraces::anywhere(&found)))
    }
}

/// Returns a condition that the root satisfies if any span of its trace matches `filter`.
fn root_filter(filter: &SpanFilter) -> SpanFilter {
    match filter {
        SpanFilter::And(parts) => parts.iter().map(root_filter).fold(SpanFilter::All, SpanFilter::and),
        SpanFilter::Or(parts) => {
            let parts: Vec<SpanFilter> = parts.iter().map(root_filter).collect();
            if parts.is_empty() || parts.contains(&SpanFilter::All) {
                SpanFilter::All
            } else {
                SpanFilter::any(parts)
            }
        }
        SpanFilter::Value(test) => match &**test {
            // This predicate may match even if the trace has no root.
            (_, Predicate::Field(_)) => SpanFilter::All,
            (SpanExpr::Trace(field), predicate) => {
                (field.root_column()).map_or(SpanFilter::All, |column| SpanFilter::Test(column, predicate.clone()))
            }
            _ => SpanFilter::All,
        },
        _ => SpanFilter::All,
    }
}
