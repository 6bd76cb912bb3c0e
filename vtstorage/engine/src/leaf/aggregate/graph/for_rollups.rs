//! Finds calls in the form in which a rollup counts them.

use super::batch::{BatchSource, JoinBatch};
use super::{CallSink, RunningGraphQuery, targets};
use crate::leaf::aggregate::rollup::CallRollupBuilder;
use crate::leaf::fragments::FragmentSearch;
use crate::leaf::query::LeafQuery;
use common_plan::query::graph::ServiceGraphQuery;
use hashbrown::{HashMap, HashSet};
use parking_lot::Mutex;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;
use vtstorage_format::block::{BlockLocation, StoredBlock};
use vtstorage_format::rollup::{BlockBitmap, BlockKey, RollupRow};
use vtstorage_format::rows::RowSet;

/// The blocks with spans of a rollup's traces, including its own and those outside the extent.
#[derive(Default)]
pub(super) struct RollupPartners {
    blocks: HashMap<BlockKey, Arc<StoredBlock>>,
    has_endless_trace: bool,
}

impl RollupPartners {
    pub(super) fn add(&mut self, search: &FragmentSearch) {
        let blocks = search.blocks.values().map(|found| found.block.clone());
        (self.blocks).extend(blocks.map(|block| ((block.day, block.location), block)));
        self.has_endless_trace |= !search.endless_blocks.is_empty();
    }
}

/// The result of [`roll_up_calls`].
pub(in crate::leaf::aggregate) enum CallRollupOutcome {
    Complete {
        builder: CallRollupBuilder,
        /// See [`RollupPartners`].
        partners: Vec<Arc<StoredBlock>>,
        has_endless_trace: bool,
    },
    /// These blocks have spans of a trace that is too large to join, so the rollup would lack calls.
    HugeTrace(HashSet<BlockLocation>),
}

/// Adds the calls of `blocks` to a rollup.
pub(in crate::leaf::aggregate) fn roll_up_calls(
    query: &Arc<LeafQuery>,
    blocks: Vec<Arc<StoredBlock>>,
    builder: CallRollupBuilder,
) -> Result<CallRollupOutcome, StorageError> {
    let sink = CallSink::Rollup {
        builder: Mutex::new(builder),
        partners: Mutex::default(),
    };
    let graph = Arc::new(RunningGraphQuery::new(query, &ServiceGraphQuery::details(), sink)?);
    targets::add_calls(&graph, blocks)?;
    let incomplete_blocks = std::mem::take(&mut *graph.incomplete_blocks.lock());
    match &graph.sink {
        CallSink::Rollup { builder, partners } if incomplete_blocks.is_empty() => {
            let partners = std::mem::take(&mut *partners.lock());
            Ok(CallRollupOutcome::Complete {
                builder: std::mem::replace(&mut *builder.lock(), CallRollupBuilder::new(0)),
                partners: partners.blocks.into_values().collect(),
                has_endless_trace: partners.has_endless_trace,
            })
        }
        _ => Ok(CallRollupOutcome::HugeTrace(incomplete_blocks)),
    }
}

/// Returns the calls that the traces of `search` have in each of the `targets`, as if the store had only the sources
/// that are included. `None` stands for the heads. Returns `None` if some calls cannot be found.
pub(in crate::leaf::aggregate) fn calls_of_traces(
    query: &Arc<LeafQuery>,
    search: &FragmentSearch,
    targets: &BlockBitmap,
    is_included: impl Fn(Option<&StoredBlock>) -> bool,
) -> Result<Option<HashMap<BlockKey, Vec<RollupRow>>>, StorageError> {
    let sink = CallSink::Rows(Mutex::default());
    let graph = Arc::new(RunningGraphQuery::new(query, &ServiceGraphQuery::details(), sink)?);
    let mut sources = BatchSource::all(query, search);
    sources.retain(|source| is_included(source.block.as_deref()));
    for source in &mut sources {
        let Some(block) = (source.block.as_ref()).filter(|block| targets.contains((block.day, block.location))) else {
            continue;
        };
        let mut matching = RowSet::empty(block.summary.rows);
        for fragment in &source.fragments {
            matching.insert_range(fragment.rows.clone());
        }
        if let Some(current) = query.view.current_rows_of_block(block) {
            matching.intersect(&current);
        }
        source.is_target = true;
        source.matching = Some(matching);
    }
    JoinBatch::run(&graph, search, sources)?;
    match &graph.sink {
        CallSink::Rows(rows) if graph.incomplete_blocks.lock().is_empty() => {
            Ok(Some(std::mem::take(&mut *rows.lock())))
        }
        _ => Ok(None),
    }
}
