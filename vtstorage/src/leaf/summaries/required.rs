//! Finds the traces that have the span which a condition on their root requires: no others need be judged. The root may lie in any
//! block of the window, also outside of the time range. But most blocks are ruled out by their statistics, and of the others one column is read.

use super::slices::SPANS_PER_TRACE;
use super::window::TraceWindow;
use crate::engine::error::StorageError;
use crate::leaf::filter::RowFilter;
use crate::leaf::query::Query;
use crate::leaf::search::{Among, BYTES_PER_ID};
use crate::leaf::sources;
use common::contract::{QueryContext, QueryError};
use common::ids::TraceId;
use common::query::Filter;
use common::query::traces::{Stage, required_span};
use parking_lot::Mutex;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// A span that each found trace has.
pub(super) struct RequiredSpan(Arc<RowFilter>);

/// The traces that have it. Their memory is reserved until this is dropped.
pub(super) struct RequiredTraces {
    pub(super) traces: Among,
    _reserved: Arc<Found>,
}

/// What the threads have found.
struct Found {
    context: QueryContext,
    /// Memory is reserved for an id of each
    spans: AtomicUsize,
    traces: Mutex<Vec<TraceId>>,
}

impl Drop for Found {
    fn drop(&mut self) {
        self.context.release(*self.spans.get_mut() * BYTES_PER_ID);
    }
}

impl RequiredSpan {
    /// `None` where nothing is asked of the root. Fails on a bad regular expression.
    pub(super) fn new(filter: &Filter, stages: &[Stage]) -> Result<Option<Self>, QueryError> {
        let compile = |span: Filter| Ok(Self(RowFilter::compile(&span)?.into()));
        required_span(filter, stages).map(compile).transpose()
    }

    /// `None` where more than `most` spans in the window are like that, or where the window has so many blocks that it takes less to
    /// judge all candidates, of which there are up to `candidates`.
    pub(super) fn traces(
        &self,
        query: &Arc<Query>,
        window: TraceWindow,
        candidates: usize,
        most: usize,
    ) -> Result<Option<RequiredTraces>, StorageError> {
        let blocks = window.blocks(query);
        if blocks.len() * query.index.traces_per_block() > candidates {
            return Ok(None);
        }
        let found = Arc::new(Found {
            context: query.context.clone(),
            spans: AtomicUsize::new(0),
            traces: Mutex::default(),
        });
        let (filter, shared) = (self.0.clone(), found.clone());
        sources::for_each(query, sources::heads_and(query, blocks), move |query, reader| {
            let source = reader.source();
            let rows = filter.select(source, query.tenant(), &[])?;
            if let Some(rows) = rows.filter(|rows| !rows.is_empty()) {
                let spans = rows.count() as usize;
                let before = shared.spans.fetch_add(spans, Ordering::Relaxed);
                query
                    .context
                    .reserve(spans * BYTES_PER_ID, "looking for the roots of traces")?;
                if before + spans > most {
                    return Ok(ControlFlow::Break(()));
                }
                let traces = source.traces_of(query.tenant(), &rows)?.into_iter();
                shared.traces.lock().extend(traces.map(|(trace, _)| trace));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        if found.spans.load(Ordering::Relaxed) > most {
            return Ok(None);
        }
        let traces = std::mem::take(&mut *found.traces.lock());
        Ok(Some(RequiredTraces {
            traces: Arc::new(traces.into_iter().collect()),
            _reserved: found,
        }))
    }
}

/// About how many traces the heads and blocks of the time range have.
pub(super) fn traces_within(query: &Query) -> usize {
    let in_heads = query.heads_within().map(|head| head.batch.rows.len());
    let in_blocks = query.blocks_near(Duration::ZERO).into_iter();
    let spans: usize = in_heads.chain(in_blocks.map(|block| block.summary.rows as usize)).sum();
    spans / SPANS_PER_TRACE
}
