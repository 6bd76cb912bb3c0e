//! Holds a response until it is complete, so that a failure is known before any of it is used.

use crate::query::memory_size::result_bytes;
use common_plan::contract::{QueryContext, QueryError, QueryResultStream};
use common_plan::query::QueryResult;
use futures::{StreamExt, TryStreamExt, stream};

pub(super) const MEMORY_PURPOSE: &str = "merging the responses of several tenants or members";

/// Rows have no limit on their total size, so they are forwarded once they exceed this.
const MAX_BUFFERED_ROW_BYTES: usize = 1 << 20;

/// Reads `parts` to their end, or until there are too many rows, and returns a stream of all of them.
pub(super) async fn read_ahead(
    mut parts: QueryResultStream,
    context: &QueryContext,
) -> Result<QueryResultStream, QueryError> {
    let mut buffered: Vec<(QueryResult, QueryContext)> = Vec::new();
    let mut row_bytes = 0;
    while row_bytes <= MAX_BUFFERED_ROW_BYTES {
        let Some(mut part) = parts.try_next().await? else {
            parts = stream::empty().boxed();
            break;
        };
        // Parts mostly have the same groups, so their merged result is much smaller than their sum.
        if let Some((mut merged, _memory)) = buffered.pop_if(|(last, _)| matches!(last, QueryResult::Groups { .. })) {
            merged.merge(part);
            part = merged;
        }
        part.compact_if_needed(context);
        let bytes = result_bytes(&part);
        if matches!(part, QueryResult::Rows { .. }) {
            row_bytes += bytes;
        }
        let memory = context.scoped();
        memory.reserve(bytes, MEMORY_PURPOSE)?;
        buffered.push((part, memory));
    }
    let buffered = stream::iter(buffered).map(|(part, _memory)| Ok(part));
    Ok(buffered.chain(parts).boxed())
}
