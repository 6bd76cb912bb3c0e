//! Work on each of some heads and blocks, over the threads of the pool.

use super::fanout;
use super::query::Query;
use super::rows::{Reader, Source};
use crate::engine::block::StoredBlock;
use crate::engine::error::StorageError;
use std::ops::ControlFlow;
use std::sync::Arc;

/// The heads and blocks that may have spans which the plan's filter holds for, in its time range.
pub(super) fn within(query: &Query) -> Result<Vec<Source>, StorageError> {
    let heads = query.heads_within().cloned().map(Source::Head);
    Ok(heads
        .chain(query.blocks_within()?.into_iter().map(Source::Block))
        .collect())
}

/// All heads of the tenant and these blocks, the newest first.
pub(super) fn heads_and(query: &Query, mut blocks: Vec<Arc<StoredBlock>>) -> Vec<Source> {
    blocks.sort_by_key(|block| std::cmp::Reverse(block.summary.max_start));
    let heads = query.heads().cloned().map(Source::Head);
    heads.chain(blocks.into_iter().map(Source::Block)).collect()
}

/// Has `work` read the sources, as far as they are in the extent. They are begun in their order, until it breaks.
pub(super) fn for_each(
    query: &Arc<Query>,
    sources: Vec<Source>,
    work: impl Fn(&Query, &mut Reader<'_, '_>) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
) -> Result<(), StorageError> {
    let shared = query.clone();
    fanout::for_each(&query.pool, query.pool.threads(), sources.len(), move |part| {
        let read = |source: &Source| source.read(&shared, |reader| work(&shared, reader).map(Some));
        let flow = sources.get(part).map(read).transpose()?;
        Ok(flow.flatten().unwrap_or(ControlFlow::Continue(())))
    })
}
