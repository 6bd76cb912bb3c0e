//! Lists the heads and blocks that a query must scan, and processes them in parallel on the query pool.

use super::fanout;
use super::query::LeafQuery;
use super::rows::{ScanSource, SourceReader};
use std::ops::ControlFlow;
use std::sync::Arc;
use vtstorage_disk::error::StorageError;

/// Returns the heads and blocks that may have matching spans in the plan's time range.
pub(super) fn candidate_sources(query: &LeafQuery) -> Result<Vec<ScanSource>, StorageError> {
    let heads = query.candidate_heads().cloned().map(ScanSource::Head);
    Ok(heads
        .chain(query.matching_blocks()?.into_iter().map(ScanSource::Block))
        .collect())
}

/// Calls `work` with each source, restricted to the extent. Sources are started in order until `work` breaks.
pub(super) fn for_each(
    query: &Arc<LeafQuery>,
    sources: Vec<ScanSource>,
    work: impl Fn(&LeafQuery, &mut SourceReader<'_, '_>) -> Result<ControlFlow<()>, StorageError> + Send + Sync + 'static,
) -> Result<(), StorageError> {
    let shared = query.clone();
    fanout::for_each(&query.pool, query.pool.threads(), sources.len(), move |index| {
        let read = |source: &ScanSource| source.read(&shared, |reader| work(&shared, reader).map(Some));
        let flow = sources.get(index).map(read).transpose()?;
        Ok(flow.flatten().unwrap_or(ControlFlow::Continue(())))
    })
}
